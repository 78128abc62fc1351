//! Signs and sends the requests to one bucket, and retries those that fail temporarily.

use std::io::{self, ErrorKind};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use jiff::Timestamp;
use md5::{Digest, Md5};
use rusty_s3::{Bucket, Method};
use ureq::http;

use super::environment;
use super::response::Response;
use super::route::{REQUEST_TIMEOUT, Route};
use super::service::Service;
use super::web_identity::WebIdentity;

const RETRIES: u32 = 6;
/// The longest delay before the first retry. It doubles with each retry, to 12.6 s in all.
const BACKOFF_MILLIS: u64 = 200;

type Pairs<'a> = &'a [(&'a str, &'a str)];

pub(super) struct Client {
    pub(super) bucket: Bucket,
    pub(super) service: Service,
    route: Route,
    /// The source of the credentials, if there are no keys.
    identity: Option<WebIdentity>,
}

impl Client {
    pub(super) fn new(bucket: &str) -> Result<Self, String> {
        let (bucket, service) = environment::bucket(bucket)?;
        let identity = match environment::credentials() {
            Ok(_) => None,
            Err(missing) => Some(WebIdentity::from_environment()?.ok_or(missing)?),
        };
        let route = Route::to(bucket.base_url().as_str())?;
        Ok(Self {
            bucket,
            service,
            route,
            identity,
        })
    }

    /// Sends a request for the object `key`, or for the bucket if `key` is empty. The names of the
    /// `headers` must be in lowercase.
    pub(super) fn send(
        &self,
        method: Method,
        key: &str,
        query: Pairs<'_>,
        headers: Pairs<'_>,
        body: &[u8],
    ) -> io::Result<Response> {
        // Every implementation of S3 checks this header, and Object Lock requires a checksum.
        let digest = BASE64_STANDARD.encode(Md5::digest(body));
        let (mut query, mut headers) = (query.to_vec(), headers.to_vec());
        headers.extend((method == Method::Put).then_some(("content-md5", &*digest)));
        // The signature covers both lists in sorted order.
        query.sort_unstable();
        headers.sort_unstable();
        let attempt = || {
            let response = self.exchange(method, key, &query, &headers, body)?;
            self.route.check(method, response)
        };
        for retry in 0..RETRIES {
            match attempt() {
                Err(error) if error.kind() == ErrorKind::Other => {
                    let half = (BACKOFF_MILLIS << retry) / 2;
                    let jitter = getrandom::u64().unwrap_or(0) % half;
                    std::thread::sleep(Duration::from_millis(half + jitter));
                }
                result => return result,
            }
        }
        attempt()
    }

    fn exchange(
        &self,
        method: Method,
        key: &str,
        query: Pairs<'_>,
        headers: Pairs<'_>,
        body: &[u8],
    ) -> io::Result<Response> {
        let credentials = match &self.identity {
            Some(identity) => identity.credentials()?,
            // Another program may have renewed the file with the credentials.
            None => environment::credentials().map_err(io::Error::other)?,
        };
        let url = rusty_s3::signing::sign(
            &Timestamp::now(),
            method,
            self.bucket.object_url(key),
            credentials.key(),
            credentials.secret(),
            credentials.token(),
            self.bucket.region(),
            REQUEST_TIMEOUT.as_secs(),
            query.iter().copied(),
            headers.iter().copied(),
        );
        let mut request = (http::Request::builder().method(method.to_str())).uri(url.as_str());
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let send = || match method {
            Method::Put | Method::Post => self.route.agent.run(request.body(body)?),
            _ => self.route.agent.run(request.body(())?),
        };
        // The endpoint's URL can contain a password.
        let host = url.authority().rsplit('@').next().unwrap_or_default();
        let response = self.route.read(host, send())?;
        if let (Some(identity), 400..=403) = (&self.identity, response.status().as_u16()) {
            identity.forget();
        }
        Ok(response)
    }
}
