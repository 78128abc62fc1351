//! Compile-time conversion of the command table in `table.rs` to [`Command`] values.
//!
//! The table has one entry per command or subcommand. The index of an entry is its *command
//! number*. A *container* is a command that has subcommands, such as `CONFIG`.

use crate::arguments::{ArgFlags, ArgKind, ArgSpec, Group};
use crate::attributes::Attributes;
use crate::command::Command;
use crate::const_str::{count_fields, str_eq, substring};
use crate::flags::{AclCategories, CommandFlags, KeyFlags};
use crate::key_spec::{BeginSearch, FindKeys, KeySpec};
use crate::keys::{KeyFinder, keys_of_migrate, keys_of_read};
use crate::resolve::Table;
use crate::syntax::{Arguments, SyntaxParser};

/// The metadata of all commands, without handlers.
pub static TABLE: Table = Table::new([(); COMMAND_COUNT], &TABLE);

/// The total number of commands and subcommands in the command table.
pub const COMMAND_COUNT: usize = ENTRIES.len();

/// The definition of one command or subcommand, as written in the command table in `table.rs`.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    /// The command's name followed by its arguments, such as `GETRANGE key start end`.
    pub(crate) syntax: &'static str,
    /// A one-line description of the command. The text is the doc comment of the table entry, so it
    /// starts with the space that follows the comment marker.
    summary: &'static str,
    group: Group,
    since: &'static str,
    /// The time complexity.
    cost: &'static str,
    flags: &'static str,
    /// The ACL categories that the command's flags do not imply. If empty, the category is derived
    /// from `group`, such as `@hash` for a hash command.
    acl: &'static str,
    /// The access flags of the command's key arguments, such as `"OW update, RO access"`. Each
    /// comma-separated group describes one key argument of `syntax`, in order.
    keys: &'static str,
    /// The human-readable note that `COMMAND` reports for the command's first key specification.
    note: &'static str,
    /// Explicit key specifications, for a command whose key positions cannot be derived from
    /// `syntax`.
    rules: &'static [KeySpec],
    finder: Option<KeyFinder>,
    /// The arity, or 0 to derive it from the syntax.
    arity: i8,
    /// The Redis versions that added arguments to the command. Each version is followed by its
    /// arguments, as in `2.6.12 EX PX; 6.0.0 KEEPTTL`.
    pub(crate) added: &'static str,
    /// The Redis versions that deprecated arguments of the command. Each version is followed by its
    /// arguments, as in `2.8.12 ip:port`.
    pub(crate) dropped: &'static str,
    tips: &'static [&'static str],
    history: &'static [(&'static str, &'static str)],
    deprecated: Option<(&'static str, &'static str)>,
    internal: bool,
    attributes: Attributes,
}

const BLANK: Entry = Entry {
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

macro_rules! entries {
    ($(
        #[doc = $summary:literal] $kind:ident $name:ident $syntax:literal
        $(=> $module:ident::$handler:ident $(($argument:expr))?)?
        { $($field:ident: $value:expr,)* } $(with $($attribute:ident)|+)?
    )*) => {
        static ENTRIES: [Entry; [$($syntax),*].len()] = {
            use Group::*;
            [$(Entry {
                syntax: $syntax,
                summary: $summary,
                $($field: $value,)*
                $(attributes: Attributes::empty()$(.union(Attributes::$attribute))+,)?
                ..BLANK
            }),*]
        };
    };
}

crate::full_table!(entries);

/// The attributes of each command, indexed like the command table. A container command such as
/// `CLUSTER` has no attributes itself: each of its subcommands inherits the ones declared on it.
pub(crate) static ATTRIBUTES: [Attributes; COMMAND_COUNT] = {
    let mut all = [Attributes::empty(); COMMAND_COUNT];
    let (mut number, mut inherited) = (0, Attributes::empty());
    while number < COMMAND_COUNT {
        let own = ENTRIES[number].attributes;
        if is_subcommand(number) {
            all[number] = own.union(inherited);
        } else if subcommands(number) > 0 {
            inherited = own;
        } else {
            all[number] = own;
        }
        number += 1;
    }
    all
};

const READ: KeyFlags = KeyFlags::named("RO access");
const OVERWRITTEN: KeyFlags = KeyFlags::named("OW update");
const MOVED: KeyFlags = KeyFlags::named("RW access delete");

/// The key specification for the `BY` and `GET` patterns of `SORT`.
const SORT_PATTERN_KEYS: KeySpec = KeySpec {
    notes: Some(
        "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive from the content of \
         the key we sort",
    ),
    flags: READ,
    begin: BeginSearch::Unknown,
    find: FindKeys::Unknown,
};
const SORT_STORE_KEY: KeySpec = KeySpec {
    notes: Some(
        "For the optional STORE keyword. It is marked 'unknown' because the keyword can appear anywhere in the \
         argument array",
    ),
    begin: BeginSearch::Option {
        word: "STORE",
        others: &[("LIMIT", 2), ("GET", 1), ("BY", 1)],
    },
    ..KeySpec::one(0, OVERWRITTEN)
};

/// Returns the key specification of `XREAD` and `XREADGROUP`. The keys are the first half of the
/// arguments after `STREAMS`; the second half holds the IDs.
const fn streams_after(start_from: i16) -> KeySpec {
    KeySpec {
        find: FindKeys::Range {
            last: -1,
            step: 1,
            limit: 2,
        },
        ..KeySpec::after_keyword("STREAMS", start_from, READ)
    }
}

const MIGRATE_KEYS: &[KeySpec] = &[
    KeySpec::one(3, MOVED),
    KeySpec {
        find: FindKeys::Range {
            last: -1,
            step: 1,
            limit: 0,
        },
        ..KeySpec::after_keyword("KEYS", -2, MOVED.union(KeyFlags::INCOMPLETE))
    },
];

impl Entry {
    /// Returns the first word of the syntax: `GET` for `GET key`, and `CONFIG` for `CONFIG SET`.
    const fn first_word(&self) -> &'static str {
        let mut end = 0;
        while end < self.syntax.len() && self.syntax.as_bytes()[end] != b' ' {
            end += 1;
        }
        substring(self.syntax, 0, end)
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
            Group::Server | Group::Cluster | Group::PubSub => AclCategories::empty(),
        }
    }
}

/// Returns whether the command table entry at index `number` is a subcommand. Subcommands directly
/// follow their container, so an entry is a subcommand if it starts with the same word as the
/// previous entry.
const fn is_subcommand(number: usize) -> bool {
    number > 0
        && str_eq(
            ENTRIES[number].first_word(),
            ENTRIES[number - 1].first_word(),
        )
}

/// Returns the number of arguments that form the command name: 2 for a subcommand, otherwise 1.
const fn name_arg_count(number: usize) -> usize {
    1 + is_subcommand(number) as usize
}

const fn subcommands(container: usize) -> usize {
    let mut next = container + 1;
    while !is_subcommand(container) && next < COMMAND_COUNT && is_subcommand(next) {
        next += 1;
    }
    next - container - 1
}

/// The backing storage for the lowercase names of commands and keywords. Const code cannot
/// allocate, so each name is a slice of this text.
///
/// The text is the concatenation of all syntax strings in the command table, in lowercase. The
/// space before a subcommand is replaced by `|`, as in `config|get`.
static LOWERCASE: [u8; lowercase_len()] = {
    let mut text = [0; lowercase_len()];
    let (mut number, mut at) = (0, 0);
    while number < COMMAND_COUNT {
        let (syntax, start) = (ENTRIES[number].syntax.as_bytes(), at);
        while at - start < syntax.len() {
            text[at] = syntax[at - start].to_ascii_lowercase();
            at += 1;
        }
        if is_subcommand(number) {
            text[start + ENTRIES[number].first_word().len()] = b'|';
        }
        number += 1;
    }
    text
};

const fn lowercase_len() -> usize {
    let (mut len, mut number) = (0, 0);
    while number < COMMAND_COUNT {
        len += ENTRIES[number].syntax.len();
        number += 1;
    }
    len
}

/// The parsed argument descriptions of all commands. `ranges[i]` is the (start index, count) of the
/// top-level arguments of command `i` within `arguments`.
struct AllArguments<const N: usize> {
    arguments: Arguments<N>,
    ranges: [(usize, usize); COMMAND_COUNT],
}

static ARGUMENTS: AllArguments<ARGUMENT_COUNT> = parse_arguments(Some(&ARGUMENTS));
const ARGUMENT_COUNT: usize = parse_arguments::<4096>(None).arguments.len();

const fn parse_arguments<const N: usize>(
    destination: Option<&'static AllArguments<N>>,
) -> AllArguments<N> {
    let (mut arguments, mut ranges) = (Arguments::new(), [(0, 0); COMMAND_COUNT]);
    let (mut number, mut at) = (0, 0);
    while number < COMMAND_COUNT {
        let entry = &ENTRIES[number];
        let end = entry.syntax.len();
        let mut parser = SyntaxParser {
            into: &mut arguments,
            destination: match destination {
                Some(destination) => Some(&destination.arguments),
                None => None,
            },
            entry,
            lowercase: lowercase(at, at + end),
            key_spec_count: entry.key_spec_count(),
            next_key_spec: 0,
        };
        ranges[number] = parser.list(name(number, at).len(), end);
        number += 1;
        at += end;
    }
    AllArguments { arguments, ranges }
}

const fn lowercase(start: usize, end: usize) -> &'static str {
    let bytes: &'static [u8] = &LOWERCASE;
    match core::str::from_utf8(bytes.split_at(end).0.split_at(start).1) {
        Ok(text) => text,
        Err(_) => "",
    }
}

/// Returns the lowercase name of the command at index `number`, such as `config|get`. `at` is the
/// offset of the command's syntax string in [`LOWERCASE`].
const fn name(number: usize, at: usize) -> &'static str {
    let mut end = at;
    while end < at + ENTRIES[number].syntax.len() && LOWERCASE[end] != b' ' {
        end += 1;
    }
    lowercase(at, end)
}

/// The key specifications of all commands that have no explicit ones, derived from their syntax
/// strings and stored in command table order.
static DERIVED_KEY_SPECS: [KeySpec; derived_key_spec_count()] = {
    let mut rules = [KeySpec::one(0, KeyFlags::empty()); derived_key_spec_count()];
    let (mut number, mut next) = (0, 0);
    while number < COMMAND_COUNT {
        let entry = &ENTRIES[number];
        if entry.rules.is_empty() && !entry.keys.is_empty() {
            next = derive_key_specs(number, &mut rules, next);
        }
        number += 1;
    }
    rules
};

const fn derived_key_spec_count() -> usize {
    let (mut count, mut number) = (0, 0);
    while number < COMMAND_COUNT {
        if ENTRIES[number].rules.is_empty() {
            count += ENTRIES[number].key_spec_count();
        }
        number += 1;
    }
    count
}

/// Derives the key specifications of the command at index `number` from its syntax, and writes them
/// to `rules[first..]`. Returns the index after the last one written.
const fn derive_key_specs(number: usize, rules: &mut [KeySpec], first: usize) -> usize {
    let (entry, arguments) = (&ENTRIES[number], arguments_of(number));
    let (mut next, mut position, mut at) = (first, name_arg_count(number), 0);
    let mut flags = entry.keys;
    while at < arguments.len() {
        let arg = &arguments[at];
        let is_pair =
            matches!(arg.kind, ArgKind::Block) && matches!(arg.arguments[0].kind, ArgKind::Key);
        if matches!(arg.kind, ArgKind::Key) || is_pair {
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

const fn arguments_of(number: usize) -> &'static [ArgSpec] {
    let (first, count) = ARGUMENTS.ranges[number];
    ARGUMENTS.arguments.slice(first, count)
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

const fn arity(number: usize) -> i8 {
    if ENTRIES[number].arity != 0 {
        return ENTRIES[number].arity;
    }
    if subcommands(number) > 0 {
        return -2;
    }
    let arguments = arguments_of(number);
    let (mut fixed, mut at) = (true, 0);
    while at < arguments.len() {
        fixed &= is_fixed(&arguments[at]);
        at += 1;
    }
    let count = (name_arg_count(number) + min_len(arguments, 0)) as i8;
    if fixed { count } else { -count }
}

/// Builds a [`Command`] for every entry of the command table.
///
/// `destination` is the static that will hold the result. A container command such as `CONFIG`
/// refers to its subcommands as a slice of that static.
pub(crate) const fn commands<H: Copy>(
    handlers: [H; COMMAND_COUNT],
    destination: &'static [Command<H>; COMMAND_COUNT],
) -> [Command<H>; COMMAND_COUNT] {
    let mut commands = [Command::new("", 0, Group::Generic, "", handlers[0]); COMMAND_COUNT];
    let (mut number, mut at, mut next_rule) = (0, 0, 0);
    while number < COMMAND_COUNT {
        let entry = &ENTRIES[number];
        let mut key_specs = entry.rules;
        if key_specs.is_empty() {
            let rules: &'static [KeySpec] = &DERIVED_KEY_SPECS;
            key_specs = rules
                .split_at(next_rule)
                .1
                .split_at(entry.key_spec_count())
                .0;
            next_rule += key_specs.len();
        }
        let subcommand_count = subcommands(number);
        let all: &'static [Command<H>] = destination;
        commands[number] = Command {
            name: name(number, at),
            arity: arity(number),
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
            arguments: arguments_of(number),
            subcommands: all.split_at(number + 1).1.split_at(subcommand_count).0,
            handler: handlers[number],
        };
        number += 1;
        at += entry.syntax.len();
    }
    commands
}
