//! The data that the observer collects from a node only for the health checks.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};
use shoal_resp::Frame;

use super::recovery::CopyStatus;
use crate::Info;
use crate::request::{HEALTH_CHECKS, Query};

/// The certificates whose expiry `INFO tls` reports, as they appear in its field names.
const CERTIFICATES: [&str; 3] = ["server", "client", "ca"];

/// ACL rules that some servers list and others omit, with the same meaning.
const IMPLIED_RULES: [&str; 3] = ["alldbs", "resetchannels", "sanitize-payload"];

/// One node's zone, certificates, ACL users and function libraries.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inspection {
    /// The `availability-zone`, if one is set.
    pub(super) zone: Option<String>,
    /// Whether the node has a key that its `maxmemory-policy` allows it to evict.
    pub(super) can_evict: bool,
    pub(super) copy: CopyStatus,
    pub(super) has_import_lease: bool,
    /// The seconds until each loaded certificate expires, or `None` if the node does not report it.
    pub(super) certificates: Option<Vec<(&'static str, u64)>>,
    pub(super) users: Option<BTreeMap<String, User>>,
    /// The code of each function library.
    pub(super) libraries: Option<BTreeMap<String, Checksum>>,
    /// The password with which the node logs in to a primary, if it has one (`masterauth`).
    pub(super) primary_password: Option<Checksum>,
    /// The outcome of the latest attempt at each query: `Err` has the node's error reply.
    pub(super) outcomes: BTreeMap<Query, Result<(), String>>,
}

/// An ACL user, from its line in `ACL LIST`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct User {
    pub(super) login: Login,
    /// The permissions. Each server version formats them in its own way.
    pub(super) rules: Vec<String>,
}

/// The credentials that an ACL user accepts.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Login {
    pub(super) is_enabled: bool,
    pub(super) accepts_any_password: bool,
    pub(super) passwords: BTreeSet<Checksum>,
}

/// A SHA-256 hash in hexadecimal. `Debug` omits it, because it can be the hash of a password.
#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Checksum(String);

impl Inspection {
    /// Records the reply to a query, which may be an error.
    pub(crate) fn record(&mut self, query: Query, reply: &Frame) {
        if !HEALTH_CHECKS.contains(&query) {
            return;
        }
        let outcome = reply.as_error().map_or(Ok(()), |error| Err(text(error)));
        self.outcomes.insert(query, outcome);
        match query {
            Query::Info => self.record_info(&reply.into()),
            Query::Settings => {
                let password = field(reply, "masterauth").filter(|it| !it.is_empty());
                self.primary_password = password.map(Checksum::of);
            }
            Query::Users => {
                let lines = reply.as_items().map(|lines| lines.iter());
                self.users = lines.map(|lines| lines.filter_map(User::read).collect());
            }
            Query::Libraries => {
                let library = |row| {
                    let code = Checksum::of(field(row, "library_code")?);
                    Some((text(field(row, "library_name")?), code))
                };
                let rows = reply.as_items();
                self.libraries = rows.map(|rows| rows.iter().filter_map(library).collect());
            }
            _ => {}
        }
    }

    /// Returns `true` if the node has replied to `query`, even with an error.
    pub(crate) fn has_reply(&self, query: Query) -> bool {
        self.outcomes.contains_key(&query)
    }

    fn record_info(&mut self, info: &Info) {
        let zone = info.get("availability_zone").filter(|it| !it.is_empty());
        self.zone = zone.map(Into::into);
        self.copy = CopyStatus::parse(info);
        self.has_import_lease = info.get("import_lease") == Some("1");
        let has_any = |name| {
            let databases = info.fields().filter(|(field, _)| field.starts_with("db"));
            let mut counts = databases.filter_map(|(_, value)| Info::subfield(value, name));
            counts.any(|count| count != "0")
        };
        let policy = info.get("maxmemory_policy").unwrap_or_default();
        self.can_evict = (policy.starts_with("allkeys") && has_any("keys"))
            || (policy.starts_with("volatile") && has_any("expires"));
        let reports_expiry = info.get("tls_server_cert_serial").is_some();
        self.certificates = reports_expiry.then(|| certificate_lifetimes(info).collect());
    }
}

/// Returns the name of each certificate that is loaded, and the seconds until it expires.
pub(crate) fn certificate_lifetimes(info: &Info) -> impl Iterator<Item = (&'static str, u64)> {
    CERTIFICATES.into_iter().filter_map(|name| {
        let serial = info.get(&format!("tls_{name}_cert_serial"))?;
        let seconds = info.number(&format!("tls_{name}_cert_expires_in_seconds"))?;
        (serial != "none").then_some((name, seconds))
    })
}

impl User {
    /// Parses a line such as `user app on #5e88… ~app:* +@read`, and returns the name and the user.
    fn read(line: &Frame) -> Option<(String, Self)> {
        let line = text(line.as_bytes()?);
        let mut tokens = line.strip_prefix("user ")?.split(' ');
        let (name, mut user) = (tokens.next()?, Self::default());
        for token in tokens.filter(|token| !IMPLIED_RULES.contains(token)) {
            match (token, token.strip_prefix('#')) {
                (_, Some(hash)) => drop(user.login.passwords.insert(Checksum(hash.into()))),
                ("on" | "off", _) => user.login.is_enabled = token == "on",
                ("nopass", _) => user.login.accepts_any_password = true,
                _ => user.rules.push(token.into()),
            }
        }
        // The order of key and channel patterns has no effect, unlike that of command rules.
        let is_pattern = |rule: &String| rule.starts_with(['~', '%', '&']);
        user.rules
            .sort_by_cached_key(|rule| is_pattern(rule).then(|| rule.clone()));
        Some((name.into(), user))
    }
}

impl Checksum {
    fn of(bytes: &[u8]) -> Self {
        let digest = Sha256::digest(bytes);
        Self(digest.iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

impl fmt::Debug for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Checksum").finish_non_exhaustive()
    }
}

fn field<'a>(map: &'a Frame, name: &str) -> Option<&'a [u8]> {
    let mut pairs = map.as_pairs()?;
    let (_, value) = pairs.find(|(key, _)| key.as_bytes() == Some(name.as_bytes()))?;
    value.as_bytes()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
