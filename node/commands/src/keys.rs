//! Key extraction. Never allocates, because a cluster node runs it to route every request.

use shoal_resp::Args;

use crate::command::Command;
use crate::flags::KeyFlags;
use crate::key_spec::{BeginSearch, FindKeys, KeySpec};

/// A key found in a request.
#[derive(Clone, Copy, Debug)]
pub struct KeyPosition<'a> {
    /// The index of the argument. The command name is argument 0.
    pub index: usize,
    /// The name of the key.
    pub key: &'a [u8],
    /// The key specification that located the key.
    pub rule: &'static KeySpec,
}

/// A function that returns the first and last index of a command's consecutive keys, if any.
pub type KeyFinder = fn(Args<'_>) -> Option<(usize, usize)>;

/// An iterator over the keys of a request, in the order of the key specifications.
#[derive(Clone, Debug)]
pub struct Keys<'a> {
    args: Args<'a>,
    /// The argument positions of the remaining keys of the current key specification.
    span: Span,
    /// The current key specification, followed by those that have not been evaluated yet.
    rules: &'static [KeySpec],
}

/// A range of argument positions that hold keys: `next`, `next + step`, … up to and including
/// `last`.
#[derive(Clone, Copy, Debug)]
struct Span {
    next: usize,
    last: usize,
    step: usize,
}

impl Span {
    const EMPTY: Self = Self {
        next: 1,
        last: 0,
        step: 1,
    };
}

impl<H> Command<H> {
    /// Returns the keys of a request.
    ///
    /// The iterator is empty if the request is malformed, meaning that a required key specification
    /// does not match its arguments. This method returns no error, because executing the command
    /// reports the syntax error.
    #[inline]
    #[must_use]
    pub fn keys<'a>(&self, args: Args<'a>) -> Keys<'a> {
        let rules = self.key_specs;
        if let Some(find) = self.key_finder {
            let rules = rules.get(..1).unwrap_or_default();
            let span = find(args).map_or(Span::EMPTY, |(next, last)| Span {
                next,
                last,
                step: 1,
            });
            return Keys { args, span, rules };
        }
        let first = rules.first().and_then(|rule| locate(rule, args));
        let other_specs_match = || {
            rules
                .iter()
                .skip(1)
                .all(|rule| rule.is_optional() || locate(rule, args).is_some())
        };
        match first {
            Some(span) if other_specs_match() => Keys { args, span, rules },
            _ => Keys {
                args,
                span: Span::EMPTY,
                rules: &[],
            },
        }
    }

    /// Returns the access flags of a key in a request. For a key specification with
    /// `VARIABLE_FLAGS`, the flags depend on the other arguments: `SET` reads its key only with an
    /// option such as `GET`.
    #[must_use]
    pub fn flags_of(&self, found: &KeyPosition<'_>, args: Args<'_>) -> KeyFlags {
        let flags = found.rule.flags;
        if !flags.contains(KeyFlags::VARIABLE_FLAGS) {
            return flags;
        }
        match self.name {
            // Without `GET` or a comparison such as `IFEQ`, SET overwrites the key without reading
            // it.
            "set" if !args.iter().skip(3).any(reveals_old_value) => {
                KeyFlags::OW.union(KeyFlags::UPDATE)
            }
            "bitfield" if only_reads(args) => KeyFlags::RO.union(KeyFlags::ACCESS),
            _ => flags.difference(KeyFlags::VARIABLE_FLAGS),
        }
    }
}

impl<'a> Iterator for Keys<'a> {
    type Item = KeyPosition<'a>;

    #[inline]
    fn next(&mut self) -> Option<KeyPosition<'a>> {
        loop {
            let (rule, later) = self.rules.split_first()?;
            let index = self.span.next;
            if index <= self.span.last {
                self.span.next = index + self.span.step;
                let key = self.args.get(index)?;
                return Some(KeyPosition { index, key, rule });
            }
            self.rules = later;
            // Advance to the next key specification. It may find no keys, because a request can
            // omit an optional key such as a `STORE` destination.
            self.span = locate(later.first()?, self.args).unwrap_or(Span::EMPTY);
        }
    }
}

/// Returns whether an option of `SET` reveals information about the old value.
fn reveals_old_value(option: &[u8]) -> bool {
    let options: [&[u8]; 5] = [b"get", b"ifeq", b"ifne", b"ifdeq", b"ifdne"];
    options
        .iter()
        .any(|known| option.eq_ignore_ascii_case(known))
}

/// Returns whether a `BITFIELD` request only reads. Malformed requests count as writes.
fn only_reads(args: Args<'_>) -> bool {
    let mut at = 2;
    while let Some(word) = args.get(at) {
        let left = args.len() - at - 1;
        at += match word {
            _ if word.eq_ignore_ascii_case(b"get") && left >= 2 => 3,
            _ if word.eq_ignore_ascii_case(b"overflow") && left >= 1 => 2,
            _ => return false,
        };
    }
    true
}

/// Returns the key positions for a specification, or `None` if it does not match the arguments.
#[inline]
fn locate(rule: &KeySpec, args: Args<'_>) -> Option<Span> {
    let begin = match rule.begin {
        BeginSearch::Index(at) => usize::from(at),
        BeginSearch::Keyword { word, start_from } if rule.is_optional() => {
            let from = usize::try_from(start_from).ok()?;
            after_option(word, from, GEORADIUS_OPTIONS, args)?
        }
        BeginSearch::Keyword { word, start_from } => after_keyword(word, start_from, args)?,
        BeginSearch::Option { word, others } => match after_option(word, 2, others, args) {
            Some(at) => at,
            None => return Some(Span::EMPTY),
        },
        // Report no keys, because they cannot be determined from the request. For example, the keys
        // that a `SORT` pattern refers to depend on stored data.
        BeginSearch::Unknown => return Some(Span::EMPTY),
    };
    let span = match rule.find {
        // An open-ended range may be empty, as in PFMERGE with only a destination.
        FindKeys::Range { last: -1, .. } if begin == args.len() => return Some(Span::EMPTY),
        FindKeys::Range { last, step, limit } => range(begin, last, step, limit, args.len())?,
        FindKeys::KeyNum {
            number_at,
            first,
            step,
        } => {
            let number = args.get(begin + usize::from(number_at))?;
            let number = plain_number(number)?;
            let step = usize::from(step);
            let next = begin + usize::from(first);
            // A count of zero is valid, as for a script without keys.
            let Some(others) = number.checked_sub(1) else {
                return Some(Span::EMPTY);
            };
            let last = others.checked_mul(step)?.checked_add(next)?;
            Span { next, last, step }
        }
        FindKeys::Unknown => return None,
    };
    (span.next <= span.last && span.last < args.len() && span.step > 0).then_some(span)
}

/// Parses a number that consists only of digits. `str::parse` alone would accept a plus sign.
fn plain_number(text: &[u8]) -> Option<usize> {
    let plain = text.iter().all(u8::is_ascii_digit);
    core::str::from_utf8(text)
        .ok()
        .filter(|_| plain)?
        .parse()
        .ok()
}

fn range(begin: usize, last: i16, step: u16, limit: u16, count: usize) -> Option<Span> {
    let step = usize::from(step);
    let last = match (usize::try_from(last), limit) {
        (Ok(last), _) => begin + last,
        (Err(_), 0 | 1) => count.checked_sub(usize::from(last.unsigned_abs()))?,
        (Err(_), parts) => {
            let part = count.checked_sub(begin)? / usize::from(parts);
            (begin + part).checked_sub(1)?
        }
    };
    Some(Span {
        next: begin,
        last,
        step,
    })
}

fn after_keyword(word: &str, start_from: i16, args: Args<'_>) -> Option<usize> {
    let is_word = |&at: &usize| {
        args.get(at)
            .is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    let distance = usize::from(start_from.unsigned_abs());
    let found = if start_from >= 0 {
        (distance..args.len()).find(is_word)
    } else {
        (1..=args.len().checked_sub(distance)?).rev().find(is_word)
    };
    found.map(|at| at + 1)
}

/// Options of GEORADIUS and GEORADIUSBYMEMBER that take arguments.
const GEORADIUS_OPTIONS: &[(&str, u16)] = &[("COUNT", 1), ("STORE", 1), ("STOREDIST", 1)];

/// Returns the position of the argument after the last occurrence of the option `word`, searching
/// from position `from`.
///
/// `others` lists the command's other options with the number of values that each takes. These
/// values are skipped, because a value may be spelled like `word`.
fn after_option(word: &str, from: usize, others: &[(&str, u16)], args: Args<'_>) -> Option<usize> {
    let is = |arg: &[u8], word: &str| arg.eq_ignore_ascii_case(word.as_bytes());
    let (mut at, mut found) = (from, None);
    while let Some(arg) = args.get(at) {
        let taken = if is(arg, word) {
            found = Some(at + 1).filter(|&key| key < args.len()).or(found);
            1
        } else {
            let other = others.iter().find(|(other, _)| is(arg, other));
            other.map_or(0, |&(_, taken)| usize::from(taken))
        };
        at += 1 + taken;
    }
    found
}

/// Returns the first and last key position of an `XREAD` or `XREADGROUP` request. The options must
/// be parsed to find the `STREAMS` keyword, because a group or consumer can also be named
/// `streams`.
pub(crate) fn keys_of_read(args: Args<'_>) -> Option<(usize, usize)> {
    let mut at = 1;
    while let Some(option) = args.get(at) {
        at += match option {
            _ if option.eq_ignore_ascii_case(b"STREAMS") => {
                let keys = (args.len() - at - 1) / 2;
                return (keys > 0).then_some((at + 1, at + keys));
            }
            _ if option.eq_ignore_ascii_case(b"GROUP") => 3,
            _ if option.eq_ignore_ascii_case(b"COUNT") => 2,
            _ if option.eq_ignore_ascii_case(b"BLOCK") => 2,
            _ if option.eq_ignore_ascii_case(b"CLAIM") => 2,
            _ => 1,
        };
    }
    None
}

/// Locates the keys of `MIGRATE`: argument 3 or, if that is empty, the arguments after `KEYS`.
pub(crate) fn keys_of_migrate(args: Args<'_>) -> Option<(usize, usize)> {
    let mut at = 6;
    while let Some(option) = args.get(at) {
        if option.eq_ignore_ascii_case(b"KEYS") {
            let has_key_argument = args.get(3).is_some_and(|key| !key.is_empty());
            return (!has_key_argument).then(|| (at + 1, args.len() - 1));
        }
        at += match option {
            _ if option.eq_ignore_ascii_case(b"AUTH") => 2,
            _ if option.eq_ignore_ascii_case(b"AUTH2") => 3,
            _ => 1,
        };
    }
    (args.len() > 3).then_some((3, 3))
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;
    use crate::arguments::Group;
    use crate::entries::TABLE;

    /// Returns the key positions that the key specifications `rules` find in a space-separated
    /// request.
    fn positions(rules: &'static [KeySpec], line: &str) -> Vec<usize> {
        let spec = Command::new("x", -1, Group::Generic, "1.0.0", ()).keys_at(rules);
        let request: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        spec.keys(Args::from_slices(&request))
            .map(|found| found.index)
            .collect()
    }

    const fn spec(begin: BeginSearch, find: FindKeys) -> KeySpec {
        KeySpec {
            notes: None,
            flags: KeyFlags::RO,
            begin,
            find,
        }
    }

    const ALL: FindKeys = FindKeys::Range {
        last: -1,
        step: 1,
        limit: 0,
    };

    #[test]
    fn key_spec_with_numkeys_reads_key_count_from_request() {
        const RULES: &[KeySpec] = &[spec(
            BeginSearch::Index(2),
            FindKeys::KeyNum {
                number_at: 0,
                first: 1,
                step: 1,
            },
        )];
        assert_eq!(positions(RULES, "eval x 2 a b c"), [3, 4]);
        assert_eq!(positions(RULES, "eval x 0 a"), []);
        for wrong in [
            "eval x 4 a b c",
            "eval x -1 a",
            "eval x +1 a",
            "eval x 18446744073709551615 a",
            "eval x",
            "eval x y",
        ] {
            assert_eq!(positions(RULES, wrong), [], "{wrong}");
        }
    }

    #[test]
    fn keys_are_found_after_a_keyword_such_as_streams_in_xread() {
        const HALF: FindKeys = FindKeys::Range {
            last: -1,
            step: 1,
            limit: 2,
        };
        const STREAMS: &[KeySpec] = &[spec(
            BeginSearch::Keyword {
                word: "STREAMS",
                start_from: 1,
            },
            HALF,
        )];
        assert_eq!(positions(STREAMS, "xread count 2 streams a b 0 0"), [4, 5]);
        assert_eq!(positions(STREAMS, "xread streams a"), []);
        assert_eq!(positions(STREAMS, "xread streams"), []);
        assert_eq!(positions(STREAMS, "xread count 2"), []);
        const FROM_THE_END: &[KeySpec] = &[spec(
            BeginSearch::Keyword {
                word: "KEYS",
                start_from: -2,
            },
            ALL,
        )];
        assert_eq!(
            positions(FROM_THE_END, "migrate h 1 keys 0 9 KEYS a b"),
            [7, 8]
        );
        assert_eq!(positions(FROM_THE_END, "migrate keys"), []);
    }

    #[test]
    fn negative_last_key_index_in_a_key_spec_counts_from_the_end_of_the_request() {
        const ALL_BUT_LAST: &[KeySpec] = &[KeySpec::range(1, -2, 1, KeyFlags::RO)];
        assert_eq!(positions(ALL_BUT_LAST, "blpop a b 0"), [1, 2]);
        assert_eq!(positions(ALL_BUT_LAST, "blpop a"), []);
        const PAIRS: &[KeySpec] = &[KeySpec::range(1, -1, 2, KeyFlags::OW)];
        assert_eq!(positions(PAIRS, "mset a 1 b 2"), [1, 3]);
        assert_eq!(positions(PAIRS, "mset a 1 b"), [1, 3]);
        assert_eq!(positions(PAIRS, "mset"), []);
    }

    #[test]
    fn key_extraction_tolerates_a_missing_optional_key_but_not_a_missing_required_key() {
        const TWO: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO), KeySpec::one(2, KeyFlags::OW)];
        assert_eq!(positions(TWO, "copy a b"), [1, 2]);
        assert_eq!(positions(TWO, "copy a"), []);
        const STORED: &[KeySpec] = &[
            KeySpec::one(1, KeyFlags::RO),
            KeySpec::after_keyword("STORE", 2, KeyFlags::OW),
            KeySpec::after_keyword("STOREDIST", 2, KeyFlags::OW),
        ];
        assert_eq!(positions(STORED, "georadius a"), [1]);
        assert_eq!(positions(STORED, "georadius a store b"), [1, 3]);
        assert_eq!(positions(STORED, "georadius a asc storedist b"), [1, 4]);
        assert_eq!(positions(STORED, "georadius a store"), [1]);
        const UNKNOWN: &[KeySpec] = &[spec(BeginSearch::Unknown, FindKeys::Unknown)];
        assert_eq!(positions(UNKNOWN, "x a"), []);
        assert_eq!(positions(&[], "ping a"), []);
    }

    #[test]
    fn sort_with_several_store_options_uses_the_last_one_as_destination_key() {
        const RULES: &[KeySpec] = &[
            KeySpec::one(1, KeyFlags::RO),
            spec(BeginSearch::Unknown, FindKeys::Unknown),
            spec(
                BeginSearch::Option {
                    word: "STORE",
                    others: &[("LIMIT", 2), ("GET", 1)],
                },
                FindKeys::Range {
                    last: 0,
                    step: 1,
                    limit: 0,
                },
            ),
        ];
        assert_eq!(positions(RULES, "sort a"), [1]);
        assert_eq!(positions(RULES, "sort a store b desc"), [1, 3]);
        assert_eq!(positions(RULES, "sort a store b get store desc"), [1, 3]);
        assert_eq!(
            positions(RULES, "sort a limit 0 store STORE b store"),
            [1, 6]
        );
        assert_eq!(positions(RULES, "sort a store b store c"), [1, 5]);
        assert_eq!(positions(RULES, "sort a store store desc"), [1, 3]);
    }

    #[test]
    fn migrate_keys_come_from_key_argument_or_keys_option() {
        let migrate = TABLE.lookup(b"migrate").unwrap();
        for (line, expected) in [
            ("migrate h 1 k 0 9", &[3][..]),
            ("migrate h 1 k 0 9 copy replace auth keys", &[3]),
            ("migrate h 1  0 9 keys a b", &[7, 8]),
            ("migrate h 1  0 9 auth2 keys keys COPY KEYS a b", &[11, 12]),
            ("migrate h 1 k 0 9 keys a b", &[]),
            ("migrate h 1  0 9 keys", &[]),
            ("migrate h 1  0 9", &[3]),
            ("migrate h", &[]),
        ] {
            let request: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let found = migrate.keys(Args::from_slices(&request));
            let found: Vec<usize> = found.map(|found| found.index).collect();
            assert_eq!(found, expected, "{line}");
        }
    }

    /// For example, a key or consumer group can be named `store` or `streams`.
    #[test]
    fn argument_that_is_spelled_like_a_keyword_does_not_confuse_key_extraction() {
        for (line, expected) in [
            ("pfmerge a", &[1][..]),
            ("pfmerge a b c", &[1, 2, 3]),
            ("sort a store store desc", &[1, 3]),
            ("georadius a 0 0 1 m count 1 store storedist asc", &[1, 9]),
            ("georadiusbymember store b 1 m storedist store", &[1, 6]),
            ("xreadgroup count 1 group streams x streams k >", &[7]),
            ("xreadgroup group g c claim streams streams k >", &[7]),
            ("xreadgroup group g streams streams k l > >", &[5, 6]),
            ("xread block 0 streams streams $", &[4]),
        ] {
            let request: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let spec = TABLE.lookup(request[0]).unwrap();
            let found = spec.keys(Args::from_slices(&request));
            let found: Vec<usize> = found.map(|found| found.index).collect();
            assert_eq!(found, expected, "{line}");
        }
    }

    #[test]
    fn key_of_set_command_is_its_first_argument_and_is_flagged_as_overwritten() {
        let request: [&[u8]; 3] = [b"SET", b"k\0", b"v"];
        let (args, set) = (Args::from_slices(&request), TABLE.lookup(b"set").unwrap());
        let found: Vec<_> = set.keys(args).collect();
        assert_eq!(
            (found.len(), found[0].index, found[0].key),
            (1, 1, &b"k\0"[..])
        );
        assert_eq!(
            set.flags_of(&found[0], args),
            KeyFlags::OW.union(KeyFlags::UPDATE)
        );
    }
}
