//! Keeps passwords out of error messages and the process list.

use crate::config::is_sensitive;
use crate::error::lossy;
use crate::options;

/// The text in place of arguments that may be secret.
const OMITTED: &str = "...";
/// The directives whose arguments may be secret, other than options.
const DIRECTIVES: [&str; 4] = ["loadmodule", "rename-command", "sentinel", "user"];
/// The parts of the names that announce a secret, also those that are misspelled or unknown.
const SECRET_WORDS: [&str; 7] = [
    "auth",
    "hash-seed",
    "pass",
    "rename-command",
    "secret",
    "token",
    "user",
];

/// Returns a line of redis.conf without the parts that may be secret.
pub(crate) fn public_line(line: &[u8]) -> String {
    let line = lossy(line);
    let (name, values) = line.split_once(char::is_whitespace).unwrap_or((&line, ""));
    let lowercase = name.trim_matches(['"', '\'']).to_ascii_lowercase();
    let is_option = options::find(lowercase.as_bytes()).is_some();
    if is_option && !is_sensitive(lowercase.as_bytes()) || lowercase == "include" {
        // An option without its value takes the next option of a command line as its value.
        let words = values.split_inclusive(char::is_whitespace);
        let public = words.take_while(|word| !may_announce_secret(word.trim_matches(['"', ' '])));
        let len: usize = public.map(str::len).sum();
        return match line.get(..line.len() - values.len() + len) {
            Some(start) if len < values.len() => format!("{start}{OMITTED}"),
            _ => line,
        };
    }
    if is_option || DIRECTIVES.contains(&&*lowercase) {
        return format!("{name} {OMITTED}");
    }
    // The word may be a password on a line of its own, or one that is joined to its option.
    let is_name_byte = |byte: u8| byte.is_ascii_alphabetic() || b"-_.".contains(&byte);
    let is_joined = options::all().iter().any(|option| {
        let rest = lowercase.strip_prefix(option.name);
        option.is_sensitive() && rest.is_some_and(|rest| rest.len() > 1)
    });
    match !values.is_empty() && name.bytes().all(is_name_byte) && !is_joined {
        true => format!("{name} {OMITTED}"),
        false => OMITTED.into(),
    }
}

/// Returns the leading command-line arguments that cannot contain a secret.
///
/// ```
/// let args = ["top", "6379", "-a", "hunter2"].map(Vec::from);
/// assert_eq!(shoal_config::public_arguments(&args), &args[..2]);
/// ```
#[must_use]
pub fn public_arguments(args: &[Vec<u8>]) -> &[Vec<u8>] {
    let public = args
        .iter()
        .take_while(|arg| !may_announce_secret(&lossy(arg)));
    args.get(..public.count()).unwrap_or_default()
}

/// Returns whether a secret may be in this argument, or follow it.
fn may_announce_secret(arg: &str) -> bool {
    let arg = arg.to_ascii_lowercase();
    // `-a` can be one of several short flags, and can be joined to its value.
    let short_flags = arg.strip_prefix('-').filter(|rest| !rest.starts_with('-'));
    short_flags.is_some_and(|flags| flags.contains('a'))
        || arg.contains(['@', '?', '>'])
        || SECRET_WORDS.iter().any(|word| arg.contains(word))
}

/// Returns `message` without the login and the options of each URL among `args`. The URLs may be
/// invalid, or lack their scheme.
///
/// ```
/// let url = "redis://app:hunter2@db:port";
/// let message = shoal_config::hide_url_secrets(&format!("invalid value '{url}'"), [url]);
/// assert_eq!(message, "invalid value 'redis://...@db:port'");
/// ```
#[must_use]
pub fn hide_url_secrets(message: &str, args: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut message = message.to_owned();
    for arg in args {
        let arg = arg.as_ref();
        let rest = arg.split_once("://").map_or(arg, |(_, rest)| rest);
        let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let options = place.split_once('?').filter(|_| arg.contains("://"));
        let login = (!login.is_empty()).then(|| (format!("{login}@"), format!("{OMITTED}@")));
        let options = options.map(|(_, text)| (format!("?{text}"), format!("?{OMITTED}")));
        for (secret, shown) in login.into_iter().chain(options) {
            let escaped = secret.escape_debug().to_string();
            message = message.replace(&secret, &shown).replace(&escaped, &shown);
        }
    }
    message
}
