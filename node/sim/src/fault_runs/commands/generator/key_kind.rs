//! Key names. A name contains the kind of its value, so that commands find the type they need.

use shoal_commands::{Command, CommandFlags, Group};

use crate::scenario::Draw;

const KEYS_PER_KIND: u32 = 2;
const KINDS: [&str; 11] = [
    "string", "counter", "float", "hll", "hash", "list", "set", "zset", "lex", "geo", "stream",
];

/// A kind of value. `lex` is a sorted set with equal scores, the only kind for which the result of
/// a lexicographical range is specified.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct KeyKind(&'static str);

impl KeyKind {
    pub(super) const STRING: Self = Self("string");

    pub(super) fn for_command(spec: &Command, draw: &mut Draw) -> Self {
        let only_reads = spec.flags.contains(CommandFlags::READONLY);
        Self(match (spec.group, spec.name) {
            // Only reads get the wrong type. A write could create the key, and spoil it for good.
            _ if only_reads && draw.one_in(32) => "list",
            (_, "incr" | "incrby" | "increx" | "decr" | "decrby") => "counter",
            (_, "incrbyfloat") => "float",
            (Group::String, _) if only_reads => {
                draw.pick(&["string", "string", "counter", "float"])
            }
            (Group::String | Group::Bitmap, _) => "string",
            (Group::HyperLogLog, _) => "hll",
            (Group::Hash, _) => "hash",
            (Group::List, _) => "list",
            (Group::Set, _) => "set",
            (Group::SortedSet, name) if name.contains("lex") => "lex",
            (Group::SortedSet, _) => "zset",
            (Group::Geo, _) => "geo",
            (Group::Stream, _) => "stream",
            _ => draw.pick(&KINDS),
        })
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        KINDS.into_iter().find(|kind| *kind == name).map(Self)
    }

    pub(super) fn of_key(key: &[u8]) -> Option<Self> {
        let (_, name) = core::str::from_utf8(key).ok()?.split_once('}')?;
        Self::named(name.trim_end_matches(char::is_numeric))
    }

    pub(super) fn draw_key(self, tag: &str, draw: &mut Draw) -> Vec<u8> {
        self.key(tag, draw.below(KEYS_PER_KIND)).into()
    }

    fn key(self, tag: &str, number: u32) -> String {
        format!("{{{tag}}}{}{number}", self.0)
    }
}

/// Returns every key that requests for `tag` can name.
pub(crate) fn keys(tag: &str) -> Vec<String> {
    let of_kind = |kind| (0..KEYS_PER_KIND).map(move |number| KeyKind(kind).key(tag, number));
    KINDS.into_iter().flat_map(of_kind).collect()
}
