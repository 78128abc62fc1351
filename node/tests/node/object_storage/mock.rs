//! A bucket and a token service in memory, on loopback. Signatures are not checked.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use jiff::Timestamp;
use tempfile::TempDir;

use super::gateway;
use crate::harness::shoal_command;

pub(super) struct Mock {
    pub(super) home: TempDir,
    url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    /// The only valid access key, which is also the only valid identity token.
    pub(super) key: &'static str,
    /// The lifetime of issued credentials.
    pub(super) lifetime: Duration,
    /// The number of credentials that were issued.
    pub(super) issued: usize,
    /// Whether a multipart upload disappears without becoming an object.
    pub(super) loses_uploads: bool,
    /// The prefix of a backup that is listed, but whose objects cannot be read.
    pub(super) cold_prefix: Option<&'static str>,
    objects: BTreeMap<String, Vec<u8>>,
    upload: Option<Vec<u8>>,
}

impl Mock {
    pub(super) fn start() -> Self {
        let state = Arc::new(Mutex::new(State {
            key: "first",
            lifetime: Duration::from_secs(3600),
            ..State::default()
        }));
        let shared = state.clone();
        let url = gateway::serve(move |head, body| {
            let (status, mut body) = shared.lock().unwrap().answer(&head, body);
            let len = body.len();
            if head[0].starts_with("HEAD") {
                body.clear();
            }
            let headers = format!("content-length: {len}\r\netag: tag\r\nconnection: close");
            [
                format!("HTTP/1.1 {status} X\r\n{headers}\r\n\r\n").into(),
                body,
            ]
            .concat()
        });
        Self {
            home: tempfile::tempdir().unwrap(),
            url,
            state,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Returns a command that finds its login in the file `credentials` or `token` of `home`.
    pub(super) fn shoal(&self, args: &[&str]) -> Command {
        let (mut command, file) = (shoal_command(args), |name| self.home.path().join(name));
        command
            .arg("--yes")
            .env_clear()
            .env("AWS_ENDPOINT_URL", &self.url)
            .env("AWS_SHARED_CREDENTIALS_FILE", file("credentials"))
            .env("AWS_WEB_IDENTITY_TOKEN_FILE", file("token"))
            .env("AWS_ROLE_ARN", "role");
        command
    }
}

impl State {
    fn answer(&mut self, head: &[String], body: Vec<u8>) -> (u16, Vec<u8>) {
        let line = head[0].replace("%2F", "/");
        let words = Vec::from_iter(line.split([' ', '?']));
        let Some(name) = words[1].strip_prefix("/bucket/") else {
            return self.assume_role(&parameters(str::from_utf8(&body).unwrap()));
        };
        let query = parameters(words[2]);
        let session = (self.issued > 0).then_some(&"session");
        if query["X-Amz-Credential"].split('/').next() != Some(self.key)
            || query.get("X-Amz-Security-Token") != session
        {
            return error(403, "InvalidAccessKeyId");
        }
        match (words[0], query.contains_key("uploadId")) {
            ("GET", _) if name.is_empty() => return (200, self.list(&query).into()),
            ("GET", _) if self.cold_prefix.is_some_and(|cold| name.starts_with(cold)) => {
                return error(403, "InvalidObjectState");
            }
            ("GET" | "HEAD", _) => {
                return self
                    .objects
                    .get(name)
                    .map_or(error(404, "NoSuchKey"), |it| (200, it.clone()));
            }
            ("PUT", true) => self.upload.get_or_insert_default().extend(body),
            ("PUT", _) if self.objects.contains_key(name) => {
                return error(412, "PreconditionFailed");
            }
            ("PUT", _) => drop(self.objects.insert(name.into(), body)),
            ("POST", false) => return (200, "<R><UploadId>1</UploadId></R>".into()),
            // The reply to each completion is lost.
            ("POST", true) => {
                let Some(data) = self.upload.take().filter(|_| !self.loses_uploads) else {
                    return error(404, "NoSuchUpload");
                };
                self.objects.insert(name.into(), data);
                return error(504, "GatewayTimeout");
            }
            _ => drop(self.objects.remove(name)),
        }
        (200, Vec::new())
    }

    fn list(&self, query: &BTreeMap<&str, &str>) -> String {
        let text = |name| query.get(name).copied().unwrap_or_default();
        let names = self
            .objects
            .keys()
            .filter(|it| it.starts_with(text("prefix")) && it.as_str() > text("start-after"));
        let entries = names.map(|it| format!("<Contents><Key>{it}</Key><Size>1</Size></Contents>"));
        let cold = self.cold_prefix.filter(|_| query.contains_key("delimiter"));
        let cold =
            cold.map(|cold| format!("<CommonPrefixes><Prefix>{cold}</Prefix></CommonPrefixes>"));
        let entries = String::from_iter(entries.chain(cold));
        format!("<R>{entries}<IsTruncated>false</IsTruncated></R>")
    }

    fn assume_role(&mut self, form: &BTreeMap<&str, &str>) -> (u16, Vec<u8>) {
        let (key, expiry) = (self.key, Timestamp::now() + self.lifetime);
        let fields = ["Action", "RoleArn", "WebIdentityToken"].map(|it| form[it]);
        if fields != ["AssumeRoleWithWebIdentity", "role", key] {
            let (status, inner) = error(400, "InvalidIdentityToken");
            return (
                status,
                [b"<ErrorResponse>", &inner[..], b"</ErrorResponse>"].concat(),
            );
        }
        self.issued += 1;
        let text = format!(
            "<Response xmlns='urn:sts'><Result><Credentials><AccessKeyId>{key}</AccessKeyId>\
             <SecretAccessKey>secret</SecretAccessKey><SessionToken>session</SessionToken>\
             <Expiration>{expiry}</Expiration></Credentials></Result></Response>"
        );
        (200, text.into())
    }
}

fn parameters(text: &str) -> BTreeMap<&str, &str> {
    text.split('&')
        .filter_map(|it| it.split_once('='))
        .collect()
}

fn error(status: u16, code: &str) -> (u16, Vec<u8>) {
    let text = format!("<Error><Code>{code}</Code><Message>Refused</Message></Error>");
    (status, text.into())
}
