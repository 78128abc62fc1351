//! The endpoint, the credentials and the CA certificates that the `AWS_*` variables select.

use rusty_s3::{Bucket, Credentials, UrlStyle};
use shoal_platform::error_text;
use ureq::http::Uri;
use ureq::tls::{PemItem, RootCerts, parse_pem};

use super::profile::Keys;
use super::service::Service;
use crate::remote::{environment, system_ca_file};

/// The region that most other implementations of S3 expect in a signature.
const DEFAULT_REGION: &str = "us-east-1";

pub(super) fn region() -> Option<String> {
    environment("AWS_REGION").or_else(|| environment("AWS_DEFAULT_REGION"))
}

pub(super) fn bucket(name: &str) -> Result<(Bucket, Service), String> {
    let region = region();
    let endpoint = environment("AWS_ENDPOINT_URL_S3").or_else(|| environment("AWS_ENDPOINT_URL"));
    let uri = endpoint.as_ref().and_then(|it| it.parse::<Uri>().ok());
    let service = Service::of(uri.as_ref().and_then(Uri::host).unwrap_or_default());
    // Amazon's wildcard certificates do not cover bucket names with dots.
    let style = match endpoint.is_some() || name.contains('.') {
        true if service != Service::VirtualHostsOnly => UrlStyle::Path,
        _ => UrlStyle::VirtualHost,
    };
    let amazon = |region| format!("https://s3.{region}.amazonaws.com");
    let endpoint = (endpoint.or(region.as_ref().map(amazon)))
        .ok_or("Set AWS_REGION for Amazon S3, or AWS_ENDPOINT_URL for another object store")?;
    let region = region.unwrap_or(DEFAULT_REGION.into());
    let url = endpoint.parse().ok();
    url.and_then(|url| Bucket::new(url, style, name.to_owned(), region).ok())
        .map(|bucket| (bucket, service))
        .ok_or_else(|| {
            format!(
                "The bucket {name} has no valid URL. Check its name and AWS_REGION, and that \
                 AWS_ENDPOINT_URL starts with https:// or http://"
            )
        })
}

/// Returns the credentials in the variables, or else those in the shared credentials file.
pub(super) fn credentials() -> Result<Credentials, String> {
    if let Some(credentials) = Credentials::from_env() {
        return Ok(credentials);
    }
    let default_path = || environment("HOME").unwrap_or_default() + "/.aws/credentials";
    let path = environment("AWS_SHARED_CREDENTIALS_FILE").unwrap_or_else(default_path);
    let profile = environment("AWS_PROFILE").unwrap_or("default".into());
    let missing = |reason: String| {
        format!(
            "There are no credentials for S3 ({path}: {reason}). Set AWS_ACCESS_KEY_ID and \
             AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, or AWS_ROLE_ARN and \
             AWS_WEB_IDENTITY_TOKEN_FILE"
        )
    };
    let text = std::fs::read_to_string(&path).map_err(|error| missing(error_text(&error)))?;
    let Keys { id, secret, token } =
        Keys::parse(&text, &profile).ok_or_else(|| missing(format!("no key in [{profile}]")))?;
    Ok(match token {
        Some(token) => Credentials::new_with_token(id, secret, token),
        None => Credentials::new(id, secret),
    })
}

pub(super) fn root_certificates() -> Result<RootCerts, String> {
    let path = (environment("AWS_CA_BUNDLE").or_else(system_ca_file))
        .ok_or("The system has no CA certificates. Set AWS_CA_BUNDLE")?;
    let pem = std::fs::read(&path).map_err(|error| format!("{path}: {}", error_text(&error)))?;
    let items = parse_pem(&pem).map_while(Result::ok);
    let certificates = Vec::from_iter(items.filter_map(|item| match item {
        PemItem::Certificate(certificate) => Some(certificate),
        _ => None,
    }));
    match certificates.is_empty() {
        true => Err(format!("{path} has no PEM certificates. Set AWS_CA_BUNDLE")),
        false => Ok(RootCerts::new_with_certs(&certificates)),
    }
}
