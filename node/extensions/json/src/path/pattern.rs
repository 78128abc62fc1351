//! The regular expressions of the `=~` operator.

use std::collections::BTreeMap;

use regex_lite::{Regex, RegexBuilder};
use shoal_keyspace::extension::Error;

use crate::limits::Budget;

/// The sizes of the compiled form to try, in bytes. Matching takes time in proportion to that size
/// and the length of the subject, and the library reveals the size only by refusing a limit.
const SIZE_LIMITS: [usize; 8] = [
    1 << 9,
    1 << 10,
    1 << 12,
    1 << 14,
    1 << 16,
    1 << 18,
    1 << 21,
    1 << 24,
];
const MAX_TABLE_BYTES: usize = 32 << 20;
const MAX_CACHED: usize = 16;

/// The compiled patterns of one evaluation, each with its steps per byte of the subject.
#[derive(Debug, Default)]
pub(super) struct Patterns(BTreeMap<Vec<u8>, Option<(Regex, usize)>>);

impl Patterns {
    /// Returns whether `subject` contains a match. As in Redis, an invalid or huge pattern
    /// matches nothing.
    pub(super) fn is_match(
        &mut self,
        pattern: &[u8],
        subject: &[u8],
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        if !self.0.contains_key(pattern) {
            if self.0.len() == MAX_CACHED {
                self.0.clear();
            }
            self.0.insert(pattern.to_vec(), compile(pattern, budget)?);
        }
        let Some(Some((regex, steps))) = self.0.get(pattern) else {
            return Ok(false);
        };
        budget.spend(steps.saturating_mul(subject.len() + 1))?;
        Ok(regex.is_match(&String::from_utf8_lossy(subject)))
    }
}

fn compile(pattern: &[u8], budget: &mut Budget) -> Result<Option<(Regex, usize)>, Error> {
    let pattern = String::from_utf8_lossy(pattern);
    for limit in SIZE_LIMITS {
        budget.spend(limit / 16 + pattern.len() * 4)?;
        match RegexBuilder::new(&pattern).size_limit(limit).build() {
            Ok(regex) => {
                // The matcher allocates room for every group in every state.
                let table_bytes = limit.saturating_mul(regex.captures_len());
                if table_bytes > MAX_TABLE_BYTES {
                    break;
                }
                budget.spend(table_bytes / 64)?;
                return Ok(Some((regex, limit / 256)));
            }
            Err(error) if error.to_string().contains("size limit") => {}
            Err(_) => break,
        }
    }
    Ok(None)
}
