//! Replicates `CLUSTER SETSLOT` before it takes effect, as Valkey 8 does, so that a replica
//! promoted during resharding knows the migrating slots and their owners.
//!
//! The control plane validates the command, which is then added to the replication stream. Once all
//! replicas have acknowledged it, the control plane applies it. If a replica does not support this
//! (Redis replicas do not), the command is not replicated and takes effect immediately.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_keyspace::Keyspace;
use shoal_replication::{Primary, ReplicaInfo, ReplicaStage};
use shoal_resp::Version;
use shoal_slots::{ClusterView, Instant, ReplOffset, Slot, SlotSet};

use crate::cluster_request;
use crate::cluster_request::{ClusterCall, ClusterRequest};
use crate::data_plane::base::{Outbox, parse_i64};
use crate::data_plane::clients::pause::Pause;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::status;
use crate::data_plane::replication::stream::Stream;
use crate::messages::{Ticket, ToControl};

/// The first major version of Valkey whose replicas accept `CLUSTER SETSLOT`.
const MAJOR_MIN: u32 = 8;

/// How long to wait for replicas if the command has no `TIMEOUT`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);

const NO_REPLICAS: &[u8] = b"-NOREPLICAS Not enough good replicas to write.\r\n";

/// A `CLUSTER SETSLOT` that waits for acknowledgments from replicas.
#[derive(Debug)]
struct SlotChange {
    ticket: Ticket,
    /// The arguments after `CLUSTER SETSLOT`.
    args: Vec<Bytes>,
    /// The replication offset after the command.
    offset: ReplOffset,
    until: Instant,
}

/// Whether nodes.conf durably records which slots are migrating.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum SaveState {
    #[default]
    Saved,
    Unsaved,
    /// The control plane has been asked to save nodes.conf, and has not confirmed it yet.
    Requested,
}

/// Tracks the `CLUSTER SETSLOT` commands in progress. Also tracks whether the slots' migrating
/// state has been saved to nodes.conf.
#[derive(Debug, Default)]
pub(crate) struct SlotChanges {
    waiting: Vec<SlotChange>,
    save_state: SaveState,
    /// The slot named by each `CLUSTER SETSLOT` whose client is still waiting for the reply.
    unanswered: BTreeMap<Ticket, Slot>,
}

impl SlotChanges {
    /// Records a `CLUSTER SETSLOT` that is passed to the control plane.
    pub(crate) fn note_asked(&mut self, ticket: Ticket, slot: Slot) {
        self.unanswered.insert(ticket, slot);
    }

    pub(crate) fn note_answered(&mut self, ticket: Ticket) {
        self.unanswered.remove(&ticket);
    }

    /// Returns `true` if a `CLUSTER SETSLOT` for one of `slots` may still take effect.
    pub(crate) fn is_changing(&self, slots: &SlotSet) -> bool {
        self.unanswered.values().any(|slot| slots.contains(*slot))
    }

    /// Returns whether nodes.conf durably records which slots are migrating.
    pub(crate) fn are_saved(&self) -> bool {
        self.save_state == SaveState::Saved
    }

    pub(crate) const fn note_saved(&mut self, saved: bool) {
        self.save_state = if saved {
            SaveState::Saved
        } else {
            SaveState::Unsaved
        };
    }

    /// Asks the control plane to record the migrating slots in nodes.conf. Does nothing if the file
    /// is up to date or a save has already been requested.
    pub(crate) fn save(&mut self, outbox: &mut Outbox) {
        if self.save_state == SaveState::Unsaved {
            self.save_state = SaveState::Requested;
            outbox.send_to_control(ToControl::SaveMoves);
        }
    }

    /// Returns whether there are online replicas and all of them accept `CLUSTER SETSLOT`.
    pub(crate) fn replicas_accept_setslot(primary: &Primary) -> bool {
        let mut online_replicas = online_replicas(primary).peekable();
        online_replicas.peek().is_some() && online_replicas.all(|info| accepts_setslot(&info))
    }

    /// Records a `CLUSTER SETSLOT` that was just sent to the replicas, and asks them to acknowledge
    /// it.
    pub(crate) fn wait(
        &mut self,
        ticket: Ticket,
        args: Vec<Bytes>,
        primary: &mut Primary,
        now: Instant,
    ) {
        let (_, timeout) = without_timeout(&args);
        self.waiting.push(SlotChange {
            ticket,
            args,
            // Record the offset before `request_acks` adds `REPLCONF GETACK` to the stream. A
            // replica's ACK excludes the `GETACK` itself, so it would not reach an offset recorded
            // afterward.
            offset: primary.offset(),
            until: now + timeout,
        });
        primary.request_acks();
    }

    /// Removes and returns the next `CLUSTER SETSLOT` that all replicas have acknowledged. If this
    /// node has become a replica, every waiting command counts as acknowledged.
    ///
    /// Also drops the commands that have timed out, and replies `NOREPLICAS` to their clients.
    pub(crate) fn next_acknowledged(
        &mut self,
        primary: &Primary,
        is_replica: bool,
        outbox: &mut Outbox,
    ) -> Option<(Ticket, Vec<Bytes>)> {
        let now = outbox.now.instant;
        let is_known = |change: &SlotChange| {
            is_replica || online_replicas(primary).all(|info| info.acked >= change.offset)
        };
        loop {
            let done = |change: &SlotChange| is_known(change) || change.until <= now;
            let at = self.waiting.iter().position(done)?;
            let change = self.waiting.remove(at);
            let is_known = is_known(&change);
            let SlotChange { ticket, args, .. } = change;
            if is_known {
                return Some((ticket, args));
            }
            outbox.answer(ticket, NO_REPLICAS);
            outbox.send_to_control(ToControl::ToldInVain { args });
        }
    }
}

/// Returns the online replicas, excluding clients that requested only the RDB file.
fn online_replicas(primary: &Primary) -> impl Iterator<Item = ReplicaInfo<'_>> {
    let online = |info: &ReplicaInfo<'_>| info.stage == ReplicaStage::Online;
    let replicas = primary.replicas();
    replicas.filter(move |info| online(info) && !info.snapshot_only)
}

/// Builds the `CLUSTER SETSLOT` command for replicas, without the `TIMEOUT` option.
pub(crate) fn setslot(args: &[Bytes]) -> Vec<&[u8]> {
    let mut command: Vec<&[u8]> = vec![b"CLUSTER", b"SETSLOT"];
    command.extend(without_timeout(args).0.iter().map(|word| &word[..]));
    command
}

/// Converts Valkey's `cluster-slot-states` RDB field to `CLUSTER SETSLOT` argument lists.
pub(crate) fn open_slots(text: &[u8]) -> impl Iterator<Item = Vec<Bytes>> {
    text.split(|byte| *byte == b',').filter_map(open_slot)
}

fn accepts_setslot(info: &ReplicaInfo<'_>) -> bool {
    info.major_version() >= Some(MAJOR_MIN)
}

/// Splits off a trailing `TIMEOUT ms`, and returns the other arguments and the timeout.
fn without_timeout(args: &[Bytes]) -> (&[Bytes], Duration) {
    if let [rest @ .., name, value] = args
        && name.eq_ignore_ascii_case(b"timeout")
    {
        let millis = parse_i64(value).and_then(|millis| u64::try_from(millis).ok());
        let timeout = millis.filter(|millis| *millis > 0);
        return (rest, timeout.map_or(DEFAULT_TIMEOUT, Duration::from_millis));
    }
    (args, DEFAULT_TIMEOUT)
}

/// Converts one entry of Valkey's `cluster-slot-states` RDB field to `CLUSTER SETSLOT` arguments.
/// For example, `7<abc` becomes `7 IMPORTING abc`, and `7>abc` becomes `7 MIGRATING abc`.
fn open_slot(text: &[u8]) -> Option<Vec<Bytes>> {
    let at = text.iter().position(|byte| matches!(byte, b'<' | b'>'))?;
    let (slot, rest) = text.split_at(at);
    let (mark, id) = rest.split_first()?;
    let word: &[u8] = if *mark == b'<' {
        b"IMPORTING"
    } else {
        b"MIGRATING"
    };
    Some([slot, word, id].map(Bytes::copy_from_slice).to_vec())
}

/// Sends `CLUSTER SETSLOT` to the replicas before the command takes effect on this node.
pub(crate) struct SlotReplicator<'a> {
    pub(crate) slot_changes: &'a mut SlotChanges,
    pub(crate) primary: &'a mut Primary,
    pub(crate) stream: &'a mut Stream,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) upstream: &'a Option<Box<PrimaryLink>>,
    pub(crate) pause: &'a Pause,
    pub(crate) view: &'a ClusterView,
    pub(crate) keyspace: &'a Keyspace,
}

impl SlotReplicator<'_> {
    /// Returns whether there are replicas and all of them accept `CLUSTER SETSLOT`.
    pub(crate) fn can_replicate_setslot(&self) -> bool {
        // A primary that is paused for a manual failover cannot replicate the command, because its
        // replication offset must stay fixed.
        self.upstream.is_none()
            && !self.pause.for_failover()
            && SlotChanges::replicas_accept_setslot(self.primary)
    }

    /// Sends a `CLUSTER SETSLOT` that the control plane has accepted to the replicas.
    pub(crate) fn replicate(&mut self, ticket: Ticket, args: Vec<Bytes>) {
        // If the command can no longer be replicated, apply it immediately. The replicas may have
        // disconnected, or a failover may have begun, while the control plane was validating it.
        if !self.can_replicate_setslot() {
            return self.commit(ticket, args);
        }
        self.stream.feed_replicas(0, &setslot(&args), self.primary);
        let now = self.outbox.now.instant;
        self.slot_changes.wait(ticket, args, self.primary, now);
        self.poll();
    }

    /// Sends the replicas a `CLUSTER SETSLOT` for each argument list in `open`, so that they learn
    /// which slots are migrating or importing, for example after a full resync.
    pub(crate) fn replicate_open_slots(&mut self, open: &[Vec<Bytes>]) {
        if self.can_replicate_setslot() {
            for args in open {
                self.stream.feed_replicas(0, &setslot(args), self.primary);
            }
        }
    }

    /// Applies the `CLUSTER SETSLOT` commands that all replicas have acknowledged, and fails those
    /// that timed out.
    pub(crate) fn poll(&mut self) {
        let is_replica = self.upstream.is_some();
        while let Some((ticket, args)) =
            self.slot_changes
                .next_acknowledged(self.primary, is_replica, self.outbox)
        {
            self.commit(ticket, args);
        }
    }

    /// Asks the control plane to apply a `CLUSTER SETSLOT` and to answer the client.
    fn commit(&mut self, ticket: Ticket, args: Vec<Bytes>) {
        let request = ClusterRequest::SetSlot {
            keys_here: keys_in_named_slot(self.keyspace, &args),
            replicas_know: true,
            args,
        };
        self.outbox.send_to_control(ToControl::Cluster(ClusterCall {
            ticket,
            request,
            // Use placeholders for the client's RESP version and connection type. Neither affects
            // the reply to `CLUSTER SETSLOT`, which is `OK` or an error.
            version: Version::default(),
            tls: false,
            outside: false,
            ipv6: false,
            keys: self.keyspace.total_keys() as u64,
            replication: status(
                self.primary,
                self.upstream.as_deref(),
                self.view,
                self.keyspace,
            ),
        }));
    }
}

/// Returns the number of keys in the slot that the arguments of `CLUSTER SETSLOT` name.
pub(crate) fn keys_in_named_slot(keyspace: &Keyspace, args: &[Bytes]) -> u64 {
    let slot = cluster_request::slot(args.first().map(|slot| &slot[..]));
    slot.map_or(0, |slot| keyspace.count_keys_in_slot(slot) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_option_of_cluster_setslot_is_split_from_the_other_arguments() {
        let args = |text: &str| -> Vec<Bytes> {
            let args = text.split(' ');
            args.map(|word| Bytes::copy_from_slice(word.as_bytes()))
                .collect()
        };
        let (plain, timed) = (args("5 NODE id"), args("5 NODE id timeout 300"));
        assert_eq!(without_timeout(&plain), (&plain[..], DEFAULT_TIMEOUT));
        let expected = (&plain[..], Duration::from_millis(300));
        assert_eq!(without_timeout(&timed), expected);
    }

    #[test]
    fn slot_migration_state_in_a_valkey_rdb_file_is_converted_to_setslot_arguments() {
        let args = |text: &[u8]| open_slot(text).map(|args| args.join(&b' '));
        assert_eq!(args(b"7<abc").as_deref(), Some(&b"7 IMPORTING abc"[..]));
        assert_eq!(args(b"7>abc").as_deref(), Some(&b"7 MIGRATING abc"[..]));
        assert_eq!(args(b""), None);
    }
}
