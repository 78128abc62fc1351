//! Identifies the scripts and transactions that have aborted snapshots, so that only they wait.

use std::collections::VecDeque;

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_resp::Args;

use crate::data_plane::base::MAY_WRITE;

const CULPRITS_MAX: usize = 16;

/// The [fingerprints](fingerprint) of the latest scripts and transactions that caused an abort.
#[derive(Debug, Default)]
pub(super) struct Culprits {
    known: VecDeque<u64>,
    /// The fingerprint of the last command that was admitted during a snapshot, if it has one.
    pub(super) running: Option<u64>,
}

impl Culprits {
    pub(super) fn note_abort(&mut self) {
        if let Some(unit) = self.running.take().filter(|it| !self.contains(*it)) {
            self.known.push_front(unit);
            self.known.truncate(CULPRITS_MAX);
        }
    }

    pub(super) fn contains(&self, unit: u64) -> bool {
        self.known.contains(&unit)
    }
}

/// Returns whether `spec` runs a script that may write.
pub(super) fn runs_writing_script(spec: &CommandSpec) -> bool {
    let scripts =
        Attributes::RUNS_SCRIPT | Attributes::RUNS_CACHED_SCRIPT | Attributes::RUNS_FUNCTION;
    spec.flags.intersects(MAY_WRITE) && attributes(spec).intersects(scripts)
}

/// Returns a hash of the script that a command runs, or else of the command's name. A transaction
/// has the fingerprint of its first write.
pub(super) fn fingerprint(keyspace: &Keyspace, spec: &CommandSpec, args: Args<'_>) -> u64 {
    let script = args.get(1).filter(|_| runs_writing_script(spec));
    keyspace.hash_function()(script.unwrap_or(spec.name.as_bytes()))
}
