//! `const` replacements for `str` methods that are not yet available at compile time.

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
        while self.at < bytes.len() && bytes[self.at] == b' ' {
            self.at += 1;
        }
        let start = self.at;
        while self.at < bytes.len() && bytes[self.at] != b' ' {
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
    let (one, other) = (one.as_bytes(), other.as_bytes());
    let mut at = 0;
    while at < one.len() && at < other.len() && one[at] == other[at] {
        at += 1;
    }
    at == one.len() && at == other.len()
}

/// Returns the number of fields in `text`, like `text.split(separator).count()`.
pub(crate) const fn count_fields(text: &str, separator: u8) -> usize {
    let (mut parts, mut at) = (1, 0);
    while at < text.len() {
        parts += (text.as_bytes()[at] == separator) as usize;
        at += 1;
    }
    parts
}
