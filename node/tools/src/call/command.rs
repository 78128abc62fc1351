//! The command of a `shoal call`: its secret arguments, and whether it changes anything.

use std::fmt;

use shoal_commands::{AclCategories, Args, Attributes, CommandFlags, TABLE};
use shoal_config::{options, quote};

use crate::extensions::extensions;

/// The commands that only report, although they lack the flag `readonly` because they access no keys.
const REPORTING: &str = "acl|cat acl|dryrun acl|getuser acl|list acl|users acl|whoami client|info \
    client|list cluster|countkeysinslot cluster|getkeysinslot cluster|getslotmigrations \
    cluster|info cluster|keyslot cluster|links cluster|myid cluster|myshardid cluster|nodes \
    cluster|replicas cluster|shards cluster|slot-stats cluster|slots command command|count \
    command|docs command|info command|list commandlog|get commandlog|len config|get echo \
    function|dump function|list function|stats info lastsave latency|doctor latency|graph \
    latency|histogram latency|history latency|latest memory|doctor memory|malloc-stats \
    memory|stats module|list ping pubsub|channels pubsub|numpat pubsub|numsub \
    pubsub|shardchannels pubsub|shardnumsub role script|exists slowlog|get slowlog|len time";

/// The ACL rules that are single words.
const RULE_WORDS: &str = "allchannels allcommands alldbs allkeys clearselectors nocommands nopass \
    off on reset resetchannels resetdbs resetkeys resetpass sanitize-payload skip-sanitize-payload";

pub(super) struct Command<'a> {
    args: &'a [&'a [u8]],
    /// `None` for a command that Shoal lacks.
    spec: Option<&'static shoal_commands::Command>,
}

impl<'a> Command<'a> {
    pub(super) fn new(args: &'a [&'a [u8]]) -> Self {
        let spec = extensions().catalog().find(Args::from_slices(args));
        Self { args, spec }
    }

    /// Returns `true` if the command changes nothing, and is not one that can block a node for long,
    /// such as `KEYS` or a script.
    pub(super) fn is_read_only(&self) -> bool {
        self.spec.is_some_and(|spec| {
            let risky = AclCategories::DANGEROUS | AclCategories::SCRIPTING;
            let reads_keys = spec.flags.contains(CommandFlags::READONLY)
                && !spec.may_write()
                && !spec.categories().intersects(risky);
            // Without arguments, these two do not reset or change anything.
            let is_query =
                ["acl|log", "cluster|voters"].contains(&spec.name) && self.args.len() == 2;
            let is_status = spec.name == "cluster|autopilot"
                && self
                    .args
                    .get(2)
                    .is_some_and(|it| it.eq_ignore_ascii_case(b"status"));
            reads_keys
                || is_query
                || is_status
                || REPORTING.split(' ').any(|name| name == spec.name)
        })
    }

    /// Returns each argument as a part that may be shown, and the secret that follows it, if any.
    pub(super) fn parts(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        let args = self.args.iter().enumerate();
        args.map(|(index, arg)| match self.secret_start(index, arg) {
            Some(start) => (&arg[..start], Some(&arg[start..])),
            None => (*arg, None),
        })
    }

    /// Removes the secrets from an error reply, which may quote arguments.
    pub(super) fn redact(&self, error: &str) -> String {
        let secrets = self.parts().filter_map(|(_, secret)| secret);
        let secrets = secrets.filter(|secret| !secret.is_empty());
        secrets.fold(error.to_owned(), |error, secret| {
            let quoted = format!("{}'", String::from_utf8_lossy(secret));
            error.replace(&quoted, "(redacted)'")
        })
    }

    /// Returns the password that the command gives to `user`.
    pub(super) fn new_password(&self, user: &str) -> Option<&'a [u8]> {
        match (self.spec?.name, self.args.get(2..)?) {
            ("config|set", pairs) if user == "default" => {
                let mut pairs = pairs.as_chunks().0.iter();
                let [_, password] =
                    pairs.find(|[name, _]| name.eq_ignore_ascii_case(b"requirepass"))?;
                (!password.is_empty()).then_some(password)
            }
            ("acl|setuser", [name, rules @ ..]) if *name == user.as_bytes() => {
                rules.iter().rev().find_map(|rule| rule.strip_prefix(b">"))
            }
            _ => None,
        }
    }

    /// Returns the offset at which the argument `arg` at `index` may begin to hold a secret. In an
    /// unknown or malformed command, an argument counts as secret unless it is recognized.
    fn secret_start(&self, index: usize, arg: &[u8]) -> Option<usize> {
        let Some(spec) = self.spec else {
            return (index > 0).then_some(0);
        };
        let attributes = Attributes::of(TABLE.number_of(spec));
        let earlier = self.args.get(spec.name.split('|').count()..index)?;
        let is_secret = match spec.name {
            "acl|setuser" => match arg {
                _ if earlier.is_empty() => false,
                [b'>' | b'<' | b'#' | b'!', ..] => return Some(1),
                [b'+' | b'-' | b'~' | b'%' | b'&' | b'(', ..] | [b'd', b'b', b'=', ..] => false,
                _ => !(RULE_WORDS.split(' ')).any(|word| arg.eq_ignore_ascii_case(word.as_bytes())),
            },
            "acl|deluser" | "acl|getuser" => false,
            _ if attributes.contains(Attributes::SECRET_CONFIG_VALUES) => {
                let previous = earlier.last().and_then(|name| options::find(name));
                match previous {
                    Some((option, _)) if option.is_sensitive() => true,
                    Some(_) if earlier.len() % 2 == 1 => false,
                    _ => earlier.len() % 2 == 1 || options::find(arg).is_none(),
                }
            }
            _ if attributes.intersects(
                Attributes::SECRET_HELLO_OPTIONS | Attributes::SECRET_MIGRATE_OPTIONS,
            ) =>
            {
                let is_auth = |word: &&[u8]| word.to_ascii_uppercase().starts_with(b"AUTH");
                earlier.iter().any(is_auth)
            }
            _ => attributes.intersects(Attributes::SECRET_ARGS | Attributes::WRAPS_COMMAND),
        };
        is_secret.then_some(0)
    }
}

impl fmt::Display for Command<'_> {
    /// Writes the command on one line, without its secrets and with long arguments shortened.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const LEN_MAX: usize = 100;
        let name_len = self.spec.map_or(1, |spec| spec.name.split('|').count());
        for (index, (shown, secret)) in self.parts().enumerate() {
            let mut word = shown[..shown.len().min(LEN_MAX)].to_vec();
            if index < name_len {
                word.make_ascii_uppercase();
            }
            if shown.len() > LEN_MAX {
                word.extend(b"...");
            }
            word.extend(secret.map_or(&b""[..], |_| b"(redacted)"));
            if word.is_empty() || !word.iter().all(u8::is_ascii_graphic) {
                quote(&std::mem::take(&mut word), &mut word);
            }
            let separator = if index == 0 { "" } else { " " };
            write!(f, "{separator}{}", String::from_utf8_lossy(&word))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with<T>(line: &str, check: impl Fn(&Command<'_>) -> T) -> T {
        check(&Command::new(&Vec::from_iter(
            line.split(' ').map(str::as_bytes),
        )))
    }

    #[test]
    fn plan_shows_the_arguments_without_secrets() {
        for (line, shown) in [
            ("config set maxmemory 1gb", "CONFIG SET maxmemory 1gb"),
            (
                "CONFIG SET masterauth pw hz 5",
                "CONFIG SET masterauth * hz 5",
            ),
            (
                "CONFIG SET hz requirepass pw",
                "CONFIG SET hz requirepass *",
            ),
            ("CONFIG SET requirpass pw", "CONFIG SET * *"),
            (
                "ACL SETUSER app on >pw pw ~a +get",
                "ACL SETUSER app on >* * ~a +get",
            ),
            ("AUTH app pw", "AUTH * *"),
            ("HELLO 3 AUTH app pw", "HELLO 3 AUTH * *"),
            (
                "MIGRATE h 1 k 0 9 AUTH2 app pw",
                "MIGRATE h 1 k 0 9 AUTH2 * *",
            ),
            ("ACL DRYRUN app AUTH pw", "ACL DRYRUN * * *"),
            ("CONFIG SETT requirepass pw", "CONFIG * * *"),
            ("SET \x1b[2J ", r#"SET "\x1b[2J" """#),
        ] {
            assert_eq!(
                with(line, |it| it.to_string()),
                shown.replace('*', "(redacted)")
            );
        }
    }

    #[test]
    fn error_reply_does_not_repeat_a_secret() {
        let error = "ERR Error in ACL SETUSER modifier '<pw': no such password";
        assert_eq!(
            with("ACL SETUSER app <pw", |it| it.redact(error)),
            error.replace("<pw", "<(redacted)")
        );
    }

    #[test]
    fn only_commands_that_change_nothing_are_read_only() {
        for name in REPORTING.split(' ') {
            let spec = TABLE.find_by_full_name(name.as_bytes());
            assert!(spec.is_some_and(|spec| !spec.may_write()), "{name}");
        }
        for line in ["info", "CONFIG GET hz", "DBSIZE", "GET a", "ACL LOG"] {
            assert!(with(line, |it| it.is_read_only()), "{line}");
        }
        for line in [
            "CONFIG SET hz 1",
            "ACL LOG RESET",
            "KEYS *",
            "EVAL_RO a 0",
            "SAVE",
            "X",
        ] {
            assert!(!with(line, |it| it.is_read_only()), "{line}");
        }
    }
}
