//! Sends the RDB file of a disk-based full resync to replicas.

use shoal_replication::Primary;
use shoal_slots::Instant;

use crate::data_plane::base::{DiskPurpose, DiskResult, LogLevel, Outbox, TransferStep};
use crate::disk::{DiskDone, DiskOperation, FileKey, Lane};

/// Sends an RDB file to replicas. The file stays open during the transfer, so a later save that
/// replaces it has no effect on the data sent.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    file: Option<SentFile>,
}

#[derive(Debug)]
struct SentFile {
    key: FileKey,
    len: u64,
    sent: u64,
    /// Whether a disk operation is in progress.
    reading: bool,
}

impl Transfer {
    /// Starts sending the file at `path`.
    pub(crate) fn begin(&mut self, path: String, outbox: &mut Outbox) {
        let key = outbox.new_file_key();
        self.file = Some(SentFile {
            key,
            len: 0,
            sent: 0,
            reading: true,
        });
        let open = DiskOperation::OpenRead { file: key, path };
        submit(key, open, TransferStep::Opened, outbox);
    }

    /// Returns the time at which the transfer can continue, or `None` while it waits for the disk
    /// or a replica.
    pub(crate) fn due(&self, primary: &Primary, now: Instant) -> Option<Instant> {
        let file = self.file.as_ref()?;
        (!file.reading && primary.snapshot_room() > 0).then_some(now)
    }

    /// Reads the next chunk of the file if the replicas can accept more data, or completes the
    /// transfer at the end of the file.
    pub(crate) fn advance(&mut self, primary: &mut Primary, outbox: &mut Outbox) {
        let Some(file) = self.file.as_mut().filter(|file| !file.reading) else {
            return;
        };
        let left = usize::try_from(file.len.saturating_sub(file.sent)).unwrap_or(usize::MAX);
        if left == 0 {
            self.stop(outbox);
            primary.snapshot_done(outbox.now);
        } else if primary.snapshot_room() > 0 {
            file.reading = true;
            let read = DiskOperation::ReadAt {
                file: file.key,
                offset: file.sent,
                len: left.min(outbox.sizes.transfer_read),
            };
            submit(file.key, read, TransferStep::Read, outbox);
        }
    }

    /// Handles the result of a disk operation.
    pub(crate) fn step_done(
        &mut self,
        key: FileKey,
        step: TransferStep,
        result: DiskResult,
        primary: &mut Primary,
        outbox: &mut Outbox,
    ) {
        let Some(file) = self.file.as_mut().filter(|file| file.key == key) else {
            return;
        };
        file.reading = false;
        match (step, result) {
            (TransferStep::Opened, Ok(DiskDone::Opened { len })) => {
                file.len = len;
                primary.snapshot_length(len);
            }
            (TransferStep::Read, Ok(DiskDone::Read { bytes })) if !bytes.is_empty() => {
                file.sent += bytes.len() as u64;
                primary.snapshot_chunk(bytes);
            }
            (_, result) => {
                let text = format!("Sending the RDB file to replicas failed: {result:?}");
                outbox.log(LogLevel::Warning, text);
                self.stop(outbox);
                return primary.snapshot_failed(outbox.now);
            }
        }
        self.advance(primary, outbox);
    }

    /// Ends the transfer and closes the file.
    pub(crate) fn stop(&mut self, outbox: &mut Outbox) {
        if let Some(file) = self.file.take() {
            let close = DiskOperation::Close { file: file.key };
            outbox.submit_disk_op(Lane::Snapshot, close, DiskPurpose::Cleanup);
        }
    }
}

fn submit(file: FileKey, operation: DiskOperation, step: TransferStep, outbox: &mut Outbox) {
    let purpose = DiskPurpose::Transfer { file, step };
    outbox.submit_disk_op(Lane::Snapshot, operation, purpose);
}
