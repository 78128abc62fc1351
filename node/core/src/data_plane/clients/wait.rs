//! The condition for which a client is blocked in `WAIT` or `WAITAOF`.
//!
//! A replica's progress is measured by the replication offsets that it reports as applied and as
//! synced. The local AOF's progress is measured in bytes appended. The replication offset would not
//! work for that, because it does not advance on a node without a replication stream.

use shoal_replication::Primary;
use shoal_resp::ReplyWriter;
use shoal_slots::{Instant, ReplOffset};

use super::Clients;
use crate::data_plane::base::ClientId;

pub(crate) const NO_AOF: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// The condition for which a client is blocked in `WAIT` or `WAITAOF`. The offset of the write that
/// it waits for is stored in the client's session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Wait {
    /// The required number of replicas.
    pub(crate) replicas: u64,
    pub(crate) kind: AckKind,
    /// When the command times out, or `None` to wait forever.
    pub(crate) deadline: Option<Instant>,
}

/// The kind of acknowledgment required.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum AckKind {
    /// Replicas must have applied the write in memory (`WAIT`).
    Applied,
    /// Replicas must have synced the write to their AOF (`WAITAOF`).
    Synced {
        /// Whether the local AOF must be synced too.
        local: bool,
    },
}

/// The progress of a client's last write: the number of replicas that have acknowledged it, and
/// whether the local AOF has synced it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Count {
    replicas: u64,
    local: bool,
}

impl Wait {
    /// Counts the replicas that have acknowledged the client's last write, and checks whether the
    /// local AOF has synced that write.
    ///
    /// With synchronous replication, no replica counts until the write is committed.
    pub(crate) fn count(
        &self,
        clients: &Clients,
        client: ClientId,
        primary: &Primary,
        has_synced: impl FnOnce(u64) -> bool,
    ) -> Count {
        let session = clients.get(client);
        let written = session.map(|session| (session.write_offset, session.write_position));
        let (offset, position) = written.unwrap_or_default();
        let replicas = match self.kind {
            _ if !clients.is_committed(offset) => 0,
            AckKind::Applied => primary.count_acked(offset),
            AckKind::Synced { .. } => primary.count_fsynced(offset),
        };
        Count {
            replicas: replicas as u64,
            // This offset stands for a write that a failover may have lost.
            local: offset != ReplOffset(u64::MAX) && has_synced(position),
        }
    }

    pub(crate) const fn is_met(&self, count: Count) -> bool {
        let local = match self.kind {
            AckKind::Synced { local: true } => count.local,
            _ => true,
        };
        local && count.replicas >= self.replicas
    }

    pub(crate) fn answer(&self, count: Count, writer: &mut ReplyWriter<'_>) {
        if matches!(self.kind, AckKind::Synced { .. }) {
            writer.array(2);
            writer.integer(i64::from(count.local));
        }
        writer.integer(i64::try_from(count.replicas).unwrap_or(i64::MAX));
    }

    /// Writes the request with which another node continues the wait.
    pub(super) fn write_request(&self, now: Instant, out: &mut Vec<u8>) {
        let timeout = self.deadline.map_or(0, |at| millis_until(at, now));
        let request = match self.kind {
            AckKind::Applied => format!("WAIT {} {timeout}\r\n", self.replicas),
            AckKind::Synced { local } => {
                format!(
                    "WAITAOF {} {} {timeout}\r\n",
                    u8::from(local),
                    self.replicas
                )
            }
        };
        out.extend_from_slice(request.as_bytes());
    }

    pub(crate) const fn needs_local_aof(&self) -> bool {
        matches!(self.kind, AckKind::Synced { local: true })
    }
}

/// Returns what `WAIT` and `WAITAOF` would report now, as in [`shoal_relay::ClientState`].
pub(crate) fn confirmations(
    clients: &Clients,
    client: ClientId,
    primary: &Primary,
    has_synced: impl Fn(u64) -> bool,
) -> [u64; 3] {
    let [applied, synced] = [AckKind::Applied, AckKind::Synced { local: true }].map(|kind| {
        let (replicas, deadline) = (0, None);
        let wait = Wait {
            replicas,
            kind,
            deadline,
        };
        wait.count(clients, client, primary, &has_synced)
    });
    [applied.replicas, synced.local.into(), synced.replicas]
}

/// Returns a timeout that ends no earlier than `deadline`. It is never 0, which means no timeout.
pub(super) fn millis_until(deadline: Instant, now: Instant) -> u64 {
    u64::try_from(deadline.since(now).as_millis() + 1).unwrap_or(u64::MAX)
}
