//! The replication handshake, from PING to the PSYNC reply.
//!
//! The replica first sends PING and waits for the reply. It then pipelines AUTH and REPLCONF, and
//! sends PSYNC once all their replies have arrived.
//!
//! In a cluster, the replica verifies the server's node ID before it sends PSYNC. Another server
//! may have taken over the primary's address, and a full resync from that server would overwrite
//! the last copy of the shard's data. The ID is verified with `CLUSTER MYID`, or by the caller
//! through `Replica::confirm_primary`.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_resp::write_command;
use shoal_slots::{NodeId, Now};

use super::{Phase, Replica};
use crate::error::LineError;
use crate::event::{DisconnectReason, ReplicaEvent};
use crate::psync::{PsyncReply, PsyncRequest};
use crate::replconf::write_identity;

/// The kind of reply that the handshake is waiting for. Each variant stands for the reply to one
/// handshake command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Reply {
    Ping,
    Auth,
    /// The reply to a REPLCONF command. An error is ignored, and the handshake continues.
    Replconf,
    /// The reply to the REPLCONF command with the [`SyncIdentity`](crate::SyncIdentity). An error
    /// ends the handshake, because the server would not check the epoch.
    Identity,
    /// The first line of the reply to `CLUSTER MYID`: a bulk header or an error.
    NodeIdHeader,
    /// The second line of the reply to `CLUSTER MYID`, which holds the node ID.
    NodeId,
}

/// The reply of a standalone server to every `CLUSTER` subcommand.
const CLUSTER_DISABLED: &[u8] = b"-ERR This instance has cluster support disabled";

/// The oldest replica version to which Valkey sends hash field TTLs.
const FALLBACK_VERSION: &str = "9.0.0";

impl Replica {
    /// Sets the cluster node ID that the primary must have in subsequent handshakes. `None`, the
    /// default, accepts any server.
    ///
    /// The handshake normally checks the ID with `CLUSTER MYID`. In two cases, it instead waits for
    /// the caller to call [`Replica::confirm_primary`] before it sends PSYNC:
    ///
    /// - The server rejects `CLUSTER MYID`.
    /// - `masteruser` is set. `CLUSTER MYID` is then not sent at all, because a replication user is
    ///   usually not allowed to run it, and the primary would record each denial in `ACL LOG`.
    pub const fn expect_primary(&mut self, node: Option<NodeId>) {
        self.expected = node;
    }

    /// Adds `capa coordinated-failover` to the node ID in subsequent handshakes.
    #[doc(hidden)]
    pub const fn announce_coordinated_failover(&mut self) {
        self.announce_coordinated_failover = true;
    }

    /// Sets whether subsequent handshakes add `capa no-failover` to the node ID.
    #[doc(hidden)]
    pub const fn announce_no_failover(&mut self, is_on: bool) {
        self.announce_no_failover = is_on;
    }

    /// Sets whether subsequent handshakes add `capa foreign-data` to the node ID.
    #[doc(hidden)]
    pub const fn announce_foreign_data(&mut self, is_on: bool) {
        self.announce_foreign_data = is_on;
    }

    /// Sets whether subsequent handshakes add `capa no-keys` to the node ID.
    #[doc(hidden)]
    pub const fn announce_no_keys(&mut self, is_on: bool) {
        self.announce_no_keys = is_on;
    }

    /// Sets whether subsequent handshakes add `capa lost-aof` to the node ID.
    pub const fn announce_lost_aof(&mut self, is_on: bool) {
        self.announce_lost_aof = is_on;
    }

    /// Returns the expected primary while the handshake waits for [`Replica::confirm_primary`].
    #[must_use]
    pub const fn unconfirmed_primary(&self) -> Option<NodeId> {
        match self.phase {
            Phase::AwaitingConfirmation => self.expected,
            _ => None,
        }
    }

    /// Confirms that the connected server is the expected primary, so that the handshake proceeds
    /// to PSYNC. Does nothing unless the handshake is waiting for this confirmation.
    ///
    /// The caller must have verified the primary's identity after the replication connection was
    /// opened. For example, wait until [`Replica::unconfirmed_primary`] returns a node ID. Then
    /// send that node a cluster bus PING, and call this method when it replies.
    pub fn confirm_primary(&mut self) {
        if matches!(self.phase, Phase::AwaitingConfirmation) {
            self.request_sync();
        }
    }

    pub(super) fn begin_handshake(&mut self) {
        let mut ping = Vec::new();
        write_command(&mut ping, &[b"PING"]);
        self.send(ping);
        self.introduced = false;
        self.identified = false;
        self.partial.clear();
        self.phase = Phase::Handshake(VecDeque::from([Reply::Ping]));
    }

    pub(super) fn handle_reply(&mut self, now: Now, line: Bytes) {
        let Phase::Handshake(awaited) = &mut self.phase else {
            return;
        };
        let failure = match awaited.pop_front() {
            Some(Reply::Ping) if !is_acceptable_ping_reply(&line) => {
                Some(DisconnectReason::Refused(line))
            }
            Some(Reply::Auth) if line.starts_with(b"-") => {
                Some(DisconnectReason::AuthRefused(line))
            }
            Some(Reply::Identity) if line.starts_with(b"-") => {
                Some(DisconnectReason::Refused(line))
            }
            Some(Reply::NodeIdHeader) if line.starts_with(CLUSTER_DISABLED) => {
                Some(DisconnectReason::WrongPrimary { found: None })
            }
            Some(Reply::NodeIdHeader) if line.starts_with(b"$") => {
                awaited.push_front(Reply::NodeId);
                None
            }
            Some(Reply::NodeId) => match NodeId::parse(&line).ok() {
                None => Some(DisconnectReason::Line(LineError::Unexpected)),
                found if found != self.expected => Some(DisconnectReason::WrongPrimary { found }),
                Some(_) => {
                    self.identified = true;
                    None
                }
            },
            _ => None,
        };
        let all_answered = awaited.is_empty();
        if failure.is_some() {
            self.disconnect(now, failure);
        } else if all_answered && self.introduced {
            if self.identified || self.expected.is_none() {
                self.request_sync();
            } else {
                self.phase = Phase::AwaitingConfirmation;
            }
        } else if all_answered {
            self.send_auth_and_replconf();
        }
    }

    /// Pipelines AUTH, the REPLCONF options and, if needed, `CLUSTER MYID`.
    fn send_auth_and_replconf(&mut self) {
        let mut out = Vec::new();
        let mut awaited = VecDeque::new();
        if let Some(credentials) = &self.config.credentials {
            match &credentials.user {
                Some(user) => write_command(&mut out, &[b"AUTH", user, &credentials.password]),
                None => write_command(&mut out, &[b"AUTH", &credentials.password]),
            }
            awaited.push_back(Reply::Auth);
        }
        let mut port = itoa::Buffer::new();
        let port = port.format(self.config.listening_port).as_bytes();
        write_command(&mut out, &[b"REPLCONF", b"listening-port", port]);
        awaited.push_back(Reply::Replconf);
        if let Some(ip) = &self.config.announce_ip {
            write_command(&mut out, &[b"REPLCONF", b"ip-address", ip.as_bytes()]);
            awaited.push_back(Reply::Replconf);
        }
        let mut args = Vec::from([b"REPLCONF".as_slice(), b"capa", b"eof", b"capa", b"psync2"]);
        if self.announce_comparison {
            args.extend([b"capa", crate::comparison::CAPABILITY]);
        }
        if self.config.passive {
            args.extend([b"capa".as_slice(), b"passive"]);
        }
        write_command(&mut out, &args);
        awaited.push_back(Reply::Replconf);
        let fallback = self.announce_fallback.then_some(FALLBACK_VERSION);
        if let Some(version) = self.config.announce_version.as_deref().or(fallback) {
            write_command(&mut out, &[b"REPLCONF", b"version", version.as_bytes()]);
            awaited.push_back(Reply::Replconf);
        }
        if let Some(id) = &self.config.node_id {
            let mut args = Vec::from([
                b"REPLCONF".as_slice(),
                b"set-cluster-node-id",
                id.as_bytes(),
            ]);
            if self.announce_coordinated_failover {
                args.extend([b"capa".as_slice(), b"coordinated-failover"]);
            }
            if self.announce_no_failover {
                args.extend([b"capa".as_slice(), b"no-failover"]);
            }
            if self.announce_no_keys {
                args.extend([b"capa".as_slice(), b"no-keys"]);
            }
            if self.announce_lost_aof {
                args.extend([b"capa".as_slice(), b"lost-aof"]);
            }
            if self.announce_foreign_data {
                args.extend([b"capa".as_slice(), b"foreign-data"]);
            }
            write_command(&mut out, &args);
            awaited.push_back(Reply::Replconf);
        }
        if let Some(identity) = &self.sync.identity {
            write_identity(&mut out, identity);
            awaited.push_back(Reply::Identity);
        }
        let credentials = self.config.credentials.as_ref();
        if self.expected.is_some() && credentials.is_none_or(|it| it.user.is_none()) {
            write_command(&mut out, &[b"CLUSTER", b"MYID"]);
            awaited.push_back(Reply::NodeIdHeader);
        }
        self.introduced = true;
        self.phase = Phase::Handshake(awaited);
        self.send(out);
    }

    fn request_sync(&mut self) {
        let mut request = PsyncRequest::new(self.history.filter(|_| !self.wants_snapshot));
        request.failover = self.hand_over && self.history.is_some();
        let mut out = Vec::new();
        request.write(&mut out);
        self.send(out);
        self.phase = Phase::AwaitingPsync;
    }

    pub(super) fn handle_psync_reply(&mut self, now: Now, line: Bytes) {
        let reply = PsyncReply::parse(&line);
        if reply == Ok(PsyncReply::KeepWaiting) {
            return;
        }
        let handing_over = core::mem::take(&mut self.hand_over);
        match reply {
            Ok(PsyncReply::KeepWaiting) => {}
            Ok(PsyncReply::TryLater | PsyncReply::NotSupported) if handing_over => {
                self.disconnect(now, Some(DisconnectReason::HandOverRefused(line)));
            }
            Ok(PsyncReply::FullResync(history)) => {
                self.incoming = Some(history);
                self.phase = Phase::AwaitingPayload { plain: false };
                self.events.push_back(ReplicaEvent::FullSync {
                    history: Some(history),
                });
            }
            Ok(PsyncReply::Continue { replid }) => self.continue_history(now, replid),
            Ok(PsyncReply::TryLater) => self.disconnect(now, Some(DisconnectReason::Refused(line))),
            Ok(PsyncReply::NotSupported) => {
                self.send(b"SYNC\r\n".to_vec());
                self.phase = Phase::AwaitingPayload { plain: true };
            }
            Err(error) => self.disconnect(now, Some(DisconnectReason::Line(error))),
        }
    }

    fn continue_history(&mut self, now: Now, replid: Option<shoal_slots::ReplId>) {
        let Some(history) = &mut self.history else {
            // Without a replication ID and offset, this replica requested a full resync.
            // `+CONTINUE` is not a valid reply to that request.
            self.disconnect(now, Some(DisconnectReason::Line(LineError::Unexpected)));
            return;
        };
        let renamed = replid.filter(|replid| *replid != history.replid);
        if let Some(replid) = renamed {
            history.replid = replid;
        }
        let offset = history.offset;
        self.stream.restart(offset);
        self.events.push_back(ReplicaEvent::Continue { renamed });
        self.start_streaming(now);
    }
}

/// Returns `true` if the reply to PING is a success, or an error that AUTH may resolve. A primary
/// that replies `MISCONF` cannot write to its disk, but can replicate.
fn is_acceptable_ping_reply(line: &[u8]) -> bool {
    let accepted: [&[u8]; 5] = [
        b"+",
        b"-MISCONF",
        b"-NOAUTH",
        b"-NOPERM",
        b"-ERR operation not permitted",
    ];
    accepted.iter().any(|prefix| line.starts_with(prefix))
}
