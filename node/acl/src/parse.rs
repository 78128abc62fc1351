//! Validation of names, and grouping of arguments into rules.

/// Returns whether `text` is a valid user name or pattern. Whitespace and NUL bytes are invalid,
/// because they would make an ACL file unparsable.
#[must_use]
pub fn is_name(text: &[u8]) -> bool {
    // Match C's `isspace`, as Redis does. `is_ascii_whitespace` would miss the vertical tab.
    let forbidden = |byte: &u8| matches!(byte, 0 | b' ' | b'\t'..=b'\r');
    !text.iter().any(forbidden)
}

/// Converts arguments to ACL rules, joining the arguments of a selector in parentheses. For
/// example, `(+get` and `~a)` become the single rule `(+get ~a)`.
///
/// # Errors
/// Returns the index of the argument that opens an unclosed selector.
pub(crate) fn merge(args: &[&[u8]]) -> Result<Vec<Vec<u8>>, usize> {
    let mut rules: Vec<Vec<u8>> = Vec::with_capacity(args.len());
    let mut open: Option<(usize, Vec<u8>)> = None;
    for (index, arg) in args.iter().enumerate() {
        let ends = arg.ends_with(b")");
        if let Some((_, selector)) = &mut open {
            selector.push(b' ');
            selector.extend_from_slice(arg);
            if ends {
                rules.extend(open.take().map(|(_, selector)| selector));
            }
        } else if arg.starts_with(b"(") && !ends {
            open = Some((index, arg.to_vec()));
        } else {
            rules.push(arg.to_vec());
        }
    }
    match open {
        Some((start, _)) => Err(start),
        None => Ok(rules),
    }
}

pub(crate) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_split_across_arguments_is_joined_into_one_rule() {
        let args: [&[u8]; 5] = [b"on", b"(+get", b"~a", b"+set)", b"off"];
        let rules = merge(&args).expect("closed");
        assert_eq!(rules, [&b"on"[..], b"(+get ~a +set)", b"off"]);
        assert_eq!(merge(&[b"on", b"(", b"+get"]), Err(1));
        assert_eq!(merge(&[b")"]).map(|rules| rules.len()), Ok(1));
    }

    #[test]
    fn name_with_whitespace_or_nul_is_invalid() {
        assert!(is_name(b"alice") && is_name(b""));
        for bad in [&b"a b"[..], b"a\n", b"\0", b"\x0b"] {
            assert!(!is_name(bad));
        }
    }
}
