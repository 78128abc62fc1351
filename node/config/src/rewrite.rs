//! CONFIG REWRITE: updates a file with the current values, preserving its comments and order.
//!
//! Existing option lines are replaced in place. Non-default options that the file lacks are
//! appended after a marker comment. Lines that are no longer needed are blanked, and consecutive
//! blank lines are collapsed. Unparsable lines are commented out.

use crate::config::Config;
use crate::kind::Kind;
use crate::line::{quote, split_args};
use crate::managed_tls;
use crate::number::show_memory;
use crate::options::{self, Definition, Id};
use crate::rewrite_lines::Rewriter;
use crate::text::{normalize_lines, read_text};
use crate::value::{BufferLimit, Value, show};

pub(crate) fn rewrite(
    config: &Config,
    old: &[u8],
    users: Option<&[Vec<u8>]>,
    is_written: impl Fn(Id) -> bool,
) -> Vec<u8> {
    // If the old file cannot be decoded, still convert its line endings to LF. Its lines are
    // commented out in the new file. A stray CR would end such a comment early, and the next load
    // would parse the rest of the line as configuration.
    let old = read_text(old).unwrap_or_else(|_| normalize_lines(old).into());
    let mut rewriter = Rewriter::read(&old);
    for spec in options::all().iter().filter(|spec| is_written(spec.id)) {
        rewrite_option(config, spec, &mut rewriter);
    }
    if let Some(users) = users {
        for user in users {
            rewriter.write_line(b"user", user_line(user), true);
        }
        rewriter.processed.insert(b"user".to_vec());
    }
    rewriter.finish()
}

fn rewrite_option(config: &Config, spec: &Definition, rewriter: &mut Rewriter) {
    let name = spec.name.as_bytes();
    let value = config.raw(spec.id);
    // The packaged file has `cluster-start-unsharded`. A copy in the file that includes it would
    // prevent a downgrade, and its one lasting effect is written as `cluster-databases`.
    let changed = !config.has_default(spec.id) && spec.id != Id::CLUSTER_START_UNSHARDED;
    // Without their lines, these options would get other defaults at the next start.
    let changed =
        changed || managed_tls::IMPLIED.contains(&spec.id) && managed_tls::applies_to(config);
    rewriter.processed.insert(name.to_vec());
    match (spec.kind, value) {
        // Write no line for an unset text option, for `replicaof` on a primary, or for the default
        // `bind`. Any existing line for the option is removed.
        (_, Value::Text(None) | Value::Primary(None)) => {}
        (Kind::Bind, _) if !changed => {}
        // Earlier releases cannot parse the default `auto`.
        _ if spec.id == Id::REPL_BACKLOG_SIZE && !changed => {}
        (Kind::ReplicaOf, _) if config.cluster_enabled() => {}
        (Kind::Dir | Kind::OptionalText(_), Value::Text(Some(text))) => {
            rewriter.write_line(name, quoted(name, text), true)
        }
        (_, Value::Text(Some(text))) => rewriter.write_line(name, quoted(name, text), changed),
        (_, Value::Events(_)) => {
            rewriter.write_line(name, quoted(name, &show(spec, value)), changed)
        }
        (_, Value::SavePoints(points)) => rewrite_save(name, points, rewriter),
        (_, Value::BufferLimits(limits)) => rewrite_limits(name, limits, changed, rewriter),
        (Kind::Memory(..) | Kind::MemoryOrPercent(_), Value::Number(number)) if *number >= 0 => {
            rewriter.write_line(name, plain(name, show_memory(*number).as_bytes()), changed);
        }
        (_, Value::List(args)) => rewriter.write_line(name, plain(name, &list(args)), changed),
        (_, Value::Primary(Some((host, port)))) => {
            let text = [quote_if_needed(host), port.to_string().into_bytes()].join(&b' ');
            rewriter.write_line(name, plain(name, &text), true);
        }
        _ => {
            let shown = show(spec, value);
            let shown = if shown.is_empty() {
                b"\"\"".to_vec()
            } else {
                shown
            };
            rewriter.write_line(name, plain(name, &shown), changed);
        }
    }
}

/// Formats an ACL user as a `user` line of redis.conf. `user` holds the name and the rules,
/// separated by spaces; names and patterns never contain spaces themselves. A rule that contains a
/// quote character is quoted and escaped.
fn user_line(user: &[u8]) -> Vec<u8> {
    let mut line = b"user".to_vec();
    for token in user.split(|byte| *byte == b' ') {
        line.push(b' ');
        match split_args(token) {
            Some(args) if args == [token] => line.extend_from_slice(token),
            _ => quote(token, &mut line),
        }
    }
    line
}

/// Formats a list of addresses for a configuration line. An address that is empty or contains
/// special characters is quoted. Redis omits these quotes, and may then fail to load its own
/// rewritten file.
fn list(args: &[Vec<u8>]) -> Vec<u8> {
    match args {
        [] => quote_if_needed(b""),
        // Quote a single address twice, because the loader unquotes it twice. When a list option
        // has only one argument, the loader splits that argument again as if it were a whole line.
        [only] => quote_if_needed(&quote_if_needed(only)),
        args => args
            .iter()
            .map(|bytes| quote_if_needed(bytes))
            .collect::<Vec<_>>()
            .join(&b' '),
    }
}

fn quote_if_needed(bytes: &[u8]) -> Vec<u8> {
    let plain = |byte: &u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\'' | b'\\' | b'#');
    if !bytes.is_empty() && bytes.iter().all(plain) {
        return bytes.to_vec();
    }
    let mut quoted = Vec::new();
    quote(bytes, &mut quoted);
    quoted
}

fn plain(name: &[u8], value: &[u8]) -> Vec<u8> {
    [name, b" ", value].concat()
}

fn quoted(name: &[u8], text: &[u8]) -> Vec<u8> {
    let mut line = [name, b" "].concat();
    quote(text, &mut line);
    line
}

/// Writes the `save` lines unconditionally, because omitting them would restore the defaults.
fn rewrite_save(name: &[u8], points: &[(u64, u64)], rewriter: &mut Rewriter) {
    if points.is_empty() {
        rewriter.write_line(name, plain(name, b"\"\""), true);
    }
    for (seconds, changes) in points {
        rewriter.write_line(
            name,
            plain(name, format!("{seconds} {changes}").as_bytes()),
            true,
        );
    }
}

/// Writes the three `client-output-buffer-limit` lines, one for each class of client.
///
/// All three lines are written even if only one class has changed, so that each class keeps its
/// line from one rewrite to the next. The rewriter matches old lines by option name only, not by
/// class.
fn rewrite_limits(name: &[u8], limits: &[BufferLimit; 3], changed: bool, rewriter: &mut Rewriter) {
    for (class, limit) in ["normal", "replica", "pubsub"].iter().zip(limits) {
        let (hard, soft) = (
            show_memory(limit.hard.into()),
            show_memory(limit.soft.into()),
        );
        let text = format!("{class} {hard} {soft} {}", limit.soft_seconds);
        rewriter.write_line(name, plain(name, text.as_bytes()), changed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Host, SetContext};

    fn rewritten(old: &str, pairs: &[(&str, &str)]) -> String {
        let mut config = Config::new();
        config.set_working_dir(b"/data");
        let pairs: Vec<(&[u8], &[u8])> = pairs
            .iter()
            .map(|(n, v)| (n.as_bytes(), v.as_bytes()))
            .collect();
        config.update(&pairs, SetContext::default()).unwrap();
        String::from_utf8(config.rewrite(old.as_bytes(), None)).unwrap()
    }

    const TAIL: &str =
        "# Generated by CONFIG REWRITE\ndir \"/data\"\nsave 3600 1\nsave 300 100\nsave 60 10000\n";

    #[test]
    fn rewrite_keeps_comments_and_line_order() {
        let old = "# head\n\n\n\ntimeout 5\n  # tail\nmaxclients 3";
        let new = rewritten(old, &[("maxclients", "9"), ("timeout", "7")]);
        assert_eq!(
            new,
            format!("# head\n\ntimeout 7\n# tail\nmaxclients 9\n{TAIL}")
        );
    }

    #[test]
    fn rewrite_appends_changed_options_after_a_single_generated_by_comment() {
        let new = rewritten("", &[("maxmemory", "3gb"), ("requirepass", "a \"b")]);
        let expected = TAIL.replace(
            "save 3600",
            "maxmemory 3gb\nrequirepass \"a \\\"b\"\nsave 3600",
        );
        assert_eq!(new, expected);
        assert_eq!(
            rewritten(&new, &[("maxmemory", "3gb"), ("requirepass", "a \"b")])
                .matches("Generated")
                .count(),
            1
        );
    }

    #[test]
    fn rewrite_replaces_obsolete_lines_with_blank_lines() {
        let new = rewritten(
            "requirepass x\nsave 1 1\nsave 2 2\nport 6379",
            &[("save", "5 5")],
        );
        assert_eq!(
            new,
            "\nsave 5 5\n\nport 6379\n# Generated by CONFIG REWRITE\ndir \"/data\"\n"
        );
    }

    #[test]
    fn rewrite_comments_out_unknown_and_unparsable_lines() {
        let new = rewritten("nonsense 1\nport \"1\ninclude x.conf", &[]);
        assert!(
            new.starts_with("# ??? nonsense 1\n# ??? port \"1\ninclude x.conf\n"),
            "{new}"
        );
    }

    /// Rewriting the result again changes nothing.
    #[test]
    fn config_rewrite_turns_a_file_with_a_broken_text_encoding_into_one_that_loads() {
        let files: [&[u8]; 6] = [
            b"\x14\0\x05\0\0\0\r,.b c\nc\n",
            b"\xff\xfe\0\0a\rb\r\n\xef\xbb\xbf# c",
            b"#\0a\0\rb",
            b" #\0a\0 \0\nport 1",
            b"\xef\xbb\xbf#\0a\0\nport 1",
            b"\xff\xfe#\0\0\0a\0\0\0",
        ];
        let config = Config::new();
        for file in files {
            let once = config.rewrite(file, None);
            assert!(load(&once).is_some(), "{}", file.escape_ascii());
            let twice = config.rewrite(once.trim_ascii_end(), None);
            assert_eq!(twice, once, "{}", file.escape_ascii());
        }
    }

    #[test]
    fn alias_is_rewritten_to_canonical_name() {
        let new = rewritten("slave-priority 5", &[("replica-priority", "6")]);
        assert!(new.starts_with("replica-priority 6\n"), "{new}");
    }

    #[test]
    fn trailing_comment_survives_rewrite() {
        let new = rewritten("timeout 5 # don't hurry", &[("timeout", "6")]);
        assert!(new.starts_with("timeout 6 # don't hurry\n"), "{new}");
    }

    #[test]
    fn rewrite_with_acl_users_replaces_existing_user_lines() {
        let mut config = Config::new();
        config.put(Id::DIR, Value::Text(None));
        let new = config.rewrite(b"user old on\n", Some(&[b"default on nopass".to_vec()]));
        assert!(new.starts_with(b"user default on nopass\n"));
    }

    /// The test-only option `a-test-period` stands for an option added in a later release. Like
    /// such an option, it has no variant in the deprecated `OptionId` enum.
    #[test]
    fn option_added_to_the_table_works_with_config_files_and_config_get_set_and_rewrite() {
        let key = options::A_TEST_PERIOD;
        assert_eq!(load(b"a-test-period 3"), None);
        let mut config = load(b"a-test-alias 4").unwrap();
        assert_eq!(config.read(key).as_secs(), 4);
        let listed = [(b"a-test-period".to_vec(), b"4".to_vec())];
        assert_eq!(config.get(&[b"a-test-p*"]), listed);

        let mut set = |text| config.update(&[(b"a-test-period", text)], SetContext::default());
        assert!(set(b"5").unwrap_err().to_string().ends_with("must be even"));
        let updates = set(b"6").unwrap();
        assert!(matches!(updates[0].id, Id::A_TEST_PERIOD));

        let text = config.rewrite(b"a-test-alias 4", None);
        assert!(text.starts_with(b"a-test-period 6\n"));
        assert_eq!(load(&text).unwrap(), config);
        config.revert(updates);
        assert_eq!(config.read(key).as_secs(), 4);
    }

    struct NoFiles;

    impl Host for NoFiles {
        fn read(&mut self, _path: &[u8]) -> Result<Vec<u8>, String> {
            Err("no files here".into())
        }

        fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
            Ok(path.to_vec())
        }
    }

    fn load(text: &[u8]) -> Option<Config> {
        let mut config = Config::new();
        config.set_working_dir(b"/data");
        config.load(None, text, &mut NoFiles).ok()?;
        Some(config)
    }

    #[test]
    fn every_option_round_trips_through_rewrite() {
        let values: [&[u8]; 30] = [
            b"",
            b" ",
            b"1",
            b"0",
            b"-1",
            b"10%",
            b"yes",
            b"no",
            b"#",
            b"#secret",
            b"a #b",
            b"'",
            b"\"",
            b"it's",
            b"a\\",
            b"\\x41",
            b"a  b ",
            b"\"a b\" c",
            b"'a'",
            b"\n",
            b"a\r\nport 1",
            b"a\0b",
            b"\xff\xfe",
            b"127.0.0.1 7",
            b"it's 7",
            b"normal 1 2 3",
            b"50 99.9",
            b"900 1",
            b"100 200 300",
            b"KEA",
        ];
        let mut compared = 0;
        for spec in options::all() {
            for value in values {
                let mut line = quoted(spec.name.as_bytes(), value);
                line.push(b'\n');
                let Some(config) = load(&line) else {
                    continue;
                };
                // This option is kept in the file that has it, but never appended.
                let is_kept = spec.id == Id::CLUSTER_START_UNSHARDED;
                let text = config.rewrite(if is_kept { &line } else { b"" }, None);
                let shown = || format!("{}: {}", line.escape_ascii(), text.escape_ascii());
                let again = load(&text).unwrap_or_else(|| panic!("{}", shown()));
                assert_eq!(again.raw(spec.id), config.raw(spec.id), "{}", shown());
                compared += 1;
            }
        }
        assert!(compared > options::all().len());
    }

    #[test]
    fn user_lines_round_trip_through_rewrite() {
        let users: [&[u8]; 6] = [
            b"o'brien on #0123 ~it's*",
            b"\"quoted\" ~a\"b\" &back\\slash",
            b" on (~a resetchannels -@all +select|')",
            b"#hash off",
            "жук on ~жук\x01".as_bytes(),
            b"\xff\xfe on",
        ];
        let users = users.map(<[u8]>::to_vec);
        let text = Config::new().rewrite(b"", Some(&users));
        let lines = text.split(|byte| *byte == b'\n');
        let lines = lines.filter_map(|line| {
            split_args(line).filter(|args| args.first().is_some_and(|token| token == b"user"))
        });
        let read: Vec<Vec<u8>> = lines.map(|args| args[1..].join(&b' ')).collect();
        assert_eq!(read, users);
    }
}
