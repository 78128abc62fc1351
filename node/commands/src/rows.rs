//! Compile-time conversion of the entries of a command table to [`Command`] values.
//!
//! The built-in table and the tables of extensions share this code. The module is public because
//! macros expand to its items.

use crate::arguments::{ArgFlags, ArgKind, ArgSpec, Group};
use crate::attributes::Attributes;
use crate::command::Command;
use crate::const_str::{count_fields, str_eq, substring};
use crate::flags::{AclCategories, CommandFlags, KeyFlags};
use crate::key_spec::{FindKeys, KeySpec};
use crate::keys::KeyFinder;
use crate::syntax::{Arguments, SyntaxParser};

/// Defines the static `$rows` of type [`Rows`] for `$entries`, a static array of [`Entry`] values.
///
/// Each stage of the conversion is a static of its own, because its size depends on the stage
/// before it.
#[doc(hidden)]
#[macro_export]
macro_rules! compile_rows {
    ($visibility:vis static $rows:ident = $entries:ident) => {
        $visibility static $rows: $crate::rows::Rows = {
            use $crate::KeySpec;
            use $crate::rows::{AllArguments, Rows};

            const COUNT: usize = $entries.len();
            const LISTED: Rows = Rows::new(&$entries);
            static LOWERCASE: [u8; LISTED.lowercase_len()] = LISTED.lowercase_text();
            const NAMED: Rows = LISTED.with_lowercase(&LOWERCASE);
            const ARGUMENT_COUNT: usize = NAMED.parse_arguments::<4096, COUNT>(None).count();
            static ARGUMENTS: AllArguments<ARGUMENT_COUNT, COUNT> =
                NAMED.parse_arguments(Some(&ARGUMENTS));
            const PARSED: Rows = NAMED.with_arguments(&ARGUMENTS);
            static KEY_SPECS: [KeySpec; LISTED.derived_key_spec_count()] =
                PARSED.derived_key_specs();
            PARSED.with_key_specs(&KEY_SPECS)
        };
    };
}

/// The definition of one command or subcommand, as written in the command table in `table.rs`.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Entry {
    /// The command's name followed by its arguments, such as `GETRANGE key start end`.
    pub syntax: &'static str,
    /// A one-line description of the command. The text is the doc comment of the table entry, so it
    /// starts with the space that follows the comment marker.
    pub summary: &'static str,
    /// The functional group.
    pub group: Group,
    /// The version that added the command.
    pub since: &'static str,
    /// The time complexity.
    pub cost: &'static str,
    /// The names of the command's flags, such as `"write denyoom"`.
    pub flags: &'static str,
    /// The ACL categories that the command's flags do not imply. If empty, the category is derived
    /// from `group`, such as `@hash` for a hash command.
    pub acl: &'static str,
    /// The access flags of the command's key arguments, such as `"OW update, RO access"`. Each
    /// comma-separated group describes one key argument of `syntax`, in order.
    pub keys: &'static str,
    /// The human-readable note that `COMMAND` reports for the command's first key specification.
    pub note: &'static str,
    /// Explicit key specifications, for a command whose key positions cannot be derived from
    /// `syntax`.
    pub rules: &'static [KeySpec],
    /// See [`Command::key_finder`].
    pub finder: Option<KeyFinder>,
    /// The arity, or 0 to derive it from the syntax.
    pub arity: i8,
    /// The Redis versions that added arguments to the command. Each version is followed by its
    /// arguments, as in `2.6.12 EX PX; 6.0.0 KEEPTTL`.
    pub added: &'static str,
    /// The Redis versions that deprecated arguments of the command. Each version is followed by its
    /// arguments, as in `2.8.12 ip:port`.
    pub dropped: &'static str,
    /// See [`Command::tips`].
    pub tips: &'static [&'static str],
    /// See [`Command::history`].
    pub history: &'static [(&'static str, &'static str)],
    /// See [`Command::deprecated`].
    pub deprecated: Option<(&'static str, &'static str)>,
    /// See [`Command::internal`].
    pub internal: bool,
    pub(crate) attributes: Attributes,
}

/// An entry with the default of every field.
pub const BLANK: Entry = Entry {
    syntax: "",
    summary: "",
    group: Group::Generic,
    since: "",
    cost: "",
    flags: "",
    acl: "",
    keys: "",
    note: "",
    rules: &[],
    finder: None,
    arity: 0,
    added: "",
    dropped: "",
    tips: &[],
    history: &[],
    deprecated: None,
    internal: false,
    attributes: Attributes::empty(),
};

impl Entry {
    /// Returns whether both syntax strings start with the same word, such as `CONFIG`.
    const fn shares_first_word(&self, other: &Self) -> bool {
        let mut own = self.syntax.as_bytes();
        let mut other = other.syntax.as_bytes();
        loop {
            match (own, other) {
                ([] | [b' ', ..], [] | [b' ', ..]) => return true,
                ([left, own_rest @ ..], [right, other_rest @ ..]) if *left == *right => {
                    own = own_rest;
                    other = other_rest;
                }
                _ => return false,
            }
        }
    }

    const fn key_spec_count(&self) -> usize {
        match (self.rules.len(), self.keys.is_empty()) {
            (0, true) => 0,
            (0, false) => count_fields(self.keys, b','),
            (rules, _) => rules,
        }
    }

    /// Returns the command's ACL categories. If the table entry lists none, the default is the
    /// category of the command's group, such as `@hash`.
    ///
    /// A container command such as `CLIENT` gets no default, because only its subcommands can be
    /// executed.
    const fn categories(&self, is_container: bool) -> AclCategories {
        if !self.acl.is_empty() {
            return AclCategories::named(self.acl);
        }
        match self.group {
            _ if is_container => AclCategories::empty(),
            Group::Generic => AclCategories::KEYSPACE,
            Group::String => AclCategories::STRING,
            Group::Hash => AclCategories::HASH,
            Group::List => AclCategories::LIST,
            Group::Bitmap => AclCategories::BITMAP,
            Group::HyperLogLog => AclCategories::HYPERLOGLOG,
            Group::Set => AclCategories::SET,
            Group::Stream => AclCategories::STREAM,
            Group::SortedSet => AclCategories::SORTEDSET,
            Group::Geo => AclCategories::GEO,
            Group::Connection => AclCategories::CONNECTION,
            Group::Transactions => AclCategories::TRANSACTION,
            Group::Scripting => AclCategories::SCRIPTING,
            Group::Server | Group::Cluster | Group::PubSub | Group::Module => {
                AclCategories::empty()
            }
        }
    }
}

/// The parsed argument descriptions of `COUNT` commands. `ranges[i]` is the (start index, count)
/// of the top-level arguments of command `i` within `arguments`.
#[derive(Debug)]
pub struct AllArguments<const N: usize, const COUNT: usize> {
    arguments: Arguments<N>,
    ranges: [(usize, usize); COUNT],
}

impl<const N: usize, const COUNT: usize> AllArguments<N, COUNT> {
    /// Returns the number of argument descriptions, including nested ones.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.arguments.len()
    }
}

/// The entries of a command table, with the results of the conversion stages so far.
#[derive(Clone, Copy, Debug)]
pub struct Rows {
    entries: &'static [Entry],
    lowercase: &'static str,
    arguments: &'static [ArgSpec],
    ranges: &'static [(usize, usize)],
    key_specs: &'static [KeySpec],
}

impl Rows {
    /// Starts the conversion of `entries`.
    #[must_use]
    pub const fn new(entries: &'static [Entry]) -> Self {
        Self {
            entries,
            lowercase: "",
            arguments: &[],
            ranges: &[],
            key_specs: &[],
        }
    }

    /// Adds the result of [`Self::lowercase_text`].
    #[must_use]
    pub const fn with_lowercase(self, lowercase: &'static [u8]) -> Self {
        match core::str::from_utf8(lowercase) {
            Ok(lowercase) => Self { lowercase, ..self },
            Err(_) => self,
        }
    }

    /// Adds the result of [`Self::parse_arguments`].
    #[must_use]
    pub const fn with_arguments<const N: usize, const COUNT: usize>(
        self,
        all: &'static AllArguments<N, COUNT>,
    ) -> Self {
        Self {
            arguments: all.arguments.slice(0, N),
            ranges: &all.ranges,
            ..self
        }
    }

    /// Adds the result of [`Self::derived_key_specs`].
    #[must_use]
    pub const fn with_key_specs(self, key_specs: &'static [KeySpec]) -> Self {
        Self { key_specs, ..self }
    }

    /// Returns whether the command table entry at index `number` is a subcommand. Subcommands directly
    /// follow their container, so an entry is a subcommand if it starts with the same word as the
    /// previous entry.
    pub(crate) const fn is_subcommand(&self, number: usize) -> bool {
        number > 0 && self.entries[number].shares_first_word(&self.entries[number - 1])
    }

    /// Returns the number of arguments that form the command name: 2 for a subcommand, otherwise 1.
    const fn name_arg_count(&self, number: usize) -> usize {
        1 + self.is_subcommand(number) as usize
    }

    pub(crate) const fn subcommands(&self, container: usize) -> usize {
        let mut next = container + 1;
        while !self.is_subcommand(container)
            && next < self.entries.len()
            && self.is_subcommand(next)
        {
            next += 1;
        }
        next - container - 1
    }

    /// Returns the length of [`Self::lowercase_text`].
    #[must_use]
    pub const fn lowercase_len(&self) -> usize {
        let (mut len, mut number) = (0, 0);
        while number < self.entries.len() {
            len += self.entries[number].syntax.len();
            number += 1;
        }
        len
    }

    /// Returns the backing storage for the lowercase names of commands and keywords. Const code
    /// cannot allocate, so each name is a slice of this text.
    ///
    /// The text is the concatenation of all syntax strings, in lowercase. The space before a
    /// subcommand is replaced by `|`, as in `config|get`.
    #[must_use]
    pub const fn lowercase_text<const N: usize>(&self) -> [u8; N] {
        let mut text = [0; N];
        let (mut number, mut at) = (0, 0);
        while number < self.entries.len() {
            let mut syntax = self.entries[number].syntax.as_bytes();
            let mut is_in_container_name = self.is_subcommand(number);
            while let [byte, rest @ ..] = syntax {
                text[at] = match *byte {
                    b'A'..=b'Z' => *byte - b'A' + b'a',
                    b' ' if is_in_container_name => {
                        is_in_container_name = false;
                        b'|'
                    }
                    other => other,
                };
                at += 1;
                syntax = rest;
            }
            number += 1;
        }
        text
    }

    /// Parses the syntax strings. `destination` is the static that will hold the result, or `None`
    /// in a first pass that only counts the arguments.
    #[must_use]
    pub const fn parse_arguments<const N: usize, const COUNT: usize>(
        &self,
        destination: Option<&'static AllArguments<N, COUNT>>,
    ) -> AllArguments<N, COUNT> {
        let (mut arguments, mut ranges) = (Arguments::new(), [(0, 0); COUNT]);
        let (mut number, mut at) = (0, 0);
        while number < self.entries.len() {
            let entry = &self.entries[number];
            let end = entry.syntax.len();
            let mut parser = SyntaxParser {
                into: &mut arguments,
                destination: match destination {
                    Some(destination) => Some(&destination.arguments),
                    None => None,
                },
                entry,
                text: entry.syntax.as_bytes(),
                lowercase: substring(self.lowercase, at, at + end),
                key_spec_count: entry.key_spec_count(),
                next_key_spec: 0,
            };
            ranges[number] = parser.list(self.name(number, at).len(), end);
            number += 1;
            at += end;
        }
        AllArguments { arguments, ranges }
    }

    /// Returns the lowercase name of the command at index `number`, such as `config|get`. `at` is the
    /// offset of the command's syntax string in the lowercase text.
    const fn name(&self, number: usize, at: usize) -> &'static str {
        let text = self.lowercase.as_bytes();
        let syntax_end = at + self.entries[number].syntax.len();
        let mut end = at;
        while end < syntax_end && text[end] != b' ' {
            end += 1;
        }
        substring(self.lowercase, at, end)
    }

    /// Returns the key specifications of all commands that have no explicit ones, derived from their
    /// syntax strings, in the order of the entries.
    #[must_use]
    pub const fn derived_key_specs<const N: usize>(&self) -> [KeySpec; N] {
        let mut rules = [KeySpec::one(0, KeyFlags::empty()); N];
        let (mut number, mut next) = (0, 0);
        while number < self.entries.len() {
            let entry = &self.entries[number];
            if entry.rules.is_empty() && !entry.keys.is_empty() {
                next = self.derive_key_specs(number, &mut rules, next);
            }
            number += 1;
        }
        rules
    }

    /// Returns the length of [`Self::derived_key_specs`].
    #[must_use]
    pub const fn derived_key_spec_count(&self) -> usize {
        let (mut count, mut number) = (0, 0);
        while number < self.entries.len() {
            if self.entries[number].rules.is_empty() {
                count += self.entries[number].key_spec_count();
            }
            number += 1;
        }
        count
    }

    /// Derives the key specifications of the command at index `number` from its syntax, and writes them
    /// to `rules[first..]`. Returns the index after the last one written.
    const fn derive_key_specs(&self, number: usize, rules: &mut [KeySpec], first: usize) -> usize {
        let (entry, arguments) = (&self.entries[number], self.arguments_of(number));
        let (mut next, mut position, mut at) = (first, self.name_arg_count(number), 0);
        let mut flags = entry.keys;
        while at < arguments.len() {
            let arg = &arguments[at];
            let is_pair =
                matches!(arg.kind, ArgKind::Block) && matches!(arg.arguments[0].kind, ArgKind::Key);
            if matches!(arg.kind, ArgKind::Key) || is_pair {
                assert!(
                    !flags.is_empty(),
                    "the syntax has more keys than the field `keys` has flags for"
                );
                let comma = count_fields(flags, b',') > 1;
                let mut end = 0;
                while end < flags.len() && flags.as_bytes()[end] != b',' {
                    end += 1;
                }
                let key_flags = KeyFlags::named(substring(flags, 0, end));
                flags = substring(flags, end + comma as usize, flags.len());
                let step = if is_pair { arg.arguments.len() } else { 1 } as u16;
                let last = -1 - min_len(arguments, at + 1) as i16;
                let position = position as u16;
                rules[next] = if at > 0 && str_eq(arguments[at - 1].name, "numkeys") {
                    let find = FindKeys::KeyNum {
                        number_at: 0,
                        first: 1,
                        step,
                    };
                    KeySpec {
                        find,
                        ..KeySpec::one(position - 1, key_flags)
                    }
                } else if arg.flags.contains(ArgFlags::MULTIPLE) {
                    KeySpec::range(position, last, step, key_flags)
                } else {
                    KeySpec::one(position, key_flags)
                };
                next += 1;
            }
            if !is_fixed(arg) {
                break;
            }
            position += min_len_of(arg);
            at += 1;
        }
        assert!(next - first == entry.key_spec_count(), "{}", entry.syntax);
        if !entry.note.is_empty() {
            rules[first] = rules[first].with_notes(entry.note);
        }
        next
    }

    const fn arguments_of(&self, number: usize) -> &'static [ArgSpec] {
        let (first, count) = self.ranges[number];
        self.arguments.split_at(first).1.split_at(count).0
    }

    const fn arity(&self, number: usize) -> i8 {
        if self.entries[number].arity != 0 {
            return self.entries[number].arity;
        }
        if self.subcommands(number) > 0 {
            return -2;
        }
        let arguments = self.arguments_of(number);
        let (mut fixed, mut at) = (true, 0);
        while at < arguments.len() {
            fixed &= is_fixed(&arguments[at]);
            at += 1;
        }
        let count = (self.name_arg_count(number) + min_len(arguments, 0)) as i8;
        if fixed { count } else { -count }
    }

    /// Builds a [`Command`] for every entry.
    ///
    /// `destination` is the static that will hold the result. A container command such as `CONFIG`
    /// refers to its subcommands as a slice of that static.
    #[must_use]
    pub const fn commands<H: Copy, const N: usize>(
        &self,
        handlers: [H; N],
        destination: &'static [Command<H>; N],
    ) -> [Command<H>; N] {
        let mut commands = [Command::new("", 0, Group::Generic, "", handlers[0]); N];
        let (mut number, mut at, mut next_rule) = (0, 0, 0);
        while number < self.entries.len() {
            let entry = &self.entries[number];
            let mut key_specs = entry.rules;
            if key_specs.is_empty() {
                let rules: &'static [KeySpec] = self.key_specs;
                key_specs = rules
                    .split_at(next_rule)
                    .1
                    .split_at(entry.key_spec_count())
                    .0;
                next_rule += key_specs.len();
            }
            let subcommand_count = self.subcommands(number);
            let all: &'static [Command<H>] = destination;
            commands[number] = Command {
                name: self.name(number, at),
                arity: self.arity(number),
                flags: CommandFlags::named(entry.flags),
                acl: entry.categories(subcommand_count > 0 && entry.flags.is_empty()),
                key_specs,
                key_finder: entry.finder,
                since: entry.since,
                group: entry.group,
                complexity: entry.cost,
                summary: substring(entry.summary, 1, entry.summary.len()),
                tips: entry.tips,
                history: entry.history,
                deprecated: entry.deprecated,
                internal: entry.internal,
                arguments: self.arguments_of(number),
                subcommands: all.split_at(number + 1).1.split_at(subcommand_count).0,
                handler: handlers[number],
            };
            number += 1;
            at += entry.syntax.len();
        }
        commands
    }
}

/// Returns the minimum number of arguments that a request needs to satisfy the argument
/// descriptions `arguments[from..]`.
const fn min_len(arguments: &[ArgSpec], mut from: usize) -> usize {
    let mut count = 0;
    while from < arguments.len() {
        count += min_len_of(&arguments[from]);
        from += 1;
    }
    count
}

const fn min_len_of(arg: &ArgSpec) -> usize {
    if arg.flags.contains(ArgFlags::OPTIONAL) {
        return 0;
    }
    let inner = match arg.kind {
        ArgKind::PureToken => 0,
        ArgKind::Block => min_len(arg.arguments, 0),
        ArgKind::OneOf => {
            let (mut fewest, mut at) = (usize::MAX, 0);
            while at < arg.arguments.len() {
                let count = min_len_of(&arg.arguments[at]);
                fewest = if count < fewest { count } else { fewest };
                at += 1;
            }
            fewest
        }
        _ => 1,
    };
    inner + arg.token.is_some() as usize
}

/// Returns whether `arg` always matches the same number of request arguments.
const fn is_fixed(arg: &ArgSpec) -> bool {
    let (mut fixed, mut at) = (arg.flags.is_empty(), 0);
    while at < arg.arguments.len() {
        let same_len = min_len_of(&arg.arguments[at]) == min_len_of(&arg.arguments[0]);
        fixed &= is_fixed(&arg.arguments[at]) && (same_len || matches!(arg.kind, ArgKind::Block));
        at += 1;
    }
    fixed
}
