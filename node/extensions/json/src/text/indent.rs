//! The `INDENT`, `NEWLINE` and `SPACE` options of `JSON.GET`.

use shoal_keyspace::extension::Error;

use super::scan;
use crate::limits::Budget;

/// The whitespace to insert into canonical text.
#[derive(Debug, Default)]
pub(crate) struct Whitespace<'a> {
    pub(crate) indent: &'a [u8],
    pub(crate) newline: &'a [u8],
    pub(crate) space: &'a [u8],
}

impl Whitespace<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.indent.is_empty() && self.newline.is_empty() && self.space.is_empty()
    }

    /// Returns `text` with the whitespace. Charges the whitespace to `budget` before it allocates.
    pub(crate) fn apply(&self, text: &[u8], budget: &mut Budget) -> Result<Vec<u8>, Error> {
        let mut added = 0_usize;
        self.for_each_gap(text, |_, first, indents| {
            let indentation = self.indent.len().saturating_mul(indents);
            added = added.saturating_add(indentation.saturating_add(first.len()));
        });
        budget.spend_reply(added)?;
        // The whitespace is in the result, and again in the reply.
        budget.spend_memory(added.saturating_mul(2).saturating_add(text.len()))?;

        let mut out = Vec::with_capacity(text.len() + added);
        let mut copied = 0;
        self.for_each_gap(text, |at, first, indents| {
            out.extend_from_slice(&text[copied..at]);
            copied = at;
            out.extend_from_slice(first);
            if !self.indent.is_empty() {
                (0..indents).for_each(|_| out.extend_from_slice(self.indent));
            }
        });
        out.extend_from_slice(&text[copied..]);
        Ok(out)
    }

    /// Calls `gap` with each offset that takes whitespace, the newline or space to insert there,
    /// and the number of indents that follow.
    fn for_each_gap(&self, text: &[u8], mut gap: impl FnMut(usize, &[u8], usize)) {
        let (mut at, mut depth) = (0, 0);
        while let Some(&byte) = text.get(at) {
            at += 1;
            match byte {
                b'"' => at = scan::string_end(text, at - 1),
                b'[' | b'{' if scan::is_closer(text[at]) => at += 1,
                b'[' | b'{' => {
                    depth += 1;
                    gap(at, self.newline, depth);
                }
                b']' | b'}' => {
                    depth -= 1;
                    gap(at - 1, self.newline, depth);
                }
                b',' => gap(at, self.newline, depth),
                b':' => gap(at, self.space, 0),
                _ => {}
            }
        }
    }
}
