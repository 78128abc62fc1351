//! Lets a transaction find out whether one of its own commands has failed.
//!
//! A transaction continues after an error, and only its client sees that in the reply. The node
//! counts each error, though, so unchanged counts at the end prove that there was none.

use bytes::Bytes;
use shoal_resp::write_command;

use crate::error::Result;
use crate::target::Target;
use crate::writer::Refusal;

const READ_SCRIPT: &[u8] = b"return redis.call('INFO', 'errorstats')";
/// Removes `ARGV[1]` from the list `KEYS[1]` if the counts are still `ARGV[2]`, or returns null.
const REMOVE_SCRIPT: &[u8] = b"\
if redis.call('INFO', 'errorstats') == ARGV[2] then
    return redis.call('LREM', KEYS[1], 1, ARGV[1])
end";
/// The size of the largest usable counts. A node lists at most 128 codes, which are larger.
const LEN_MAX: usize = 1024;

/// The `INFO errorstats` of each primary before a batch.
#[derive(Default)]
pub(super) struct ErrorCounts {
    primaries: Vec<Option<Bytes>>,
    /// Whether a primary has refused the script. Each attempt would add to its ACL log.
    is_refused: bool,
}

impl ErrorCounts {
    pub(super) async fn refresh(&mut self, target: &mut Target) -> Result<()> {
        self.primaries.clear();
        for primary in &mut target.primaries {
            if self.is_refused {
                break;
            }
            let mut bytes = Vec::new();
            write_command(&mut bytes, &[b"EVAL", READ_SCRIPT, b"0"]);
            primary.connection.send(bytes);
            // No error may hold back the batch, whose deletions a full node needs.
            let reply = primary.connection.reply().await?;
            let error = reply.as_error();
            self.is_refused = error.is_some_and(|error| !Refusal::of(error).may_pass());
            let counts = (reply.as_bytes()).filter(|text| error.is_none() && text.len() <= LEN_MAX);
            self.primaries.push(counts.map(Bytes::copy_from_slice));
        }
        Ok(())
    }

    /// Returns a command that acts like `LREM key 1 element` unless `primary` has counted an error
    /// of any client since the refresh. Returns `None` if the primary cannot check that.
    pub(super) fn remove_if_unchanged<'a>(
        &'a self,
        primary: usize,
        key: &'a [u8],
        element: &'a [u8],
    ) -> Option<[&'a [u8]; 6]> {
        let counts = self.primaries.get(primary)?.as_ref()?;
        Some([b"EVAL", REMOVE_SCRIPT, b"1", key, element, counts])
    }
}
