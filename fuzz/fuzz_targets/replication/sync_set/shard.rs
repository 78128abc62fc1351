//! The nodes of the shard, the replication links between them, and the checks that involve all
//! nodes.

use std::time::Duration;

use shoal_replication::{SyncIdentity, SyncMembers, SyncRequest};
use shoal_slots::{Instant, ReplOffset};

use super::node::{Node, Recovery};
use super::stream::{Clients, Stream};
use super::sync_driver::clocks;
use super::voters::Voters;
use super::{SIZE, id};

pub const TICK: Duration = Duration::from_millis(100);
/// The number of links above which the oldest one is closed.
const LINKS_MAX: usize = 16;
/// The number of rounds within which all pending work must end without time advancing.
const ROUNDS_MAX: usize = 50;
/// The number of ticks within which the shard must recover after all faults are repaired.
const RECOVERY_TICKS: usize = 16;

/// A replica and a primary.
type Pair = (usize, usize);

pub struct Shard {
    pub voters: Voters,
    pub stalls: Stalls,
    nodes: [Node; SIZE],
    /// The links that are open at the primary's end.
    links: Vec<Link>,
    clients: Clients,
    now: Instant,
}

/// The work that [`Shard::run`] leaves undone.
#[derive(Default)]
pub struct Stalls {
    pub networks: [bool; SIZE],
    pub disks: [bool; SIZE],
    pub voters: bool,
}

impl Stalls {
    pub fn end(&mut self, node: usize) {
        (self.networks[node], self.disks[node]) = (false, false);
    }
}

struct Link {
    replica: usize,
    primary: usize,
    identity: SyncIdentity,
    /// Whether the replica's end is open. Its last acknowledgment can still arrive afterwards.
    is_open: bool,
    /// The snapshot that the replica has yet to load.
    snapshot: Option<Stream>,
    /// The last acknowledgments that the replica has sent and that the primary has received.
    sent: ReplOffset,
    received: ReplOffset,
}

impl Shard {
    pub fn new() -> Self {
        let voters = Voters::new();
        let mut shard = Self {
            nodes: std::array::from_fn(|node| Node::new(id(node), voters.state.clone())),
            voters,
            stalls: Stalls::default(),
            links: Vec::new(),
            clients: Clients::default(),
            now: Instant::ORIGIN,
        };
        shard.wait(0);
        shard
    }

    /// Passes an input to a node, and checks the result.
    pub fn input<T>(&mut self, node: usize, input: impl FnOnce(&mut Node) -> T) -> T {
        let result = input(&mut self.nodes[node]);
        self.advance(node);
        result
    }

    pub fn wait(&mut self, ticks: usize) {
        self.now += TICK * ticks as u32;
        (0..SIZE).for_each(|node| self.advance(node));
    }

    pub fn run(&mut self, ticks: usize) {
        self.settle();
        for _ in 0..ticks {
            self.wait(1);
            self.settle();
        }
    }

    pub fn execute(&mut self, node: usize, is_write: bool) {
        let state = &mut self.nodes[node];
        if state.is_running() {
            (state.driver).execute(&mut state.stream, &mut self.clients, is_write);
            self.advance(node);
        }
    }

    pub fn restart(&mut self, node: usize, recovery: Recovery) {
        self.abandon_link(node);
        self.links.retain(|link| link.primary != node);
        self.input(node, |it| it.restart(recovery));
    }

    /// Gives the record to a node. Returns `false` if the node has it already.
    pub fn learn(&mut self, node: usize) -> bool {
        let (mut state, known) = (self.voters.state.clone(), self.nodes[node].shard());
        state.has_earlier_proposal = known.has_earlier_proposal && known.revision == state.revision;
        let (is_new, now) = (state != *known, self.now);
        if is_new {
            self.input(node, |it| it.driver.node.handle_shard(now, state));
        }
        is_new
    }

    /// Proposes the promotion of a member, or of any replica while the set is empty. The control
    /// plane may not know yet that the member has discarded its data.
    pub fn propose_promotion(&mut self, node: usize) {
        let state = &self.nodes[node];
        let (shard, sync) = (state.shard(), &state.driver.node);
        if (!state.is_primary() || shard.is_vacant)
            && (sync.is_member() || shard.members.is_empty())
        {
            let request = SyncRequest::Reelect(sync.incarnation());
            self.propose(node, shard.revision, request);
        }
    }

    /// Replaces the link of a replica. Returns whether the primary has granted a resync.
    pub fn connect(&mut self, (replica, primary): Pair, is_full: bool) -> bool {
        if self.nodes[replica].is_primary() || !self.nodes[replica].is_running() {
            return false;
        }
        self.abandon_link(replica);
        let (ours, theirs) = (&self.nodes[replica].stream, &self.nodes[primary].stream);
        let is_partial = !is_full && ours.end().0 > 0 && theirs.starts_with(ours);
        let snapshot = (!is_partial).then(|| theirs.clone());
        let Some(link) = self.accept((replica, primary), self.nodes[replica].identity()) else {
            return false;
        };
        (link.is_open, link.snapshot) = (true, snapshot);
        self.advance(primary);
        self.advance(replica);
        true
    }

    pub fn deliver_late_handshake(&mut self, (replica, primary): Pair) {
        if let Some(identity) = self.nodes[replica].previous.filter(|_| replica != primary) {
            self.accept((replica, primary), identity);
            self.advance(primary);
        }
    }

    /// Lets a replica take the next step on its link. Returns `false` if there is none.
    pub fn receive(&mut self, replica: usize) -> bool {
        let Some(index) = self.open_link(replica) else {
            return false;
        };
        let link = &mut self.links[index];
        let nodes = self.nodes.get_disjoint_mut([replica, link.primary]);
        let [node, primary] = nodes.unwrap();
        match &link.snapshot {
            None if node.stream.end() == primary.stream.end() => return false,
            None => node.stream.clone_from(&primary.stream),
            Some(_) if !node.is_running() => return false,
            Some(_) if node.is_discarded() => {
                node.stream = link.snapshot.take().unwrap();
                node.driver.node.finish_resync();
            }
            Some(_) => {
                node.driver.node.begin_resync();
                node.stream = Stream::default();
            }
        }
        self.advance(replica);
        true
    }

    /// Delivers the acknowledgments on all links of a replica. Returns `false` if there is none.
    pub fn acknowledge(&mut self, replica: usize) -> bool {
        let mut is_delivered = false;
        let is_pending = |link: &&mut Link| link.replica == replica && link.received != link.sent;
        while let Some(link) = self.links.iter_mut().find(is_pending) {
            (link.received, is_delivered) = (link.sent, true);
            let (now, primary, identity, offset) =
                (self.now, link.primary, link.identity, link.sent);
            self.input(primary, |it| {
                (it.driver).acknowledge(now, &identity, offset, it.stream.end());
            });
        }
        is_delivered
    }

    /// Closes the replica's end of its link.
    pub fn abandon_link(&mut self, replica: usize) {
        if let Some(index) = self.open_link(replica) {
            self.links[index].is_open = false;
        }
    }

    pub fn close_oldest_link(&mut self, replica: usize) {
        if let Some(index) = self.links.iter().position(|it| it.replica == replica) {
            self.close(index);
        }
    }

    /// Repairs all faults except half-open links, and checks that the shard recovers if it can.
    pub fn check_recovery(&mut self) {
        self.stalls = Stalls::default();
        for node in 0..SIZE {
            self.abandon_link(node);
            self.input(node, |it| {
                it.cancel_shutdown();
                it.suspect(None);
                it.is_eligible = true;
            });
        }
        for _ in 0..RECOVERY_TICKS {
            self.run(1);
            let state = &self.voters.state;
            if state.is_vacant {
                match self.nodes.iter().position(|it| it.is_electable_in(state)) {
                    Some(member) => self.propose_promotion(member),
                    None => return,
                }
            } else if self.has_recovered() {
                return;
            }
        }
        panic!("the shard does not recover: {:?}", self.voters.state);
    }

    fn has_recovered(&self) -> bool {
        let incarnations = (self.nodes.iter()).map(|it| (it.id, it.driver.node.incarnation()));
        let is_idle = |node: &Node| {
            node.driver.node.set().is_some_and(|set| {
                set.committed() == node.stream.end()
                    && set.announce_at().is_none()
                    && !set.lacks_replicas()
                    && !node.driver.has_replies()
            })
        };
        self.voters.state.members == SyncMembers::from_iter(incarnations)
            && self.nodes.iter().any(is_idle)
    }

    /// Does all pending work that is not stalled.
    fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let mut has_worked = !self.stalls.voters && self.voters.decide(0);
            for node in 0..SIZE {
                if !self.stalls.disks[node] {
                    has_worked |= self.input(node, |it| it.update_file(true) || it.fsync());
                }
                if !self.stalls.networks[node] {
                    has_worked |= self.learn(node) | self.replicate(node);
                }
            }
            if !has_worked {
                return;
            }
        }
        panic!("the work never ends: {:?}", self.voters.state);
    }

    fn replicate(&mut self, replica: usize) -> bool {
        let primary = self.nodes[replica].shard().primary;
        let primary = self.nodes.iter().position(|it| it.id == primary).unwrap();
        if self.stalls.networks[primary] {
            return false;
        }
        if self.open_link(replica).is_none() {
            return self.connect((replica, primary), false);
        }
        self.receive(replica) | self.acknowledge(replica)
    }

    fn open_link(&self, replica: usize) -> Option<usize> {
        let is_open = |link: &Link| link.replica == replica && link.is_open;
        self.links.iter().position(is_open)
    }

    /// Opens the primary's end of a link if the primary grants a resync.
    fn accept(&mut self, (replica, primary): Pair, identity: SyncIdentity) -> Option<&mut Link> {
        if self.links.len() >= LINKS_MAX {
            self.close(0);
        }
        let node = &mut self.nodes[primary];
        (node.driver)
            .accept(self.now, &identity, node.stream.end())
            .then_some(())?;
        self.links.push(Link {
            replica,
            primary,
            identity,
            is_open: false,
            snapshot: None,
            sent: ReplOffset(0),
            received: ReplOffset(0),
        });
        self.links.last_mut()
    }

    fn close(&mut self, index: usize) {
        let (link, now) = (self.links.remove(index), self.now);
        self.input(link.primary, |it| it.driver.disconnect(now, &link.identity));
    }

    fn propose(&mut self, node: usize, revision: u64, request: SyncRequest) {
        self.nodes[node].proposed = Some(revision);
        self.voters.propose(self.nodes[node].id, revision, request);
    }

    /// Performs the effects of a node's last input.
    fn advance(&mut self, node: usize) {
        if self.nodes[node].advance(self.now, &mut self.clients) {
            self.links.retain(|link| link.primary != node);
        }
        if let Some(index) = self.open_link(node) {
            let (link, state) = (&mut self.links[index], &self.nodes[node]);
            link.is_open = !state.is_primary() && link.identity == state.identity();
            if link.is_open && link.snapshot.is_none() && state.is_running() {
                link.sent = link.sent.max(state.stored);
            }
        }
        if let Some((revision, request)) = self.nodes[node].driver.poll_request() {
            self.propose(node, revision, request);
        }
        self.check_copies();
    }

    fn check_copies(&self) {
        let state = &self.voters.state;
        for (index, node) in self.nodes.iter().enumerate() {
            if self.clients.missing_from(&node.stream) == 0 {
                continue;
            }
            assert!(
                !node.driver.leads_in(state.epoch),
                "the primary {index} lacks an acknowledged write"
            );
            let set = node.driver.node.set();
            assert!(
                !set.is_some_and(|set| set.has_lease(clocks(self.now))),
                "the primary {index} has a lease, but lacks an acknowledged write"
            );
            let mut states = self.voters.proposals.iter().chain([state]);
            assert!(
                !states.any(|it| node.is_electable_in(it)),
                "the electable node {index} lacks an acknowledged write"
            );
        }
    }
}
