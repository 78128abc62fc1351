//! From words to rules: a selector may be spread over several arguments.

/// Whether this can be the name of a user, or a pattern: no spaces, no zero bytes, so that files stay readable.
#[must_use]
pub fn is_name(text: &[u8]) -> bool {
    // As C's isspace sees it, which knows the vertical tab.
    let odd = |byte: &u8| matches!(byte, 0 | b' ' | b'\t'..=b'\r');
    !text.iter().any(odd)
}

/// Puts selectors together whose words came one by one: `(+get`, `~a)` is one rule.
///
/// # Errors
/// The index of the word that begins a selector without an end.
pub(crate) fn merge(words: &[&[u8]]) -> Result<Vec<Vec<u8>>, usize> {
    let mut rules: Vec<Vec<u8>> = Vec::with_capacity(words.len());
    let mut open: Option<(usize, Vec<u8>)> = None;
    for (index, word) in words.iter().enumerate() {
        let ends = word.ends_with(b")");
        if let Some((_, selector)) = &mut open {
            selector.push(b' ');
            selector.extend_from_slice(word);
            if ends {
                rules.extend(open.take().map(|(_, selector)| selector));
            }
        } else if word.starts_with(b"(") && !ends {
            open = Some((index, word.to_vec()));
        } else {
            rules.push(word.to_vec());
        }
    }
    match open {
        Some((start, _)) => Err(start),
        None => Ok(rules),
    }
}

/// Bytes of a client for an error text.
pub(crate) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_may_come_in_several_words() {
        let words: [&[u8]; 5] = [b"on", b"(+get", b"~a", b"+set)", b"off"];
        let rules = merge(&words).expect("closed");
        assert_eq!(rules, [&b"on"[..], b"(+get ~a +set)", b"off"]);
        assert_eq!(merge(&[b"on", b"(", b"+get"]), Err(1));
        assert_eq!(merge(&[b")"]).map(|rules| rules.len()), Ok(1));
    }

    #[test]
    fn names_have_no_spaces() {
        assert!(is_name(b"alice") && is_name(b""));
        for bad in [&b"a b"[..], b"a\n", b"\0", b"\x0b"] {
            assert!(!is_name(bad));
        }
    }
}
