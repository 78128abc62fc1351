//! The server that a command connects to first: an address, or a URL with credentials.

use std::fmt;
use std::str::FromStr;

use percent_encoding::percent_decode_str;

use super::Address;

/// The URL schemes, and whether each uses TLS.
const SCHEMES: [(&str, bool); 4] = [
    ("redis", false),
    ("rediss", true),
    ("valkey", false),
    ("valkeys", true),
];

/// An [`Address`], or `redis://[[USER:]PASSWORD@]HOST[:PORT]`. `rediss://` selects TLS.
#[derive(Clone, Eq, PartialEq)]
pub(crate) struct Endpoint {
    pub(crate) address: Address,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) tls: bool,
}

impl From<Address> for Endpoint {
    fn from(address: Address) -> Self {
        Self {
            address,
            user: None,
            password: None,
            tls: false,
        }
    }
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((scheme, rest)) = text.split_once("://") else {
            return text.parse::<Address>().map(Into::into);
        };
        let known = SCHEMES.iter().find(|it| it.0.eq_ignore_ascii_case(scheme));
        let &(_, tls) = known.ok_or("unknown URL scheme. Expected redis:// or rediss://")?;
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
        if !matches!(path, "" | "0") {
            return Err("the URL selects a database, but the command uses all of them".into());
        }
        // As in redis-cli, a login without a colon is a password.
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let decode = |text: &str| match percent_decode_str(text).decode_utf8() {
            Ok(text) => Ok((!text.is_empty()).then(|| text.into_owned())),
            Err(_) => Err("the login in the URL is not UTF-8"),
        };
        Ok(Self {
            address: address.parse()?,
            user: decode(user)?,
            password: decode(password)?,
            tls,
        })
    }
}

impl fmt::Debug for Endpoint {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Endpoint({})", self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_yields_address_login_and_tls() {
        for (text, address, user, password, tls) in [
            ("db1:7000", "db1:7000", None, None, false),
            ("redis://db1", "db1:6379", None, None, false),
            ("rediss://[::1]:7000/0", "[::1]:7000", None, None, true),
            ("redis://pw@db1:1/", "db1:1", None, Some("pw"), false),
            ("valkey://:pw@db1:1", "db1:1", None, Some("pw"), false),
            (
                "REDIS://u:p%40%2f@db1:1",
                "db1:1",
                Some("u"),
                Some("p@/"),
                false,
            ),
            (
                "redis://u:a@b/c:d@db1:1",
                "db1:1",
                Some("u"),
                Some("a@b/c:d"),
                false,
            ),
        ] {
            let found: Endpoint = text.parse().unwrap();
            assert_eq!(found.address.to_string(), address);
            let login = (found.user.as_deref(), found.password.as_deref(), found.tls);
            assert_eq!(login, (user, password, tls), "{text}");
        }
    }

    #[test]
    fn invalid_url_is_rejected_with_the_cause() {
        for (text, cause) in [
            ("http://db1", "unknown URL scheme"),
            ("redis://db1/3", "selects a database"),
            ("redis://", "the host is missing"),
            ("redis://%ff@db1", "not UTF-8"),
        ] {
            let error = text.parse::<Endpoint>().unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
