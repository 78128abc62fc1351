//! Glob patterns for `KEYS`, `SCAN` and `CONFIG GET`: `*`, `?`, `[a-z]`, `[^a]` and `\` escapes.
//!
//! The matcher is not recursive and only needs to backtrack to the last `*`, so it takes at most
//! O(pattern length × text length) steps. A step limit bounds the remaining worst cases.

/// Maximum number of matching steps, after which a pattern is treated as not matching. The limit
/// bounds the CPU time of hostile patterns; ordinary patterns need far fewer steps.
const STEPS_MAX: usize = 4_000_000;

/// A glob pattern, for matching against many texts.
#[derive(Clone, Copy, Debug)]
pub struct Glob<'a> {
    pattern: &'a [u8],
    matches_all: bool,
}

impl<'a> Glob<'a> {
    /// Creates a pattern. Any bytes are valid.
    #[inline]
    #[must_use]
    pub fn new(pattern: &'a [u8]) -> Self {
        Self {
            pattern,
            matches_all: pattern == b"*",
        }
    }

    /// Returns whether the whole text matches the pattern.
    #[inline]
    #[must_use]
    pub fn matches(&self, text: &[u8]) -> bool {
        // As in Redis, an empty text matches only two patterns: `*` and the empty pattern. Even
        // `**` does not match it.
        let empty_mismatch = text.is_empty() && !self.pattern.is_empty();
        self.matches_all || (!empty_mismatch && matches(self.pattern, text))
    }
}

/// Returns whether `text` matches a glob pattern, as used by `KEYS` and `PSUBSCRIBE`.
///
/// ```
/// assert!(shoal_commands::glob_matches(b"news.*", b"news.sport"));
/// assert!(!shoal_commands::glob_matches(b"news.[ab]", b"news.c"));
/// ```
#[must_use]
pub fn glob_matches(pattern: &[u8], text: &[u8]) -> bool {
    Glob::new(pattern).matches(text)
}

fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut p, mut t) = (0, 0);
    // The pattern and text positions to backtrack to after a mismatch.
    let mut retry: Option<(usize, usize)> = None;
    for _ in 0..STEPS_MAX {
        let step = match (pattern.get(p), text.get(t)) {
            (None, None) => return true,
            (Some(b'*'), _) => {
                p += 1;
                if p == pattern.len() {
                    return true;
                }
                retry = Some((p, t));
                continue;
            }
            (Some(_), Some(&byte)) => match_one(pattern, p, byte),
            (None, Some(_)) | (Some(_), None) => None,
        };
        match (step, &mut retry) {
            (Some(next), _) => (p, t) = (next, t + 1),
            // Backtrack: let the last `*` consume one more byte.
            (None, Some((after_star, from))) if *from < text.len() => {
                *from += 1;
                (p, t) = (*after_star, *from);
            }
            (None, _) => return false,
        }
    }
    false
}

/// Matches one byte against the literal, `?` or character class at offset `p` of the pattern. On a
/// match, returns the offset of the next pattern element.
fn match_one(pattern: &[u8], p: usize, byte: u8) -> Option<usize> {
    match pattern.get(p..)? {
        [b'?', ..] => Some(p + 1),
        [b'[', ..] => {
            let (matched, next) = match_class(pattern, p + 1, byte);
            matched.then_some(next)
        }
        [b'\\', literal, ..] => (*literal == byte).then_some(p + 2),
        [literal, ..] => (*literal == byte).then_some(p + 1),
        [] => None,
    }
}

/// Matches `byte` against the `[…]` character class whose contents begin at offset `start`. An
/// unclosed class extends to the end of the pattern.
///
/// Returns whether the byte matches, and the offset in `pattern` after the class.
fn match_class(pattern: &[u8], start: usize, byte: u8) -> (bool, usize) {
    let mut p = start;
    let negated = pattern.get(p) == Some(&b'^');
    p += usize::from(negated);
    let mut matched = false;
    loop {
        match pattern.get(p..).unwrap_or_default() {
            [] => break,
            [b']', ..] => {
                p += 1;
                break;
            }
            [b'\\', literal, ..] => {
                matched |= *literal == byte;
                p += 2;
            }
            [from, b'-', to, ..] => {
                let (low, high) = (*from.min(to), *from.max(to));
                matched |= (low..=high).contains(&byte);
                p += 3;
            }
            [literal, ..] => {
                matched |= *literal == byte;
                p += 1;
            }
        }
    }
    (matched != negated, p)
}

#[cfg(test)]
mod tests {
    use std::{vec, vec::Vec};

    use super::*;

    #[test]
    fn glob_patterns_match_same_texts_as_in_redis() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("h?llo", "hello", true),
            ("h*llo", "heeeello", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hbllo", true),
            ("h[a-c]llo", "hbllo", true),
            ("h[c-a]llo", "hbllo", true),
            ("a\\*b", "a*b", true),
            ("a\\*b", "axb", false),
            ("*a*b*c", "xxaxxbxxc", true),
            ("*a*b*c", "xxaxxbxx", false),
            ("a**", "a", true),
            ("", "", true),
            ("", "x", false),
            ("[abc", "a", true),
            ("[^]x", "yx", true),
            ("\\", "\\", true),
            ("a?", "a", false),
            ("*?", "", false),
            ("**", "", false),
        ] {
            assert_eq!(
                Glob::new(pattern.as_bytes()).matches(text.as_bytes()),
                expected,
                "{pattern} {text}"
            );
        }
    }

    #[test]
    fn glob_range_compares_unsigned_bytes() {
        // The range ends at 0xc3, the first byte of `é`.
        let pattern = "[a-é]".as_bytes();
        for (byte, expected) in [(b'A', false), (b'b', true), (0xc3, true), (0xff, false)] {
            assert_eq!(glob_matches(pattern, &[byte]), expected, "{byte}");
        }
    }

    #[test]
    fn glob_with_many_stars_terminates_without_matching() {
        let pattern: Vec<u8> = b"a*".repeat(1000).into_iter().chain(*b"b").collect();
        assert!(!matches(&pattern, &[b'a'; 10_000]));
        assert!(!matches(&pattern, &vec![b'a'; 10_000_000]));
    }
}
