//! Key specifications, which `COMMAND` also reports so that clients can locate keys.

use crate::flags::KeyFlags;

/// A key specification: a rule that locates keys among the arguments of a command.
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    /// A human-readable note included in the reply to `COMMAND`.
    pub notes: Option<&'static str>,
    /// The kind of access to the keys.
    pub flags: KeyFlags,
    /// The first stage of the key search, which finds the argument position where the keys begin.
    pub begin: BeginSearch,
    /// The second stage of the key search, which selects the keys relative to the position that
    /// `begin` found.
    pub find: FindKeys,
}

/// A method of finding the position where keys begin. The command name is at position 0.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum BeginSearch {
    /// The position cannot be determined from the arguments.
    Unknown,
    /// The keys begin at a fixed position.
    Index(u16),
    /// The key is the value of an option, such as `STORE` in `SORT`. If the option is repeated, the
    /// last occurrence counts. If it is absent, there is no key.
    ///
    /// The key specifications that `COMMAND` reports cannot express this search method.
    Option {
        /// The name of the option that precedes the key, such as `STORE`. Matched
        /// case-insensitively.
        word: &'static str,
        /// The command's other options, as (name, number of values) pairs. The search skips the
        /// values of these options, because a value may be spelled like `word`.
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
    /// The keys form a range that ends at `last`, with one key every `step` arguments.
    Range {
        /// The position of the last key. A non-negative value is an offset from the first key. A
        /// negative value counts from the end of the request, where -1 is the last argument.
        last: i16,
        /// The number of arguments from one key to the next, such as 2 for key-value pairs.
        step: u16,
        /// If `last` is -1, only the first `1/limit` of the remaining arguments are keys. For
        /// example, `XREAD` uses 2, because half of its remaining arguments are keys and half are
        /// IDs. 0 and 1 mean no limit.
        limit: u16,
    },
    /// An argument such as `numkeys` gives the number of keys.
    KeyNum {
        /// The offset of the `numkeys` argument from the position found by [`BeginSearch`].
        number_at: u16,
        /// The offset of the first key from the position found by [`BeginSearch`].
        first: u16,
        /// The number of arguments from one key to the next, such as 2 for key-value pairs.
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

    /// Creates a specification for the single key that follows the keyword `word`. The search for
    /// the keyword starts at position `start_from`.
    #[must_use]
    pub const fn after_keyword(word: &'static str, start_from: i16, flags: KeyFlags) -> Self {
        let begin = BeginSearch::Keyword { word, start_from };
        Self {
            begin,
            ..Self::one(0, flags)
        }
    }

    /// Returns whether a valid request may omit this key. That is the case for a destination key
    /// that follows a keyword, such as `STORE`.
    pub(crate) const fn is_optional(&self) -> bool {
        matches!(self.begin, BeginSearch::Keyword { .. }) && self.flags.contains(KeyFlags::OW)
    }

    /// Sets the human-readable note that `COMMAND` reports for this key specification.
    #[must_use]
    pub const fn with_notes(self, notes: &'static str) -> Self {
        Self {
            notes: Some(notes),
            ..self
        }
    }
}
