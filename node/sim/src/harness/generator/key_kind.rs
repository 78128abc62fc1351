//! Key names. A name contains the kind of its value, so that commands find the type they need.

use shoal_commands::{Catalog, Command, CommandFlags, Group};
use shoal_simworld::Draw;

const KEYS_PER_KIND: u32 = 2;
const KINDS: [&str; 11] = [
    "string", "counter", "float", "hll", "hash", "list", "set", "zset", "lex", "geo", "stream",
];

/// How much more often a generic command gets a key of an extension than one of a built-in kind.
const EXTENSION_WEIGHT: usize = 3;

/// A kind of value.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum KeyKind {
    /// One of [`KINDS`]. `lex` is a sorted set with equal scores, the only kind for which the result
    /// of a lexicographical range is specified.
    BuiltIn(&'static str),
    /// The values of the extension with this ACL category.
    Extension(&'static str),
}

impl KeyKind {
    pub(super) const STRING: Self = Self::BuiltIn("string");

    pub(super) fn for_command(spec: &Command, catalog: &Catalog, draw: &mut Draw) -> Self {
        let only_reads = spec.flags.contains(CommandFlags::READONLY);
        Self::BuiltIn(match (spec.group, spec.name) {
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
            _ => {
                return match catalog.set_of(spec) {
                    Some(set) => Self::Extension(set.category()),
                    None => Self::draw_any(catalog, draw),
                };
            }
        })
    }

    fn draw_any(catalog: &Catalog, draw: &mut Draw) -> Self {
        let weighted = Self::all(catalog).flat_map(|kind| match kind {
            Self::BuiltIn(_) => core::iter::repeat_n(kind, 1),
            Self::Extension(_) => core::iter::repeat_n(kind, EXTENSION_WEIGHT),
        });
        draw.pick(&Vec::from_iter(weighted))
    }

    pub(super) fn all(catalog: &Catalog) -> impl Iterator<Item = Self> {
        let added = catalog.sets().iter();
        let added = added.map(|set| Self::Extension(set.category()));
        KINDS.into_iter().map(Self::BuiltIn).chain(added)
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        let known = KINDS.into_iter().find(|kind| *kind == name);
        known.map(Self::BuiltIn)
    }

    pub(super) fn of_key(key: &[u8], catalog: &Catalog) -> Option<Self> {
        let (tag, _) = core::str::from_utf8(key.get(1..)?).ok()?.split_once('}')?;
        Self::all(catalog).find(|kind| kind.keys(tag).any(|it| it.as_bytes() == key))
    }

    pub(super) fn draw_key(self, tag: &str, draw: &mut Draw) -> Vec<u8> {
        self.key(tag, draw.below(KEYS_PER_KIND)).into()
    }

    fn key(self, tag: &str, number: u32) -> String {
        match self {
            Self::BuiltIn(name) => format!("{{{tag}}}{name}{number}"),
            Self::Extension(category) => format!("{{{tag}}}@{category}{number}"),
        }
    }

    pub(super) fn keys(self, tag: &str) -> impl Iterator<Item = String> {
        (0..KEYS_PER_KIND).map(move |number| self.key(tag, number))
    }
}
