//! The syntax of connection URLs.

use percent_encoding::percent_decode_str;

/// The parts of a URL. The client and the tools both split URLs with this type.
#[non_exhaustive]
#[expect(
    missing_debug_implementations,
    reason = "the parts can contain a password"
)]
pub struct UrlParts<'a> {
    /// Whether the scheme selects TLS.
    pub uses_tls: bool,
    /// Whether the scheme selects a Unix socket, whose path is then `host`.
    pub uses_unix_socket: bool,
    /// The decoded user name, unless it is empty.
    pub user: Option<String>,
    /// The decoded password, if there is a login.
    pub password: Option<Vec<u8>>,
    /// The host, with its port if there is one.
    pub host: &'a str,
    /// The text between the `/` and the options.
    pub database: &'a str,
    /// The text after the `?`.
    pub options: &'a str,
    /// The login, if it is a single word.
    pub word: Option<&'a str>,
}

impl<'a> UrlParts<'a> {
    /// Splits a URL. Without a scheme, it is a `redis://` URL.
    ///
    /// # Errors
    /// Returns the reason, which quotes no part of the URL, since that could belong to a password.
    pub fn parse(url: &'a str) -> Result<Self, &'static str> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("redis", url));
        let (uses_tls, uses_unix_socket) = match scheme.to_ascii_lowercase().as_str() {
            "redis" | "valkey" => (false, false),
            "rediss" | "valkeys" => (true, false),
            "unix" | "redis+unix" | "valkey+unix" => (false, true),
            _ => return Err("unknown URL scheme. Expected redis:// or rediss://"),
        };
        // Splitting at the last `@` first accepts passwords with unescaped special characters.
        let (login, rest) = match rest.rsplit_once('@') {
            Some(parts) if !(uses_unix_socket && rest.starts_with('/')) => parts,
            _ => ("", rest),
        };
        let (rest, options) = rest.split_once('?').unwrap_or((rest, ""));
        let split = rest.split_once('/').filter(|_| !uses_unix_socket);
        let (host, database) = split.unwrap_or((rest, ""));
        // As in redis-cli, a single word is the password.
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        Ok(Self {
            uses_tls,
            uses_unix_socket,
            user: Some(decode(user)?).filter(|it| !it.is_empty()),
            password: (!matches!(login, "" | ":")).then(|| percent_decode_str(password).collect()),
            host,
            database,
            options,
            word: Some(login).filter(|it| !it.is_empty() && !it.contains(':')),
        })
    }
}

/// Decodes the percent escapes in a name from a URL.
///
/// # Errors
/// Fails if the result is not UTF-8.
pub fn decode(text: &str) -> Result<String, &'static str> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.or(Err("a name in the URL is not UTF-8"))?.into())
}
