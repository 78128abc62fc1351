//! The BY and GET patterns of SORT, which map an element to a value in another key.

use crate::access::Access;
use crate::ctx::Ctx;
use crate::encodings::collection::Collection;
use crate::encodings::hash::Hash;

/// A parsed BY or GET pattern of SORT: `#`, `prefix*suffix` or `prefix*suffix->field`. The `*` is
/// replaced by the element to form a key name.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pattern<'a> {
    /// `#`, which yields the element itself.
    Element,
    /// `prefix*suffix`, which yields the string at the key formed by replacing `*` with the
    /// element.
    Key { prefix: &'a [u8], suffix: &'a [u8] },
    /// `prefix*suffix->field`, which yields a field of the hash at the key formed by replacing `*`
    /// with the element.
    Field {
        prefix: &'a [u8],
        suffix: &'a [u8],
        field: &'a [u8],
    },
    /// A pattern without `*`, which never yields a value.
    Nothing,
}

impl<'a> Pattern<'a> {
    pub(super) fn new(pattern: &'a [u8]) -> Self {
        if pattern == b"#" {
            return Self::Element;
        }
        let Some((prefix, suffix)) = split_at(pattern, b"*") else {
            return Self::Nothing;
        };
        match split_at(suffix, b"->") {
            Some((suffix, field)) if !field.is_empty() => Self::Field {
                prefix,
                suffix,
                field,
            },
            _ => Self::Key { prefix, suffix },
        }
    }

    /// Evaluates the pattern for `element`. Returns `None` if the resulting key or hash field does
    /// not exist, or if the key has the wrong type.
    pub(super) fn value(&self, ctx: &mut Ctx<'_>, element: &[u8]) -> Option<Vec<u8>> {
        let (prefix, suffix) = match *self {
            Self::Element => return Some(element.to_vec()),
            Self::Nothing => return None,
            Self::Key { prefix, suffix } | Self::Field { prefix, suffix, .. } => (prefix, suffix),
        };
        let key = [prefix, element, suffix].concat();
        let access = Access {
            slot: None,
            hash: None,
            ..ctx.access()
        };
        let location = ctx.keyspace.read_location(access, &key, ctx.effects);
        let entry = ctx.keyspace.entry(location)?;
        match *self {
            Self::Field { field, .. } => {
                let found = Hash::view(entry)?.find(field, ctx.keyspace.hasher())?;
                if found.is_alive(access.now_for_fields()) {
                    return Some(found.value.to_vec());
                }
                ctx.note_field_read(&key, Some(vec![field.to_vec()]));
                None
            }
            _ => entry.string(&mut itoa::Buffer::new()).map(<[u8]>::to_vec),
        }
    }
}

/// Splits `text` around the first occurrence of `separator`.
fn split_at<'a>(text: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = text
        .windows(separator.len())
        .position(|found| found == separator)?;
    Some((text.get(..at)?, text.get(at + separator.len()..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sort_by_pattern_is_split_at_the_star_and_at_the_hash_field_arrow() {
        let parts = |pattern: &'static str| match Pattern::new(pattern.as_bytes()) {
            Pattern::Element => vec!["#"],
            Pattern::Nothing => vec![],
            Pattern::Key { prefix, suffix } => vec![text(prefix), text(suffix)],
            Pattern::Field {
                prefix,
                suffix,
                field,
            } => vec![text(prefix), text(suffix), text(field)],
        };
        for (pattern, expected) in [
            ("#", &["#"][..]),
            ("nosort", &[]),
            ("", &[]),
            ("w_*", &["w_", ""]),
            ("*", &["", ""]),
            ("a*b*c", &["a", "b*c"]),
            ("a*b->f", &["a", "b", "f"]),
            ("a->b*", &["a->b", ""]),
            ("a*->", &["a", "->"]),
            ("a*b->f->g", &["a", "b", "f->g"]),
        ] {
            assert_eq!(parts(pattern), expected, "{pattern}");
        }
    }

    fn text(bytes: &[u8]) -> &str {
        core::str::from_utf8(bytes).unwrap_or_default()
    }
}
