//! A store in Amazon S3, or in another service with the same API.

mod assumed_role;
mod client;
mod download;
mod environment;
mod listing;
mod profile;
mod proxy;
mod response;
mod route;
mod service;
mod status;
mod upload;
mod web_identity;
mod xml;

use std::sync::Arc;
use std::{fmt, io};

use rusty_s3::Method;

use client::Client;
use download::Download;
use service::Service;
pub(super) use upload::Upload;

/// The most keys that S3 returns per request. A page may have fewer without being the last.
const PAGE_LEN: usize = 1000;
/// Leaves room for the names of objects within the 1,024 bytes of a key.
const PREFIX_LEN_MAX: usize = 800;

/// The objects of a bucket whose keys start with a prefix.
#[derive(Clone)]
pub(crate) struct Prefix {
    client: Arc<Client>,
    /// Empty, or ends with `/`.
    prefix: String,
}

impl Prefix {
    /// Parses `bucket/prefix`, and loads the settings from the environment.
    pub(super) fn open(location: &str) -> Result<Self, String> {
        let location = format!("{}/", location.trim_end_matches('/'));
        let (bucket, prefix) = location.split_once('/').unwrap_or_default();
        // URL parsers and servers would resolve such segments, and so reach other keys.
        let is_relative = |segment| matches!(segment, "" | "." | "..");
        if location.split_terminator('/').any(is_relative)
            || bucket.contains(|it: char| !it.is_ascii_alphanumeric() && !"-._".contains(it))
            || prefix.contains(char::is_control)
            || prefix.len() > PREFIX_LEN_MAX
        {
            return Err(format!(
                "The S3 location is invalid. Specify s3://BUCKET/PREFIX, with a prefix of less \
                 than {PREFIX_LEN_MAX} bytes that has no empty, '.' or '..' segment"
            ));
        }
        Ok(Self {
            client: Arc::new(Client::new(bucket)?),
            prefix: prefix.into(),
        })
    }

    pub(crate) fn join(&self, name: &str) -> Self {
        Self {
            client: self.client.clone(),
            prefix: self.key(name) + "/",
        }
    }

    /// Returns the prefix without its last segment, and that segment.
    pub(super) fn split(&self) -> Option<(Self, String)> {
        let path = self.prefix.strip_suffix('/')?;
        let (prefix, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        let parent = Self {
            client: self.client.clone(),
            prefix: prefix.into(),
        };
        Some((parent, name.into()))
    }

    pub(super) fn read(&self, name: &str) -> Download {
        Download::new(self.client.clone(), self.key(name))
    }

    pub(super) fn upload(&self, name: &str) -> Upload {
        Upload::new(self.client.clone(), self.key(name))
    }

    pub(super) fn put_new(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let key = self.key(name);
        let put = |header| {
            self.client
                .send(Method::Put, &key, &[], &[header], bytes)
                .map(drop)
        };
        if self.client.service == Service::Google {
            match put(("x-goog-if-generation-match", "0")) {
                // A backup works without the condition, and an archiver tests whether it holds.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                result => return result,
            }
        }
        put(("if-none-match", "*"))
    }

    pub(super) fn delete(&self, name: &str) -> io::Result<()> {
        let key = self.key(name);
        self.client.send(Method::Delete, &key, &[], &[], &[])?;
        Ok(())
    }

    /// Like [`super::Store::list`], with the size of each object.
    pub(crate) fn list(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> io::Result<Vec<(String, u64)>> {
        let key = self.key(after);
        self.list_pages(
            prefix,
            (!after.is_empty()).then_some(("start-after", &key)),
            limit,
        )
    }

    /// Returns the names that would be the subdirectories in a file system.
    pub(crate) fn children(&self) -> io::Result<Vec<String>> {
        let entries = self.list_pages("", Some(("delimiter", "/")), usize::MAX)?;
        let names = entries
            .iter()
            .filter_map(|(name, _)| name.strip_suffix('/'));
        Ok(names.map(Into::into).collect())
    }

    fn list_pages(
        &self,
        prefix: &str,
        parameter: Option<(&str, &str)>,
        limit: usize,
    ) -> io::Result<Vec<(String, u64)>> {
        let (prefix, mut entries, mut token) = (self.key(prefix), Vec::new(), None::<String>);
        while entries.len() < limit {
            let count = PAGE_LEN.min(limit - entries.len()).to_string();
            let mut query = vec![
                ("list-type", "2"),
                ("max-keys", &count),
                ("prefix", &prefix),
            ];
            query.extend(parameter);
            query.extend(token.as_deref().map(|it| ("continuation-token", it)));
            let response = self.client.send(Method::Get, "", &query, &[], &[])?;
            let Some(next) = listing::read_page(response.body(), &self.prefix, &mut entries)?
            else {
                break;
            };
            if token.replace(next.clone()).is_some_and(|last| last == next) {
                return Err(xml::missing("new NextContinuationToken"));
            }
        }
        Ok(entries)
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (bucket, prefix) = (self.client.bucket.name(), self.prefix.trim_end_matches('/'));
        write!(f, "s3://{bucket}/{prefix}")
    }
}
