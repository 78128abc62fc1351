//! Parses the shared credentials file.

use std::collections::BTreeMap;

/// The credentials of one profile.
pub(super) struct Keys<'a> {
    pub(super) id: &'a str,
    pub(super) secret: &'a str,
    pub(super) token: Option<&'a str>,
}

impl<'a> Keys<'a> {
    /// Returns `None` unless `text` has the section `profile` with a key ID and a secret.
    pub(super) fn parse(text: &'a str, profile: &str) -> Option<Self> {
        let (lines, heading) = (text.lines().map(str::trim), format!("[{profile}]"));
        let values: BTreeMap<_, _> = (lines.skip_while(|it| !it.starts_with(&heading)).skip(1))
            .take_while(|line| !line.starts_with('['))
            .filter_map(|line| line.split_once('='))
            .map(|(name, value)| (name.trim().to_ascii_lowercase(), unquote(value.trim())))
            .collect();
        Some(Self {
            id: values.get("aws_access_key_id")?,
            secret: values.get("aws_secret_access_key")?,
            token: values.get("aws_session_token").copied(),
        })
    }
}

fn unquote(value: &str) -> &str {
    let inner = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}
