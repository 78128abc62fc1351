//! Parses `MIGRATE`, with the error precedence of Redis.

use core::time::Duration;

use shoal_resp::Args;

use crate::data_plane::base::{NOT_AN_INTEGER, SYNTAX, is_word, parse_i64};

const KEY_WITH_KEYS_OPTION: &str =
    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string";
/// The timeout used if the argument is zero or negative.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

/// The host and port arguments of `MIGRATE`, exactly as given. Cached connections are looked up by
/// them.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Target {
    pub(crate) host: Vec<u8>,
    pub(crate) port: Vec<u8>,
}

impl Target {
    /// Returns the port, or `None` if the argument is not a valid port number.
    pub(crate) fn port(&self) -> Option<u16> {
        core::str::from_utf8(&self.port).ok()?.parse().ok()
    }
}

/// The `AUTH` arguments for the target.
#[derive(Clone, Eq, PartialEq)]
pub(crate) struct Credentials {
    pub(crate) user: Option<Vec<u8>>,
    pub(crate) password: Vec<u8>,
}

impl core::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        // Keep the password out of logs.
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// The arguments of `MIGRATE`, except for the keys.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Request {
    pub(crate) target: Target,
    /// The destination database. It is not range-checked here, because only the target knows its
    /// number of databases.
    pub(crate) db: i64,
    /// The maximum time without I/O progress.
    pub(crate) timeout: Duration,
    pub(crate) copy: bool,
    pub(crate) replace: bool,
    pub(crate) credentials: Option<Credentials>,
    /// The index of the first key argument.
    pub(crate) first_key: usize,
    pub(crate) keys: usize,
}

impl Request {
    pub(crate) fn parse(args: Args<'_>) -> Result<Self, &'static str> {
        let arg = |index| args.get(index).unwrap_or_default().to_vec();
        let mut request = Self {
            target: Target {
                host: arg(1),
                port: arg(2),
            },
            db: 0,
            timeout: TIMEOUT_DEFAULT,
            copy: false,
            replace: false,
            credentials: None,
            first_key: 3,
            keys: 1,
        };
        request.parse_options(args)?;
        let timeout = args.get(5).and_then(parse_i64).ok_or(NOT_AN_INTEGER)?;
        if let Ok(millis @ 1..) = u64::try_from(timeout) {
            request.timeout = Duration::from_millis(millis);
        }
        request.db = args.get(4).and_then(parse_i64).ok_or(NOT_AN_INTEGER)?;
        Ok(request)
    }

    fn parse_options(&mut self, args: Args<'_>) -> Result<(), &'static str> {
        let mut at = 6;
        while let Some(word) = args.get(at) {
            let following = |n| args.get(at + n).map(<[u8]>::to_vec).ok_or(SYNTAX);
            if is_word(word, "COPY") {
                self.copy = true;
            } else if is_word(word, "REPLACE") {
                self.replace = true;
            } else if is_word(word, "AUTH") {
                let password = following(1)?;
                // If `AUTH` follows `AUTH2` in the same command, it replaces only the password and
                // keeps the user name, as in Redis.
                let user = self.credentials.take().and_then(|given| given.user);
                self.credentials = Some(Credentials { user, password });
                at += 1;
            } else if is_word(word, "AUTH2") {
                let (user, password) = (Some(following(1)?), following(2)?);
                self.credentials = Some(Credentials { user, password });
                at += 2;
            } else if is_word(word, "KEYS") {
                if args.get(3).is_some_and(|key| !key.is_empty()) {
                    return Err(KEY_WITH_KEYS_OPTION);
                }
                self.first_key = at + 1;
                self.keys = args.len() - self.first_key;
                return Ok(());
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &str) -> Result<Request, &'static str> {
        let args: Vec<&[u8]> = args.split(' ').map(str::as_bytes).collect();
        Request::parse(Args::from_slices(&args))
    }

    #[test]
    fn migrate_with_several_invalid_arguments_returns_the_same_error_as_redis() {
        for (args, text) in [
            ("migrate h 1 k x y auth", SYNTAX),
            ("migrate h 1 k x y auth2 a", SYNTAX),
            ("migrate h 1 k x y copy keys a", KEY_WITH_KEYS_OPTION),
            ("migrate h 1 k x y sideways", SYNTAX),
            ("migrate h 1 k x 9", NOT_AN_INTEGER),
            ("migrate h 1 k 0 y", NOT_AN_INTEGER),
        ] {
            assert_eq!(parse(args), Err(text), "{args}");
        }
    }

    #[test]
    fn migrate_options_are_accepted_in_any_letter_case_and_order() {
        let request = parse("migrate h 7 k 3 -5 Replace auth secret COPY").unwrap();
        assert_eq!((request.db, request.timeout), (3, TIMEOUT_DEFAULT));
        assert!(request.copy && request.replace);
        let credentials = request.credentials.unwrap();
        assert_eq!(
            (credentials.user, credentials.password),
            (None, b"secret".to_vec())
        );
        assert_eq!(
            (request.target.port(), request.first_key, request.keys),
            (Some(7), 3, 1)
        );
        let several = parse("migrate h x  0 20 auth2 me keys keys a keys c").unwrap();
        assert_eq!(several.credentials.unwrap().user, Some(b"me".to_vec()));
        assert_eq!((several.first_key, several.keys), (10, 3));
        assert_eq!(
            (several.target.port(), several.timeout),
            (None, Duration::from_millis(20))
        );
    }
}
