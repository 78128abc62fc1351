//! CONFIG GET: lookup of options by name or glob pattern.

use crate::config::Config;
use crate::kind::Flags;
use crate::options;

pub(crate) fn get(config: &Config, patterns: &[&[u8]]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    for pattern in patterns {
        if pattern
            .iter()
            .any(|byte| matches!(byte, b'[' | b'*' | b'?'))
        {
            get_matching(config, pattern, &mut found);
        } else if let Some((spec, _)) = options::find(pattern) {
            add(&mut found, pattern, || config.display(spec.id));
        }
    }
    found
}

fn get_matching(config: &Config, pattern: &[u8], found: &mut Vec<(Vec<u8>, Vec<u8>)>) {
    for spec in options::all()
        .iter()
        .filter(|spec| !spec.flags.contains(Flags::HIDDEN))
    {
        for name in [spec.name, spec.alias] {
            if !name.is_empty() && matches_glob(pattern, name.as_bytes()) {
                add(found, name.as_bytes(), || config.display(spec.id));
            }
        }
    }
}

fn add(found: &mut Vec<(Vec<u8>, Vec<u8>)>, name: &[u8], value: impl FnOnce() -> Vec<u8>) {
    if !found
        .iter()
        .any(|(known, _)| known.eq_ignore_ascii_case(name))
    {
        found.push((name.to_vec(), value()));
    }
}

/// Matches a Redis glob, ignoring case: `*`, `?`, `[a-z]`, `[^a]` and `\`. Backtracking only to the
/// last `*` is sufficient, and bounds the work at O(pattern length × text length).
pub(crate) fn matches_glob(pattern: &[u8], text: &[u8]) -> bool {
    let (mut at, mut pos) = (0, 0);
    let mut star: Option<(usize, usize)> = None;
    loop {
        if pattern.get(at) == Some(&b'*') {
            star = Some((at + 1, pos));
            at += 1;
            continue;
        }
        let step = match text.get(pos) {
            None if at >= pattern.len() => return true,
            None => return false,
            Some(byte) => match_one(
                pattern.get(at..).unwrap_or_default(),
                byte.to_ascii_lowercase(),
            ),
        };
        match (step, star) {
            (Some(used), _) => {
                at += used;
                pos += 1;
            }
            (None, Some((after_star, from))) => {
                star = Some((after_star, from + 1));
                at = after_star;
                pos = from + 1;
            }
            (None, None) => return false,
        }
    }
}

/// Matches a lowercase byte against the first element of the glob `pattern`. On a match, returns
/// the length of that element in bytes.
fn match_one(pattern: &[u8], byte: u8) -> Option<usize> {
    match *pattern.first()? {
        b'?' => Some(1),
        b'[' => match_class(pattern, byte),
        b'\\' if pattern.len() > 1 => (pattern.get(1)?.to_ascii_lowercase() == byte).then_some(2),
        literal => (literal.to_ascii_lowercase() == byte).then_some(1),
    }
}

/// Matches a character class `[…]`. An unclosed class extends to the end of the pattern.
fn match_class(pattern: &[u8], byte: u8) -> Option<usize> {
    let negated = pattern.get(1) == Some(&b'^');
    let mut at = if negated { 2 } else { 1 };
    let mut hit = false;
    loop {
        match (pattern.get(at), pattern.get(at + 1), pattern.get(at + 2)) {
            (None, ..) => break,
            (Some(b']'), ..) => {
                at += 1;
                break;
            }
            (Some(b'\\'), Some(escaped), _) => {
                hit |= escaped.to_ascii_lowercase() == byte;
                at += 2;
            }
            (Some(low), Some(b'-'), Some(high)) => {
                let (low, high) = (low.to_ascii_lowercase(), high.to_ascii_lowercase());
                hit |= (low.min(high)..=low.max(high)).contains(&byte);
                at += 3;
            }
            (Some(literal), ..) => {
                hit |= literal.to_ascii_lowercase() == byte;
                at += 1;
            }
        }
    }
    (hit != negated).then_some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_get_globs_match_case_insensitively_as_in_redis() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("*a*b", "xaxxb", true),
            ("*a*b", "xaxxbc", false),
            ("cluster-[a-c]*", "cluster-announce-ip", true),
            ("[^p]*", "port", false),
            ("p?rt", "PORT", true),
            ("\\*", "*", true),
            ("[abc", "a", true),
        ] {
            assert_eq!(
                matches_glob(pattern.as_bytes(), text.as_bytes()),
                expected,
                "{pattern} {text}"
            );
        }
    }

    #[test]
    fn config_get_returns_hidden_option_only_for_its_exact_name() {
        let config = Config::new();
        assert!(config.get(&[b"key-load-del*"]).is_empty());
        assert_eq!(config.get(&[b"key-load-delay"]).len(), 1);
    }

    #[test]
    fn config_get_returns_an_option_under_the_alias_or_letter_case_that_was_requested() {
        let config = Config::new();
        assert_eq!(config.get(&[b"slave-priority", b"replica-prio*"]).len(), 2);
        assert_eq!(
            config.get(&[b"PORT", b"port"]),
            [(b"PORT".to_vec(), b"6379".to_vec())]
        );
        assert!(config.get(&[b"nonsense"]).is_empty());
    }
}
