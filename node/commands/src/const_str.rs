//! `const` replacements for `str` methods that are not yet available at compile time.
//!
//! The compiler interprets const code without inlining, so each call costs several microseconds,
//! even one of `len` or `as_bytes`. The loops over bytes here and in the parser of the command table
//! therefore use indices and slice patterns, and call nothing.

/// A `const` iterator over the space-separated words of a string.
pub(crate) struct Words {
    text: &'static str,
    at: usize,
}

impl Words {
    pub(crate) const fn of(text: &'static str) -> Self {
        Self { text, at: 0 }
    }

    pub(crate) const fn next(&mut self) -> Option<&'static str> {
        let bytes = self.text.as_bytes();
        let len = bytes.len();
        while self.at < len && bytes[self.at] == b' ' {
            self.at += 1;
        }
        let start = self.at;
        while self.at < len && bytes[self.at] != b' ' {
            self.at += 1;
        }
        if start == self.at {
            None
        } else {
            Some(substring(self.text, start, self.at))
        }
    }
}

/// Returns `text[start..end]`.
pub(crate) const fn substring(text: &'static str, start: usize, end: usize) -> &'static str {
    text.split_at(end).0.split_at(start).1
}

pub(crate) const fn str_eq(one: &str, other: &str) -> bool {
    bytes_eq(one.as_bytes(), other.as_bytes())
}

pub(crate) const fn bytes_eq(mut one: &[u8], mut other: &[u8]) -> bool {
    while let [left, one_rest @ ..] = one
        && let [right, other_rest @ ..] = other
        && *left == *right
    {
        one = one_rest;
        other = other_rest;
    }
    matches!((one, other), ([], []))
}

/// Returns the number of fields in `text`, like `text.split(separator).count()`.
pub(crate) const fn count_fields(text: &str, separator: u8) -> usize {
    let mut parts = 1;
    let mut bytes = text.as_bytes();
    while let [byte, rest @ ..] = bytes {
        parts += (*byte == separator) as usize;
        bytes = rest;
    }
    parts
}
