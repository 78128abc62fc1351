//! Connection URLs.

use percent_encoding::percent_decode_str;
use shoal_client::{Address, Config, Credentials, Version};
use shoal_connect::{UrlParts, decode};

use crate::Error;

const DEFAULT_PORT: u16 = 6379;

/// The settings in a URL. [`Builder::from_url`](crate::Builder::from_url) documents the syntax.
pub(crate) struct Url {
    pub(crate) config: Config,
    pub(crate) uses_tls: bool,
    /// Whether the host of the seed node is the path of a Unix socket.
    pub(crate) uses_unix_socket: bool,
    /// Whether the URL leaves open if the server is in cluster mode.
    pub(crate) detects_mode: bool,
    /// Whether the URL selects a protocol.
    pub(crate) names_protocol: bool,
}

impl Url {
    pub(crate) fn parse(url: &str) -> Result<Self, Error> {
        let invalid = |reason| Error::config(format!("invalid URL: {reason}"));
        UrlParts::parse(url.trim())
            .and_then(Self::new)
            .map_err(invalid)
    }

    fn new(mut parts: UrlParts<'_>) -> Result<Self, &'static str> {
        let mut config = Config::new(match parts.uses_unix_socket {
            true if parts.host.is_empty() => return Err("the path of the socket is missing"),
            true => Address::new(decode(parts.host)?, 0),
            false => address(parts.host)?,
        });
        let mut protocol = None;
        let mut detects_mode = true;
        for option in parts.options.split('&').filter(|it| !it.is_empty()) {
            match option.split_once('=').unwrap_or_default() {
                ("node", node) => config.extra_seed_nodes.push(address(&decode(node)?)?),
                ("db", database) => parts.database = database,
                ("user" | "username", user) => parts.user = Some(decode(user)?),
                ("pass" | "password", it) => {
                    parts.password = Some(percent_decode_str(it).collect());
                    // As in redis-py, a single word before the `@` is then the user.
                    parts.user = parts.user.or(parts.word.map(decode).transpose()?);
                }
                ("protocol", "2" | "resp2") => protocol = Some(Version::Resp2),
                ("protocol", "3" | "resp3") => protocol = Some(Version::Resp3),
                ("cluster", mode @ ("yes" | "no")) => {
                    (config.standalone, detects_mode) = (mode == "no", false);
                }
                _ => {
                    return Err(
                        "the options are node=<host>:<port>, db=<number>, user=<name>, \
                                pass=<password>, protocol=2|3 and cluster=yes|no",
                    );
                }
            }
        }
        config.protocol = protocol.unwrap_or(Version::Resp3);
        if !parts.database.is_empty() {
            config.database = parts
                .database
                .parse()
                .or(Err("the database must be a number"))?;
        }
        config.credentials = match (parts.user, parts.password) {
            (Some(user), password) => Some(Credentials::user(user, password.unwrap_or_default())),
            (None, password) => password.map(Credentials::password),
        };
        Ok(Self {
            config,
            uses_tls: parts.uses_tls,
            uses_unix_socket: parts.uses_unix_socket,
            detects_mode,
            names_protocol: protocol.is_some(),
        })
    }
}

fn address(text: &str) -> Result<Address, &'static str> {
    let has_port = text.contains(':') && !text.ends_with(']');
    let address = match has_port {
        true => text.parse(),
        false => format!("{text}:{DEFAULT_PORT}").parse(),
    };
    let is_ambiguous =
        text.contains(',') || (!text.starts_with('[') && text.matches(':').count() > 1);
    address
        .ok()
        .filter(|_| !is_ambiguous)
        .ok_or("expected one <host>, <host>:<port> or [<IPv6 address>]:<port>")
}
