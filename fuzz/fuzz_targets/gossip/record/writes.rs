//! The writes of registers, and the rules for their outcomes.

use shoal_record::{Outcome, Position, Record, Write};

/// Every write that any node has begun. The list survives restarts.
#[derive(Clone, Default)]
pub struct Writes(Vec<Attempt>);

#[derive(Clone)]
struct Attempt {
    node: usize,
    write: Write,
    name: &'static str,
    expected: Position,
    /// A value that no other write has, or `None` for a removal.
    value: Option<[u8; 8]>,
    /// The first certain result that any record has shown.
    outcome: Option<Outcome>,
}

impl Writes {
    /// Begins a write with the version in `record`. Returns `None` if the write is refused.
    pub fn begin(
        &mut self,
        node: usize,
        record: &Record,
        name: &'static str,
        is_removal: bool,
    ) -> Option<Write> {
        let (expected, nonce) = (record.register(name).version, self.0.len() as u64);
        let value = (!is_removal).then(|| nonce.to_be_bytes());
        let bytes = value.as_ref().map(|it| &it[..]);
        let write = Write::new(record, name, expected, bytes, nonce).ok()?;
        self.0.push(Attempt {
            node,
            write: write.clone(),
            name,
            expected,
            value,
            outcome: None,
        });
        Some(write)
    }

    pub fn last_of(&self, node: usize) -> Option<Write> {
        let attempt = self.0.iter().rfind(|it| it.node == node)?;
        Some(attempt.write.clone())
    }

    /// Checks that each write applies at most once, that all records agree on its outcome, and
    /// that no two writes replace the same version.
    pub fn note_committed(&mut self, record: &Record) {
        let mut replaced = Vec::new();
        for attempt in &mut self.0 {
            let register = record.register(attempt.name);
            let is_visible = attempt
                .value
                .is_some_and(|it| register.value.as_deref() == Some(&it));
            let seen = is_visible.then_some(Outcome::Applied(register.version));
            let reported = attempt
                .write
                .outcome(record)
                .filter(|it| *it != Outcome::Unknown);
            for outcome in seen.into_iter().chain(reported) {
                let first = attempt.outcome.get_or_insert(outcome);
                assert_eq!(*first, outcome, "a write has two outcomes");
            }
            if matches!(attempt.outcome, Some(Outcome::Applied(_))) {
                replaced.push((attempt.name, attempt.expected));
            }
        }
        replaced.sort_unstable();
        assert!(
            replaced.is_sorted_by(|one, other| one < other),
            "two writes replace one version"
        );
    }
}
