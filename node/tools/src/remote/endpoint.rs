//! The server that a command connects to first: an address, or a URL with credentials.

use std::fmt;
use std::str::FromStr;

use shoal_connect::UrlParts;

use super::Address;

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
        if !text.contains("://") {
            return text.parse::<Address>().map(Into::into);
        }
        let url = UrlParts::parse(text)?;
        if url.uses_unix_socket || !url.options.is_empty() {
            return Err("expected a URL with a host, and without options".into());
        }
        if !matches!(url.database, "" | "0") {
            return Err("the URL selects a database, but the command uses all of them".into());
        }
        let password = url
            .password
            .filter(|it| !it.is_empty())
            .map(String::from_utf8);
        Ok(Self {
            address: url.host.parse()?,
            user: url.user,
            password: password
                .transpose()
                .or(Err("the password in the URL is not UTF-8"))?,
            tls: url.uses_tls,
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
