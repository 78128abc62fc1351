//! Counts of error replies by error code, for `INFO errorstats`.

use std::collections::BTreeMap;

/// The maximum number of distinct error codes, as in Redis. Scripts can produce arbitrary codes.
const KINDS_MAX: usize = 128;
/// Maximum length of an error code in bytes, as in Redis.
const CODE_MAX: usize = 30;

/// Error counts since startup or `CONFIG RESETSTAT`.
#[derive(Debug, Default)]
pub(crate) struct ErrorCounts {
    all: u64,
    by_code: BTreeMap<String, u64>,
    /// Whether the next error reply was already counted and must not be counted again. This happens
    /// when a script fails with the error of a command that it called.
    counted: bool,
}

impl ErrorCounts {
    /// Counts an error reply under its code, which is the first word of `text`.
    ///
    /// As in Redis, the error counts as `ERR` if that word is longer than [`CODE_MAX`] or is not
    /// followed by a space. `:` and `#` are replaced by `_`, because they have a meaning in `INFO`.
    pub(crate) fn count(&mut self, text: &[u8]) {
        self.all += 1;
        let mut head = text.iter().take(CODE_MAX + 1);
        let end = head.position(|byte| b" \r\n".contains(byte));
        let code = match end.and_then(|end| text.split_at_checked(end)) {
            Some((code, [b' ', ..])) => code,
            _ => b"ERR",
        };
        let mut code = String::from_utf8_lossy(code);
        if code.contains([':', '#']) {
            code = code.replace([':', '#'], "_").into();
        }
        if let Some(count) = self.by_code.get_mut(code.as_ref()) {
            *count += 1;
        } else if self.by_code.len() < KINDS_MAX {
            self.by_code.insert(code.into_owned(), 1);
        }
    }

    pub(crate) fn count_reply(&mut self, reply: &[u8]) {
        if core::mem::take(&mut self.counted) {
            return;
        }
        if let [b'-', text @ ..] = reply {
            self.count(text);
        }
    }

    /// Sets whether the next error reply is left out of the error counts. This is needed when a
    /// script fails with the error of a command that it called, because that error was already
    /// counted.
    pub(crate) const fn set_counted(&mut self, counted: bool) {
        self.counted = counted;
    }

    pub(crate) const fn all(&self) -> u64 {
        self.all
    }

    pub(crate) fn by_code(&self) -> impl Iterator<Item = (&str, u64)> {
        self.by_code
            .iter()
            .map(|(code, count)| (code.as_str(), *count))
    }

    pub(crate) fn reset(&mut self) {
        self.all = 0;
        self.by_code.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errorstats_tracks_at_most_128_distinct_codes() {
        let mut errors = ErrorCounts::default();
        for n in 0..1000 {
            errors.count(format!("CODE{n} text").as_bytes());
        }
        assert_eq!((errors.all(), errors.by_code().count()), (1000, KINDS_MAX));
        errors.count(b"CODE5 text\r\n");
        assert_eq!(errors.by_code["CODE5"], 2);
    }
}
