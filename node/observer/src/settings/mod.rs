//! The options and ACL users of one node, and the rules by which two nodes are compared.
//!
//! `shoal doctor` compares all nodes of a cluster with these rules. The lifecycle plans compare a
//! node with the one whose data it is about to receive.

mod difference;
pub(crate) mod policy;
mod users;

use core::fmt;
use core::net::IpAddr;
use std::collections::BTreeMap;

use sha2::{Digest, Sha256};
use shoal_resp::Frame;

use crate::Info;
use crate::node_info::NodeInfo;
pub use difference::Difference;
use policy::Class;
pub(crate) use users::User;

/// The options and ACL users of one node. Passwords are kept only as hashes.
///
/// ```
/// use shoal_observer::{Frame, Info, Settings};
///
/// let node = |appendonly: &'static str| {
///     let options = Frame::array([Frame::bulk("appendonly"), Frame::bulk(appendonly)]);
///     Settings::parse(&Info::default(), &options, &Frame::array([]))
/// };
/// let differences = node("no").compare_as_primary(&node("yes"));
/// assert!(differences[0].is_unsafe());
/// assert_eq!(differences[0].to_string(), "appendonly is 'no' instead of 'yes'");
/// ```
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The server and its version, such as `redis 7.2.4`.
    server: Option<String>,
    /// The options by canonical name.
    options: BTreeMap<String, Value>,
    /// Whether `CONFIG GET` has succeeded.
    has_options: bool,
    /// `None` unless `ACL LIST` has succeeded.
    pub(crate) users: Option<BTreeMap<String, User>>,
}

/// The value of an option.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Value {
    Plain(String),
    /// A value that is not empty, and is or may be a secret.
    Hidden(Checksum),
    /// A port other than 0, or a path, whose value is local to the node.
    Present,
}

/// A SHA-256 hash in hexadecimal. `Debug` omits it, because it can be the hash of a password.
#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Checksum(String);

impl Settings {
    /// Returns the arguments of `CONFIG GET` that select all compared options.
    pub fn patterns() -> impl Iterator<Item = &'static str> {
        core::iter::once("*").chain(policy::unlisted())
    }

    /// Returns `true` if the option with this canonical name describes one node or its machine, such
    /// as an address, a port or a file.
    #[must_use]
    pub fn is_local(name: &str) -> bool {
        matches!(policy::class(name), Class::Local | Class::Presence)
    }

    /// Parses a node's replies to `INFO`, to `CONFIG GET` with [`Self::patterns`], and to
    /// `ACL LIST`. The last two may be errors.
    #[must_use]
    pub fn parse(info: &Info, options: &Frame, users: &Frame) -> Self {
        let mut settings = Self {
            server: NodeInfo::read(info).server,
            ..Self::default()
        };
        settings.record_options(options);
        settings.record_users(users);
        if let (false, Some(enabled)) = (settings.has_options, info.get("aof_enabled")) {
            settings.insert("appendonly", if enabled == "0" { "no" } else { "yes" });
        }
        settings
    }

    /// Returns how this node differs from `model`, a primary whose data it is about to serve.
    /// Options that are local to a node, or only tune its performance, are omitted.
    #[must_use]
    pub fn compare_as_primary(&self, model: &Self) -> Vec<Difference> {
        difference::between(self, model, None)
    }

    /// Like [`Self::compare_as_primary`], for a node that is about to become a replica. Its
    /// persistence may be as weak as that of one of `replicas`, the current replicas of `model`.
    #[must_use]
    pub fn compare_as_replica(&self, model: &Self, replicas: &[&Self]) -> Vec<Difference> {
        difference::between(self, model, Some(replicas))
    }

    pub(crate) fn record_options(&mut self, reply: &Frame) {
        let pairs = reply.as_pairs();
        self.has_options = pairs.is_some();
        let option = |(name, value): (&Frame, &Frame)| {
            let name = policy::canonical_name(name.as_bytes()?);
            let value = Value::new(&name, value.as_bytes()?);
            Some((name, value))
        };
        self.options = pairs.into_iter().flatten().filter_map(option).collect();
        self.normalize();
    }

    pub(crate) fn record_users(&mut self, reply: &Frame) {
        let lines = reply.as_items().map(|lines| lines.iter());
        self.users = lines.map(|lines| lines.filter_map(User::read).collect());
    }

    /// Drops the options that have no effect in the node's mode, and gives the options that only
    /// some servers have the value that describes the others.
    fn normalize(&mut self) {
        match self.get("cluster-enabled") {
            Some("yes") if self.is_set("sentinel-port") => {
                self.options.remove("cluster-databases");
            }
            Some("yes") => {
                self.options.remove("databases");
                for (name, value) in policy::IMPLIED_IN_CLUSTER {
                    if !self.options.contains_key(name) {
                        self.insert(name, value);
                    }
                }
            }
            Some(_) => self.options.retain(|name, _| !name.starts_with("cluster-")),
            None => {}
        }
    }

    fn insert(&mut self, name: &str, value: &str) {
        self.options.insert(name.into(), Value::Plain(value.into()));
    }

    /// Returns the value of an option, unless it is hidden or only its presence is kept.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        match self.options.get(name)? {
            Value::Plain(text) => Some(text),
            Value::Hidden(_) | Value::Present => None,
        }
    }

    pub(crate) fn is_set(&self, name: &str) -> bool {
        self.options.get(name) == Some(&Value::Present)
    }

    pub(crate) fn secret(&self, name: &str) -> Option<&Checksum> {
        match self.options.get(name)? {
            Value::Hidden(checksum) => Some(checksum),
            Value::Plain(_) | Value::Present => None,
        }
    }

    pub(crate) fn options(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.options.iter().map(|(name, value)| (&**name, value))
    }

    /// Returns whether the node is known to serve other machines without a password or a certificate.
    pub(crate) fn is_open(&self) -> bool {
        let default = self.users.as_ref().and_then(|users| users.get("default"));
        let is_local = |address: &str| {
            let address = address.trim_start_matches('-');
            address == "localhost" || address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        };
        let is_bound_locally = (self.get("bind")).is_some_and(|list| list.split(' ').all(is_local));
        let needs_certificate = !self.is_set("port") && self.get("tls-auth-clients") == Some("yes");
        default.is_some_and(|user| user.login.is_enabled && user.login.accepts_any_password)
            && self.get("protected-mode") == Some("no")
            && !is_bound_locally
            && !needs_certificate
    }

    /// Returns whether `primary` would accept this node's `masteruser` and `masterauth`, or `None`
    /// if that is unknown. Two managed nodes need neither.
    pub(crate) fn can_log_in_to(&self, primary: &Self) -> Option<bool> {
        if [self, primary].map(|node| node.get("cluster-managed")) == [Some("yes"); 2] {
            return Some(true);
        }
        let (name, users) = (self.get("masteruser")?, primary.users.as_ref()?);
        let login = |name| {
            let login = users.get(name).map(|user| &user.login);
            login.filter(|it| it.is_enabled)
        };
        let maps_certificates = primary.get("tls-auth-clients-user");
        Some(match (self.secret("masterauth"), name) {
            (None, _) if maps_certificates.is_some_and(|it| it != "off") => return None,
            (None, _) => login("default").is_some_and(|it| it.accepts_any_password),
            // `AUTH` without a user name fails if the default user needs no password.
            (Some(password), "") => {
                login("default").is_some_and(|it| it.passwords.contains(password))
            }
            (Some(password), name) => login(name)
                .is_some_and(|it| it.accepts_any_password || it.passwords.contains(password)),
        })
    }
}

impl Value {
    fn new(name: &str, bytes: &[u8]) -> Self {
        if policy::class(name) == Class::Presence && !matches!(bytes, b"" | b"0") {
            return Self::Present;
        }
        if !bytes.is_empty() && name.starts_with("cluster-auth-") && name.ends_with("-secret") {
            // A managed node shows the hash of this prefix and the secret, after the same prefix.
            const FINGERPRINT: &[u8] = b"fingerprint:";
            return Self::Hidden(match bytes.strip_prefix(FINGERPRINT) {
                // Earlier builds encode the 64 digits in hexadecimal once more.
                Some(digits) if digits.len() == 128 => {
                    let byte = |pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
                    Checksum(digits.chunks(2).filter_map(byte).map(char::from).collect())
                }
                Some(digits) => Checksum(String::from_utf8_lossy(digits).into_owned()),
                None => Checksum::of(&[FINGERPRINT, bytes].concat()),
            });
        }
        if !bytes.is_empty() && policy::is_hidden(name) {
            return Self::Hidden(Checksum::of(bytes));
        }
        let mut bytes = bytes.to_vec();
        // Servers list the classes of events in different orders.
        if name == "notify-keyspace-events" {
            bytes.sort_unstable();
        }
        Self::Plain(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Checksum {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let digest = Sha256::digest(bytes);
        Self(digest.iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

impl fmt::Debug for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Checksum").finish_non_exhaustive()
    }
}
