//! Compile-time conversion of the rows in `table.rs` to [`Command`] values.

use crate::arguments::{ArgFlags, ArgKind, ArgSpec, Group};
use crate::attributes::Attributes;
use crate::command::Command;
use crate::const_str::{part, parts, same};
use crate::flags::{AclCategories, CommandFlags, KeyFlags};
use crate::key_spec::{BeginSearch, FindKeys, KeySpec};
use crate::keys::{KeyFinder, keys_of_migrate, keys_of_read};
use crate::resolve::Table;
use crate::syntax::{Arguments, Reader};

/// The metadata of all commands, without handlers.
pub static TABLE: Table = Table::new([(); NUMBERS], &TABLE);

/// The total number of commands and subcommands. Every command number is less than this.
pub const NUMBERS: usize = ROWS.len();

/// A row of the command table, as written in `table.rs`.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    /// The command's name and its arguments.
    pub(crate) syntax: &'static str,
    /// A one-line description. Starts with a space, because it comes from a doc comment.
    summary: &'static str,
    group: Group,
    since: &'static str,
    /// The time complexity.
    cost: &'static str,
    flags: &'static str,
    /// The ACL categories not implied by the flags. Defaults to the category of the group.
    acl: &'static str,
    /// Comma-separated flags for each key specification. The syntax determines the positions.
    keys: &'static str,
    /// A note on the first key specification.
    note: &'static str,
    /// Explicit key specifications, for keys that the syntax does not locate.
    rules: &'static [KeySpec],
    finder: Option<KeyFinder>,
    /// The arity, or 0 to derive it from the syntax.
    arity: i8,
    /// The versions that added arguments, as in `2.6.12 EX PX; 6.0.0 KEEPTTL`.
    pub(crate) added: &'static str,
    /// The versions that deprecated arguments, in the same format as `added`.
    pub(crate) dropped: &'static str,
    tips: &'static [&'static str],
    history: &'static [(&'static str, &'static str)],
    deprecated: Option<(&'static str, &'static str)>,
    internal: bool,
    attributes: Attributes,
}

const BLANK: Row = Row {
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

macro_rules! rows {
    ($(
        #[doc = $summary:literal] $kind:ident $name:ident $syntax:literal
        $(=> $module:ident::$handler:ident $(($argument:expr))?)?
        { $($field:ident: $value:expr,)* } $(with $($attribute:ident)|+)?
    )*) => {
        static ROWS: [Row; [$($syntax),*].len()] = {
            use Group::*;
            [$(Row {
                syntax: $syntax,
                summary: $summary,
                $($field: $value,)*
                $(attributes: Attributes::empty()$(.union(Attributes::$attribute))+,)?
                ..BLANK
            }),*]
        };
    };
}

crate::full_table!(rows);

/// The attributes of each command, by number.
pub(crate) static ATTRIBUTES: [Attributes; NUMBERS] = {
    let mut all = [Attributes::empty(); NUMBERS];
    let (mut number, mut inherited) = (0, Attributes::empty());
    while number < NUMBERS {
        let own = ROWS[number].attributes;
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
const SORTED_BY: KeySpec = KeySpec {
    notes: Some(
        "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive from the content of \
         the key we sort",
    ),
    flags: READ,
    begin: BeginSearch::Unknown,
    find: FindKeys::Unknown,
};
const SORTED_INTO: KeySpec = KeySpec {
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

/// Returns a specification for the first half of the arguments after the `STREAMS` keyword.
const fn streams_after(start_from: i16) -> KeySpec {
    KeySpec {
        find: FindKeys::Range {
            last: -1,
            step: 1,
            limit: 2,
        },
        ..KeySpec::behind("STREAMS", start_from, READ)
    }
}

const MIGRATED: &[KeySpec] = &[
    KeySpec::one(3, MOVED),
    KeySpec {
        find: FindKeys::Range {
            last: -1,
            step: 1,
            limit: 0,
        },
        ..KeySpec::behind("KEYS", -2, MOVED.union(KeyFlags::INCOMPLETE))
    },
];

impl Row {
    /// Returns the name of the command, or of the container for a subcommand.
    const fn word(&self) -> &'static str {
        let mut end = 0;
        while end < self.syntax.len() && self.syntax.as_bytes()[end] != b' ' {
            end += 1;
        }
        part(self.syntax, 0, end)
    }

    const fn key_rules(&self) -> usize {
        match (self.rules.len(), self.keys.is_empty()) {
            (0, true) => 0,
            (0, false) => parts(self.keys, b','),
            (rules, _) => rules,
        }
    }

    /// Returns the explicit ACL categories, or else the default for the group. A container has no
    /// default, because it does nothing itself.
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

/// Returns whether a row is a subcommand, meaning that the previous row has the same first word.
const fn is_subcommand(number: usize) -> bool {
    number > 0 && same(ROWS[number].word(), ROWS[number - 1].word())
}

/// Returns the number of arguments that form the command name: 2 for a subcommand, otherwise 1.
const fn name_words(number: usize) -> usize {
    1 + is_subcommand(number) as usize
}

const fn subcommands(container: usize) -> usize {
    let mut next = container + 1;
    while !is_subcommand(container) && next < NUMBERS && is_subcommand(next) {
        next += 1;
    }
    next - container - 1
}

/// The concatenated syntax strings of all rows in lowercase, with `|` between container and
/// subcommand. Command and token names are slices of this text.
static LOWERCASE: [u8; lowercase_len()] = {
    let mut text = [0; lowercase_len()];
    let (mut number, mut at) = (0, 0);
    while number < NUMBERS {
        let (syntax, start) = (ROWS[number].syntax.as_bytes(), at);
        while at - start < syntax.len() {
            text[at] = syntax[at - start].to_ascii_lowercase();
            at += 1;
        }
        if is_subcommand(number) {
            text[start + ROWS[number].word().len()] = b'|';
        }
        number += 1;
    }
    text
};

const fn lowercase_len() -> usize {
    let (mut len, mut number) = (0, 0);
    while number < NUMBERS {
        len += ROWS[number].syntax.len();
        number += 1;
    }
    len
}

/// The arguments of all commands, and the (start, count) range of each command.
struct AllArguments<const N: usize> {
    arguments: Arguments<N>,
    of: [(usize, usize); NUMBERS],
}

static ARGUMENTS: AllArguments<ARGUMENT_COUNT> = read_arguments(Some(&ARGUMENTS));
const ARGUMENT_COUNT: usize = read_arguments::<4096>(None).arguments.len();

const fn read_arguments<const N: usize>(home: Option<&'static AllArguments<N>>) -> AllArguments<N> {
    let (mut arguments, mut of) = (Arguments::new(), [(0, 0); NUMBERS]);
    let (mut number, mut at) = (0, 0);
    while number < NUMBERS {
        let row = &ROWS[number];
        let end = row.syntax.len();
        let mut reader = Reader {
            into: &mut arguments,
            home: match home {
                Some(home) => Some(&home.arguments),
                None => None,
            },
            row,
            lowercase: lowercase(at, at + end),
            key_rules: row.key_rules(),
            next_rule: 0,
        };
        of[number] = reader.list(name(number, at).len(), end);
        number += 1;
        at += end;
    }
    AllArguments { arguments, of }
}

const fn lowercase(start: usize, end: usize) -> &'static str {
    let bytes: &'static [u8] = &LOWERCASE;
    match core::str::from_utf8(bytes.split_at(end).0.split_at(start).1) {
        Ok(text) => text,
        Err(_) => "",
    }
}

/// Returns the name of the command whose syntax starts at offset `at` in [`LOWERCASE`].
const fn name(number: usize, at: usize) -> &'static str {
    let mut end = at;
    while end < at + ROWS[number].syntax.len() && LOWERCASE[end] != b' ' {
        end += 1;
    }
    lowercase(at, end)
}

/// The key specifications derived from the syntax strings.
static KEY_RULES: [KeySpec; key_rule_count()] = {
    let mut rules = [KeySpec::one(0, KeyFlags::empty()); key_rule_count()];
    let (mut number, mut next) = (0, 0);
    while number < NUMBERS {
        let row = &ROWS[number];
        if row.rules.is_empty() && !row.keys.is_empty() {
            next = derive_rules(number, &mut rules, next);
        }
        number += 1;
    }
    rules
};

const fn key_rule_count() -> usize {
    let (mut count, mut number) = (0, 0);
    while number < NUMBERS {
        if ROWS[number].rules.is_empty() {
            count += ROWS[number].key_rules();
        }
        number += 1;
    }
    count
}

/// Writes a command's key specifications to `rules[first..]`. Returns the next free index.
const fn derive_rules(number: usize, rules: &mut [KeySpec], first: usize) -> usize {
    let (row, arguments) = (&ROWS[number], arguments_of(number));
    let (mut next, mut position, mut at) = (first, name_words(number), 0);
    let mut flags = row.keys;
    while at < arguments.len() {
        let arg = &arguments[at];
        let is_pair =
            matches!(arg.kind, ArgKind::Block) && matches!(arg.arguments[0].kind, ArgKind::Key);
        if matches!(arg.kind, ArgKind::Key) || is_pair {
            let comma = parts(flags, b',') > 1;
            let mut end = 0;
            while end < flags.len() && flags.as_bytes()[end] != b',' {
                end += 1;
            }
            let key_flags = KeyFlags::named(part(flags, 0, end));
            flags = part(flags, end + comma as usize, flags.len());
            let step = if is_pair { arg.arguments.len() } else { 1 } as u16;
            let last = -1 - min_len(arguments, at + 1) as i16;
            let position = position as u16;
            rules[next] = if at > 0 && same(arguments[at - 1].name, "numkeys") {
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
    assert!(next - first == row.key_rules(), "{}", row.syntax);
    if !row.note.is_empty() {
        rules[first] = rules[first].noting(row.note);
    }
    next
}

const fn arguments_of(number: usize) -> &'static [ArgSpec] {
    let (first, count) = ARGUMENTS.of[number];
    ARGUMENTS.arguments.slice(first, count)
}

/// Returns the minimum number of request arguments needed to match `arguments[from..]`.
const fn min_len(arguments: &[ArgSpec], mut from: usize) -> usize {
    let mut words = 0;
    while from < arguments.len() {
        words += min_len_of(&arguments[from]);
        from += 1;
    }
    words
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
                let words = min_len_of(&arg.arguments[at]);
                fewest = if words < fewest { words } else { fewest };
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
    if ROWS[number].arity != 0 {
        return ROWS[number].arity;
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
    let words = (name_words(number) + min_len(arguments, 0)) as i8;
    if fixed { words } else { -words }
}

/// Builds all commands. `home` is the static that will hold the result, and is needed for the
/// references from containers to their subcommands.
pub(crate) const fn commands<H: Copy>(
    handlers: [H; NUMBERS],
    home: &'static [Command<H>; NUMBERS],
) -> [Command<H>; NUMBERS] {
    let mut commands = [Command::new("", 0, Group::Generic, "", handlers[0]); NUMBERS];
    let (mut number, mut at, mut next_rule) = (0, 0, 0);
    while number < NUMBERS {
        let row = &ROWS[number];
        let mut key_specs = row.rules;
        if key_specs.is_empty() {
            let rules: &'static [KeySpec] = &KEY_RULES;
            key_specs = rules.split_at(next_rule).1.split_at(row.key_rules()).0;
            next_rule += key_specs.len();
        }
        let subcommand_count = subcommands(number);
        let all: &'static [Command<H>] = home;
        commands[number] = Command {
            name: name(number, at),
            arity: arity(number),
            flags: CommandFlags::named(row.flags),
            acl: row.categories(subcommand_count > 0 && row.flags.is_empty()),
            key_specs,
            key_finder: row.finder,
            since: row.since,
            group: row.group,
            complexity: row.cost,
            summary: part(row.summary, 1, row.summary.len()),
            tips: row.tips,
            history: row.history,
            deprecated: row.deprecated,
            internal: row.internal,
            arguments: arguments_of(number),
            subcommands: all.split_at(number + 1).1.split_at(subcommand_count).0,
            handler: handlers[number],
        };
        number += 1;
        at += row.syntax.len();
    }
    commands
}
