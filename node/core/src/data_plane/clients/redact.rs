//! Redaction of passwords and other secrets in arguments that are shown to other clients.

use shoal_config::is_sensitive;
use shoal_keyspace::command::{Attributes, CommandSpec, attributes, find};
use shoal_resp::Args;

use crate::data_plane::base::is_word;

const HIDDEN: &[u8] = b"(redacted)";

/// An option of `HELLO` or `MIGRATE`: its keyword, its number of arguments, and whether those are
/// secret.
type OptionSpec = (&'static str, usize, bool);

const HELLO_OPTIONS: &[OptionSpec] = &[("AUTH", 2, true), ("SETNAME", 1, false)];
const MIGRATE_OPTIONS: &[OptionSpec] = &[
    ("AUTH", 1, true),
    ("AUTH2", 2, true),
    ("COPY", 0, false),
    ("REPLACE", 0, false),
    ("KEYS", usize::MAX, false),
];

/// Returns a command's arguments with the secrets replaced by `(redacted)`.
pub(crate) fn redacted<'a>(spec: &CommandSpec, args: Args<'a>) -> Vec<&'a [u8]> {
    let mut all: Vec<&[u8]> = args.iter().collect();
    let (mut spec, mut from) = (spec, 0);
    // Some commands, such as `ACL DRYRUN`, take another command as their trailing arguments.
    while attributes(spec).contains(Attributes::WRAPS_COMMAND) {
        let inner = usize::from(spec.arity.unsigned_abs()) - 1;
        let Some(found) = find(args.slice(from + inner..)) else {
            return all;
        };
        (spec, from) = (found, from + inner);
    }
    if let Some(shown) = all.get_mut(from..) {
        hide_secrets(spec, args.slice(from..), shown);
    }
    all
}

/// Redacts the secrets of one command in `shown`, which is a copy of `args`.
fn hide_secrets(spec: &CommandSpec, args: Args<'_>, shown: &mut [&[u8]]) {
    let attributes = attributes(spec);
    if attributes.contains(Attributes::SECRET_ARGS) {
        let name_words = spec.name.split('|').count();
        shown
            .iter_mut()
            .skip(name_words)
            .for_each(|arg| *arg = HIDDEN);
    } else if attributes.contains(Attributes::SECRET_CONFIG_VALUES) {
        hide_values(shown);
    } else if attributes.contains(Attributes::SECRET_HELLO_OPTIONS) {
        hide_credentials(args, 2, HELLO_OPTIONS, shown);
    } else if attributes.contains(Attributes::SECRET_MIGRATE_OPTIONS) {
        hide_credentials(args, 6, MIGRATE_OPTIONS, shown);
    }
}

/// Redacts the values of sensitive options in `CONFIG SET`.
///
/// An odd argument count means that the name-value pairs may be misaligned. In that case, any
/// argument that follows a sensitive option name is redacted, whatever its position.
fn hide_values(args: &mut [&[u8]]) {
    let from = 2;
    let step = if args.len().is_multiple_of(2) { 2 } else { 1 };
    for name in (from..args.len()).step_by(step).rev() {
        if is_sensitive(args.get(name).copied().unwrap_or_default())
            && let Some(value) = args.get_mut(name + 1)
        {
            *value = HIDDEN;
        }
    }
}

/// Redacts the credentials in the options of `HELLO` or `MIGRATE`, which start at index `from`.
///
/// Searching for the `AUTH` keyword is not enough, because a user or client may also be named
/// `AUTH`. This function therefore parses the options as the command does. If they are malformed,
/// it falls back to redacting the arguments after every `AUTH` or `AUTH2` keyword.
fn hide_credentials(args: Args<'_>, from: usize, options: &[OptionSpec], shown: &mut [&[u8]]) {
    let option = |at| {
        let word = args.get(at)?;
        options.iter().find(|(option, ..)| is_word(word, option))
    };
    let hide = |at: usize, count: usize, shown: &mut [&[u8]]| {
        for arg in shown.iter_mut().skip(at + 1).take(count) {
            *arg = HIDDEN;
        }
    };
    let mut at = from;
    while at < args.len() {
        match option(at) {
            Some(&("KEYS", ..)) => return,
            Some(&(_, count, secret)) if at + count < args.len() => {
                if secret {
                    hide(at, count, shown);
                }
                at += 1 + count;
            }
            _ => break,
        }
    }
    if at < args.len() {
        for at in 1..args.len() {
            if let Some(&(_, count, true)) = option(at) {
                hide(at, count, shown);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args = Args::from_slices(&words);
        let spec = find(args).expect("a command");
        String::from_utf8_lossy(&redacted(spec, args).join(&b' ')).into_owned()
    }

    #[test]
    fn passwords_in_logged_commands_are_redacted_and_other_arguments_are_kept() {
        for (line, hidden) in [
            ("AUTH secret", "AUTH (redacted)"),
            ("AUTH alice secret", "AUTH (redacted) (redacted)"),
            (
                "ACL SETUSER alice on >x",
                "ACL SETUSER (redacted) (redacted) (redacted)",
            ),
            (
                "CONFIG SET requirepass x port 1",
                "CONFIG SET requirepass (redacted) port 1",
            ),
            (
                "HELLO 3 AUTH a b SETNAME c",
                "HELLO 3 AUTH (redacted) (redacted) SETNAME c",
            ),
            (
                "MIGRATE h 1 k 0 5 AUTH x",
                "MIGRATE h 1 k 0 5 AUTH (redacted)",
            ),
            (
                "MIGRATE h 1 k 0 5 AUTH2 u p",
                "MIGRATE h 1 k 0 5 AUTH2 (redacted) (redacted)",
            ),
            ("GET auth", "GET auth"),
            (
                "ACL DRYRUN alice AUTH alice secret",
                "ACL DRYRUN alice AUTH (redacted) (redacted)",
            ),
            (
                "COMMAND GETKEYS MIGRATE h 1 k 0 5 AUTH secret",
                "COMMAND GETKEYS MIGRATE h 1 k 0 5 AUTH (redacted)",
            ),
            // A user or client name may equal an option keyword such as `AUTH`.
            (
                "HELLO 2 SETNAME auth AUTH bob secret",
                "HELLO 2 SETNAME auth AUTH (redacted) (redacted)",
            ),
            (
                "HELLO 2 AUTH a b AUTH setname secret",
                "HELLO 2 AUTH (redacted) (redacted) AUTH (redacted) (redacted)",
            ),
            (
                "MIGRATE h 1 k 0 5 AUTH auth2 COPY AUTH2 auth secret KEYS auth b",
                "MIGRATE h 1 k 0 5 AUTH (redacted) COPY AUTH2 (redacted) (redacted) KEYS auth b",
            ),
            // Malformed commands: a missing argument shifts the password to an unexpected position,
            // where it must still be redacted.
            (
                "HELLO 2 SETNAME AUTH bob secret",
                "HELLO 2 SETNAME AUTH (redacted) (redacted)",
            ),
            ("HELLO AUTH bob secret", "HELLO AUTH (redacted) (redacted)"),
            (
                "CONFIG SET port requirepass secret",
                "CONFIG SET port requirepass (redacted)",
            ),
            (
                "AUTH bob secret secret",
                "AUTH (redacted) (redacted) (redacted)",
            ),
        ] {
            assert_eq!(shown(line), hidden);
        }
    }
}
