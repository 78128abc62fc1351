//! Connection URLs.

use percent_encoding::percent_decode_str;
use shoal_client::{Address, Config, Credentials, Version};

use crate::Error;

const DEFAULT_PORT: u16 = 6379;

/// The settings in a URL. [`Builder::from_url`](crate::Builder::from_url) documents the syntax.
pub(crate) struct Url {
    pub(crate) config: Config,
    pub(crate) uses_tls: bool,
    /// Whether the URL leaves open if the server is in cluster mode.
    pub(crate) detects_mode: bool,
}

impl Url {
    /// Parses a URL. No error quotes any part of it, since that part could belong to a password.
    pub(crate) fn parse(url: &str) -> Result<Self, Error> {
        let (scheme, rest) = url
            .trim()
            .split_once("://")
            .unwrap_or(("redis", url.trim()));
        let uses_tls = match scheme.to_ascii_lowercase().as_str() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Err(invalid("the scheme must be redis:// or rediss://")),
        };
        // Splitting at the last `@` first accepts passwords with unescaped special characters.
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (host, database) = rest.split_once('/').unwrap_or((rest, ""));

        let mut config = Config::new(address(host)?);
        config.protocol = Version::Resp3;
        config.credentials = credentials(login)?;
        if !database.is_empty() {
            let database = database.parse();
            config.database = database.map_err(|_| invalid("the database must be a number"))?;
        }
        let mut url = Self {
            config,
            uses_tls,
            detects_mode: true,
        };
        for option in query.split('&').filter(|option| !option.is_empty()) {
            url.set(option)?;
        }
        Ok(url)
    }

    fn set(&mut self, option: &str) -> Result<(), Error> {
        let config = &mut self.config;
        match option.split_once('=').unwrap_or_default() {
            ("node", node) => config.extra_seed_nodes.push(address(&decode(node)?)?),
            ("protocol", "2") => config.protocol = Version::Resp2,
            ("protocol", "3") => config.protocol = Version::Resp3,
            ("cluster", mode @ ("yes" | "no")) => {
                (config.standalone, self.detects_mode) = (mode == "no", false);
            }
            _ => {
                let known = "the options are node=<host>:<port>, protocol=2|3 and cluster=yes|no";
                return Err(invalid(known));
            }
        }
        Ok(())
    }
}

fn address(text: &str) -> Result<Address, Error> {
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
        .ok_or_else(|| invalid("expected one <host>, <host>:<port> or [<IPv6 address>]:<port>"))
}

fn credentials(login: &str) -> Result<Option<Credentials>, Error> {
    let secret = |text| percent_decode_str(text).collect::<Vec<u8>>();
    Ok(match login.split_once(':') {
        _ if login.is_empty() || login == ":" => None,
        Some(("", password)) => Some(Credentials::password(secret(password))),
        Some((user, password)) => Some(Credentials::user(decode(user)?, secret(password))),
        // As in redis-cli, a single word is the password.
        None => Some(Credentials::password(secret(login))),
    })
}

fn decode(text: &str) -> Result<String, Error> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| invalid("a name is not UTF-8"))?.into())
}

fn invalid(reason: &str) -> Error {
    Error::config(format!("invalid URL: {reason}"))
}
