//! The built-in command table, compiled from the entries in `table.rs`.
//!
//! The table has one entry per command or subcommand. The index of an entry is its *command
//! number*. A *container* is a command that has subcommands, such as `CONFIG`.

use crate::arguments::Group;
use crate::attributes::Attributes;
use crate::flags::KeyFlags;
use crate::key_spec::{BeginSearch, FindKeys, KeySpec};
use crate::keys::{keys_of_migrate, keys_of_read};
use crate::resolve::Table;
use crate::rows::{BLANK, Entry};

/// The metadata of all commands, without handlers.
pub static TABLE: Table = Table::new([(); COMMAND_COUNT], &TABLE);

/// The total number of commands and subcommands in the command table.
pub const COMMAND_COUNT: usize = ENTRIES.len();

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
crate::compile_rows!(pub(crate) static ROWS = ENTRIES);

/// The attributes of each command, indexed like the command table. A container command such as
/// `CLUSTER` has no attributes itself: each of its subcommands inherits the ones declared on it.
pub(crate) static ATTRIBUTES: [Attributes; COMMAND_COUNT] = {
    let mut all = [Attributes::empty(); COMMAND_COUNT];
    let (mut number, mut inherited) = (0, Attributes::empty());
    while number < COMMAND_COUNT {
        let own = ENTRIES[number].attributes;
        if ROWS.is_subcommand(number) {
            all[number] = own.union(inherited);
        } else if ROWS.subcommands(number) > 0 {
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
