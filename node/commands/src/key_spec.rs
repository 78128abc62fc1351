//! Key specifications, which `COMMAND` also reports so that clients can locate keys.

use crate::flags::KeyFlags;

/// A key specification: a rule that locates keys among the arguments of a command.
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    /// A human-readable note included in the reply to `COMMAND`.
    pub notes: Option<&'static str>,
    /// The kind of access to the keys.
    pub flags: KeyFlags,
    /// The step that finds the position where the keys begin.
    pub begin: BeginSearch,
    /// The step that selects the keys, starting from that position.
    pub find: FindKeys,
}

/// A method of finding the position where keys begin. The command name is at position 0.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum BeginSearch {
    /// The position cannot be determined from the arguments.
    Unknown,
    /// The keys begin at a fixed position.
    Index(u16),
    /// The key follows the last occurrence of an option, if any. `COMMAND` does not report this.
    Option {
        /// The name of the option, matched case-insensitively.
        word: &'static str,
        /// The other options and their argument counts, so that the search can skip their values.
        others: &'static [(&'static str, u16)],
    },
    /// The keys begin after a keyword.
    Keyword {
        /// The keyword, matched case-insensitively.
        word: &'static str,
        /// The position to search from. A negative value counts from the end and searches backward.
        start_from: i16,
    },
}

/// A method of selecting keys, relative to the position found by [`BeginSearch`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FindKeys {
    /// The keys cannot be determined from the arguments.
    Unknown,
    /// Every `step`-th argument up to `last` is a key.
    Range {
        /// The offset of the last key from the first or, if negative, from the end of the request.
        last: i16,
        /// The distance between keys.
        step: u16,
        /// If `last` is -1, only the first `1/limit` of the remainder is keys. 0 and 1 mean all.
        limit: u16,
    },
    /// An argument such as `numkeys` gives the number of keys.
    KeyNum {
        /// The offset of the key count from the begin position.
        number_at: u16,
        /// The offset of the first key from the begin position.
        first: u16,
        /// The distance between keys.
        step: u16,
    },
}

impl KeySpec {
    /// Creates a specification for a single key at position `at`.
    #[must_use]
    pub const fn one(at: u16, flags: KeyFlags) -> Self {
        Self::range(at, 0, 1, flags)
    }

    /// Creates a specification for a key count at position `at`, followed by that many keys.
    #[must_use]
    pub const fn counted(at: u16, flags: KeyFlags) -> Self {
        let find = FindKeys::KeyNum {
            number_at: 0,
            first: 1,
            step: 1,
        };
        Self {
            find,
            ..Self::one(at, flags)
        }
    }

    /// Creates a specification for a [range](FindKeys::Range) of keys that starts at position `at`.
    #[must_use]
    pub const fn range(at: u16, last: i16, step: u16, flags: KeyFlags) -> Self {
        let find = FindKeys::Range {
            last,
            step,
            limit: 0,
        };
        Self {
            notes: None,
            flags,
            begin: BeginSearch::Index(at),
            find,
        }
    }

    /// Creates a specification for the key after the keyword `word`, searched from `start_from`.
    #[must_use]
    pub const fn behind(word: &'static str, start_from: i16, flags: KeyFlags) -> Self {
        let begin = BeginSearch::Keyword { word, start_from };
        Self {
            begin,
            ..Self::one(0, flags)
        }
    }

    /// Returns whether the key may be absent, as for a destination that follows `STORE`.
    pub(crate) const fn is_optional(&self) -> bool {
        matches!(self.begin, BeginSearch::Keyword { .. }) && self.flags.contains(KeyFlags::OW)
    }

    /// Sets the note that `COMMAND` reports.
    #[must_use]
    pub const fn noting(self, notes: &'static str) -> Self {
        Self {
            notes: Some(notes),
            ..self
        }
    }
}
