//! Fuzzes a primary's sync set with four replicas, a clock, and an ideal cluster record.
//!
//! The search in `shoal-coordinator` covers every short sequence of events without a clock. This
//! target covers long ones, and liveness. These properties must hold:
//!
//! - Every node that is or may become a member has acknowledged the commit offset.
//! - The commit offset never decreases, and advances only with the minimum number of replicas.
//! - A barrier lies beyond the end of the stream.
//! - A proposal includes the primary, is the only one for its revision, and removes no member that
//!   the minimum requires.
//! - Once the faults end, all replicas join, all barriers commit, and the markers stop.
#![no_main]

use std::collections::BTreeMap;
use std::time::Duration;

use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shoal_replication::{ShardState, SyncIdentity, SyncMembers, SyncNode, SyncRequest, SyncSet};
use shoal_slots::{Epoch, Incarnation, Instant, NodeId, ReplOffset, ShardId};

const REPLICAS: u8 = 4;
const PRIMARY: NodeId = NodeId::ZERO;
const TIMEOUT: Duration = Duration::from_secs(1);
const STEPS_MAX: usize = 500;

/// A `u8` selects a replica or a link, modulo their number.
#[derive(Arbitrary, Debug)]
enum Step {
    /// Advances the time by this multiple of 10 ms.
    Wait(u8),
    /// Executes a write of this many bytes, or a read.
    Execute(u8),
    /// Syncs the primary's stream to its disk.
    Fsync,
    /// Acknowledges all but the last `lag` bytes.
    Acknowledge {
        link: u8,
        lag: u8,
    },
    AcknowledgeAll,
    /// Opens a link. A `late` handshake comes from the replica's previous incarnation.
    Connect {
        replica: u8,
        is_eligible: bool,
        late: bool,
    },
    Disconnect(u8),
    /// Gives a replica a new incarnation, and leaves its links half-open.
    Restart(u8),
    Suspect(u8),
    /// Changes the revision, with or without the proposed members.
    Decide(bool),
    SetMinimum(u8),
}

fn id(replica: u8) -> NodeId {
    NodeId::parse(&[b'a' + replica % REPLICAS; 40]).unwrap()
}

struct Shard {
    node: SyncNode,
    now: Instant,
    end: ReplOffset,
    stored: ReplOffset,
    barrier: ReplOffset,
    committed: ReplOffset,
    proposal: Option<SyncMembers>,
    links: Vec<SyncIdentity>,
    /// For each replica, the end of the stream when each of its earlier incarnations stopped.
    stopped_at: BTreeMap<NodeId, Vec<ReplOffset>>,
    acked: BTreeMap<(NodeId, Incarnation), ReplOffset>,
}

impl Shard {
    fn new() -> Self {
        let state = ShardState::new(ShardId::parse(&[b'1'; 40]).unwrap(), PRIMARY, Epoch(1));
        let mut node = SyncNode::new(PRIMARY, Incarnation(0), state);
        node.advance(Instant::ORIGIN, true);
        Self {
            node,
            now: Instant::ORIGIN,
            end: ReplOffset(0),
            stored: ReplOffset(0),
            barrier: ReplOffset(0),
            committed: ReplOffset(0),
            proposal: None,
            links: Vec::new(),
            stopped_at: (0..REPLICAS).map(|it| (id(it), Vec::new())).collect(),
            acked: BTreeMap::new(),
        }
    }

    fn set(&mut self) -> &mut SyncSet {
        self.node.set_mut().unwrap()
    }

    fn execute(&mut self, step: &Step) {
        let (now, end) = (self.now, self.end);
        let index = |link: u8| usize::from(link).checked_rem(self.links.len());
        match *step {
            Step::Wait(time) => self.now += Duration::from_millis(10) * time.into(),
            Step::Execute(len) => {
                let end = end.advance(len.into());
                (self.end, self.barrier) = (end, self.set().barrier(end));
                assert!(self.barrier > end);
            }
            Step::Fsync => self.stored = end,
            Step::Acknowledge { link, lag } => {
                if let Some(index) = index(link) {
                    self.acknowledge(index, ReplOffset(end.0.saturating_sub(lag.into())));
                }
            }
            Step::AcknowledgeAll => (0..self.links.len()).for_each(|it| self.acknowledge(it, end)),
            Step::Connect {
                replica,
                is_eligible,
                late,
            } => {
                let current = self.stopped_at[&id(replica)].len() as u64;
                let incarnation = Incarnation(current.saturating_sub(late.into()));
                let identity = SyncIdentity::new(id(replica), incarnation, Epoch(1), is_eligible);
                self.set().connect(now, &identity, end);
                self.links.push(identity);
            }
            Step::Disconnect(link) => {
                if let Some(identity) = index(link).map(|it| self.links.remove(it)) {
                    self.set().disconnect(now, &identity);
                }
            }
            Step::Restart(replica) => self.stopped_at.get_mut(&id(replica)).unwrap().push(end),
            Step::Suspect(replica) => self.set().set_suspects(|node| *node == id(replica)),
            Step::Decide(is_applied) => {
                let mut state = self.node.shard().clone();
                let proposal = self.proposal.take().filter(|_| is_applied);
                state.members = proposal.unwrap_or(state.members);
                state.revision += 1;
                self.node.handle_shard(now, state);
            }
            Step::SetMinimum(count) => {
                let mut state = self.node.shard().clone();
                state.min_replicas = (count % (REPLICAS + 1)).into();
                self.node.handle_shard(now, state);
            }
        }
        self.advance();
        self.check();
    }

    fn acknowledge(&mut self, link: usize, offset: ReplOffset) {
        let (now, end, replica) = (self.now, self.end, self.links[link]);
        let stopped_at = self.stopped_at[&replica.node].get(replica.incarnation.0 as usize);
        let offset = stopped_at.map_or(offset, |last| offset.min(*last));
        let acked = self.acked.entry((replica.node, replica.incarnation));
        acked
            .and_modify(|it| *it = offset.max(*it))
            .or_insert(offset);
        self.set().acknowledge(now, &replica, offset, end);
    }

    fn advance(&mut self) {
        let (now, start, stored) = (self.now, self.end, self.stored);
        self.node.advance(now, true);
        let set = self.node.set_mut().unwrap();
        if set.needs_marker(start) || set.announce_at().is_some_and(|at| at <= now) {
            self.end = start.advance(1);
            set.marker_appended(start..self.end);
        }
        set.advance(now, self.end, stored, TIMEOUT);
        assert!(set.poll_timeout().is_none_or(|at| at > now));
    }

    fn check(&mut self) {
        let (request, committed) = (self.node.poll_request(), self.set().committed());
        let state = self.node.shard();
        if let Some((revision, request)) = request {
            let SyncRequest::SetMembers(members) = request else {
                panic!("a primary that leads has requested {request:?}");
            };
            assert!(revision == state.revision && self.proposal.is_none());
            assert!(members.contains_key(&PRIMARY) && members != state.members);
            let may_be_small = !state.members.is_empty() && members.len() >= state.members.len();
            assert!(members.len() > state.min_replicas || may_be_small);
            self.proposal = Some(members);
        }
        assert!(self.committed <= committed && committed <= self.stored);
        assert!(self.committed == committed || state.members.len() > state.min_replicas);
        self.committed = committed;
        let members = state.members.iter().chain(self.proposal.iter().flatten());
        for (node, incarnation) in members.filter(|(node, _)| **node != PRIMARY) {
            let acked = self.acked.get(&(*node, *incarnation));
            assert!(acked >= Some(&committed), "{node} lacks committed data");
        }
    }

    fn check_recovery(&mut self) {
        for replica in 0..REPLICAS {
            self.execute(&Step::Connect {
                replica,
                is_eligible: true,
                late: false,
            });
        }
        for _ in 0..10 {
            self.execute(&Step::Fsync);
            self.execute(&Step::AcknowledgeAll);
            self.execute(&Step::Decide(true));
            self.execute(&Step::Wait(30));
        }
        let replicas = self.stopped_at.iter().map(|(node, it)| (*node, it.len()));
        let nodes = replicas.chain([(PRIMARY, 0)]);
        let all: SyncMembers = nodes.map(|(id, it)| (id, Incarnation(it as u64))).collect();
        assert_eq!((&self.node.shard().members, &self.proposal), (&all, &None));
        assert!(self.barrier <= self.committed && self.committed == self.end);
        assert!(self.set().announce_at().is_none() && !self.set().lacks_replicas());
    }
}

fuzz_target!(|steps: Vec<Step>| {
    let mut shard = Shard::new();
    for step in steps.iter().take(STEPS_MAX) {
        shard.execute(step);
    }
    shard.check_recovery();
});
