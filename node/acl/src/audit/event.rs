//! One entry of the audit log.
//!
//! An event has no field for arguments or replies. It takes only those parts of a request that are
//! known to be names, and only a known code from an error, so no password or value can reach it.

use core::fmt::Write;

use shoal_commands::{Attributes, Command};
use shoal_resp::Args;

/// The maximum number of names in one event.
const NAMES_MAX: usize = 8;
/// The length in bytes to which each text is cut.
const TEXT_MAX: usize = 128;
/// The error codes that a line can show. A script can make up others from the data.
const CODES: &str = "BUSY BUSYKEY CLUSTERDOWN CROSSSLOT EXECABORT IOERR LOADING MASTERDOWN MISCONF \
    NOAUTH NOPERM NOREPLICAS NOSCRIPT NOSYNCREPLICAS OOM PARTIAL READONLY STANDBY TRYAGAIN \
    WRONGPASS WRONGTYPE";
const SCRIPTS: Attributes = Attributes::RUNS_SCRIPT
    .union(Attributes::RUNS_CACHED_SCRIPT)
    .union(Attributes::RUNS_FUNCTION);

/// A login, a denial, a command, or a change of the shared settings.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Event {
    pub(super) kind: &'static str,
    /// `None` if there is no such user.
    pub(super) user: Option<Vec<u8>>,
    pub(super) client: String,
    pub(super) command: &'static str,
    pub(super) db: Option<usize>,
    pub(super) names: Vec<Vec<u8>>,
    /// Whether `names` is written only on success, because a malformed request may have a secret there.
    needs_success: bool,
    /// Whether the reply comes from a script, which can make up a denial.
    is_script: bool,
    result: &'static str,
    pub(super) origin: Option<Vec<u8>>,
}

impl Event {
    pub(super) fn new(kind: &'static str, user: Option<&[u8]>, client: &str) -> Self {
        Self {
            kind,
            user: user.map(cut),
            client: client.into(),
            command: "",
            db: None,
            names: Vec::new(),
            needs_success: false,
            is_script: false,
            result: "ok",
            origin: None,
        }
    }

    /// Creates the event for a login from the address `client`. Pass a `user` only if it is known to
    /// exist, because people also type their password there.
    #[must_use]
    pub fn login(user: Option<&[u8]>, client: &str, has_succeeded: bool) -> Self {
        let (kind, result) = match has_succeeded {
            true => ("login", "ok"),
            false => ("login-failed", "WRONGPASS"),
        };
        Self {
            command: "auth",
            result,
            ..Self::new(kind, user, client)
        }
    }

    /// Creates the event for a request. Its result is `started` until [`Self::finish`].
    #[must_use]
    pub fn command(user: &[u8], client: &str, spec: &Command<impl Sized>, args: Args<'_>) -> Self {
        let attributes = Attributes::of(spec.number());
        // `MIGRATE` reads credentials that follow `KEYS` as further keys.
        let begins_login = |key: &[u8]| {
            attributes.contains(Attributes::SECRET_MIGRATE_OPTIONS)
                && (key.eq_ignore_ascii_case(b"AUTH") || key.eq_ignore_ascii_case(b"AUTH2"))
        };
        let keys = spec.keys(args).take_while(|it| !begins_login(it.key));
        let keys = Vec::from_iter(keys.take(NAMES_MAX).map(|it| cut(it.key)));
        Self {
            command: spec.name,
            needs_success: keys.is_empty(),
            is_script: attributes.intersects(SCRIPTS),
            names: if keys.is_empty() {
                subjects(spec, args)
            } else {
                keys
            },
            result: "started",
            ..Self::new("command", Some(user), client)
        }
    }

    /// Creates the event for shared settings that a node has put into force. `names` are the options
    /// and users that have changed.
    #[must_use]
    pub fn settings<'a>(names: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let is_secret = |name: &[u8]| name.strip_prefix(b"user ").is_some_and(is_password_rule);
        let names = names.into_iter().filter(|it| !is_secret(it));
        Self {
            names: names.take(NAMES_MAX).map(cut).collect(),
            ..Self::new("settings", None, "")
        }
    }

    /// Names what has caused the event, if that is not simply the client.
    #[must_use]
    pub fn with_origin(mut self, origin: &[u8]) -> Self {
        self.origin = Some(cut(origin));
        self
    }

    /// Adds the database that the client has selected.
    #[must_use]
    pub const fn in_database(mut self, db: usize) -> Self {
        self.db = Some(db);
        self
    }

    /// Sets the result from the start of the encoded `reply`. `NOPERM` makes the event a denial,
    /// unless the command is a script.
    #[must_use]
    pub fn finish(mut self, reply: &[u8]) -> Self {
        self.result = match reply.strip_prefix(b"-") {
            Some(error) => {
                let code = error.split(u8::is_ascii_whitespace).next();
                let mut known = CODES.split(' ');
                known
                    .find(|it| code == Some(it.as_bytes()))
                    .unwrap_or("ERR")
            }
            None => "ok",
        };
        match self.result == "NOPERM" && !self.is_script {
            true => self.deny(),
            false => self,
        }
    }

    /// Makes the event a denial.
    #[must_use]
    pub const fn deny(mut self) -> Self {
        (self.kind, self.result) = ("denied", "NOPERM");
        self
    }

    /// Appends the line. `count` is the number of events that it summarizes, if any.
    pub(super) fn write(&self, time: i64, node: &str, count: Option<u64>, out: &mut String) {
        let _ = write!(out, r#"{{"time":{time}"#);
        let optional = |text: &'static str| Some(text.as_bytes()).filter(|it| !it.is_empty());
        for (name, text) in [
            ("node", Some(node.as_bytes())),
            ("event", Some(self.kind.as_bytes())),
            ("user", self.user.as_deref()),
            (
                "client",
                Some(self.client.as_bytes()).filter(|it| !it.is_empty()),
            ),
            ("command", optional(self.command)),
            ("result", optional(self.result)),
        ] {
            let _ = write!(out, r#","{name}":"#);
            match text {
                Some(text) => quote(text, out),
                None => out.push_str("null"),
            }
        }
        if let Some(db) = self.db {
            let _ = write!(out, r#","db":{db}"#);
        }
        if !self.names.is_empty() && (self.result == "ok" || !self.needs_success) {
            for (index, name) in self.names.iter().enumerate() {
                out.push_str(if index == 0 { r#","names":["# } else { "," });
                quote(name, out);
            }
            out.push(']');
        }
        if let Some(origin) = &self.origin {
            out.push_str(r#","origin":"#);
            quote(origin, out);
        }
        if let Some(count) = count {
            let _ = write!(out, r#","count":{count}"#);
        }
        out.push_str("}\n");
    }
}

/// Returns the options, users, libraries, nodes or slots that a request without keys concerns.
fn subjects(spec: &Command<impl Sized>, args: Args<'_>) -> Vec<Vec<u8>> {
    const TOPOLOGY: Attributes = Attributes::CHANGES_TOPOLOGY
        .union(Attributes::RETIRES_NODES)
        .union(Attributes::DELETES_SLOTS);
    let attributes = Attributes::of(spec.number());
    let (start, step, count) = match spec.name {
        // `CONFIG SET CLUSTER` has one more argument.
        _ if attributes.contains(Attributes::SECRET_CONFIG_VALUES) => {
            (2 + args.len() % 2, 2, NAMES_MAX)
        }
        _ if attributes.intersects(TOPOLOGY) => (2, 1, NAMES_MAX),
        "acl|deluser" => (2, 1, NAMES_MAX),
        "acl|setuser" | "cluster|config-unset" | "function|delete" => (2, 1, 1),
        // These succeed only with a keyword or with the numbers of databases.
        "bgsave" | "swapdb" => (1, 1, 2),
        "client|import-source" => (2, 1, 1),
        _ => return Vec::new(),
    };
    let names = args.iter().skip(start).step_by(step).take(count);
    names.filter(|it| !is_password_rule(it)).map(cut).collect()
}

/// Returns whether a name is a misplaced password. `ACL SETUSER >secret` succeeds, and creates a
/// user of that name.
const fn is_password_rule(name: &[u8]) -> bool {
    matches!(name, [b'>' | b'<' | b'#' | b'!', ..])
}

fn cut(text: &[u8]) -> Vec<u8> {
    text.get(..TEXT_MAX).unwrap_or(text).to_vec()
}

/// Appends a JSON string. A byte that is not UTF-8 becomes the four characters `\xNN`.
fn quote(text: &[u8], out: &mut String) {
    out.push('"');
    for chunk in text.utf8_chunks() {
        for char in chunk.valid().chars() {
            match char {
                '"' | '\\' => out.extend(['\\', char]),
                // Some readers also split lines at the two separators.
                _ if char.is_control() || matches!(char, '\u{2028}' | '\u{2029}') => {
                    let _ = write!(out, r"\u{:04x}", u32::from(char));
                }
                _ => out.push(char),
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(out, r"\\x{byte:02x}");
        }
    }
    out.push('"');
}
