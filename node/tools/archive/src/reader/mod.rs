//! Reads the replication streams of all primaries, through failovers and changes of membership.

mod link;
mod peer;
mod prober;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use shoal_capture::Position;
use shoal_keyspace::Extensions;
use shoal_replication::Primary;
use shoal_slots::{Address, DatabaseSet, Instant, NodeId, ReplId, UnixMillis};

use crate::command::Dialect;
use crate::error::{Error, Result};
use crate::event::{Event, ReadEvent};
use crate::io::{Io, suspend};
use crate::mark::{Mark, TrackId};
use crate::probe::{Member, Probe};
pub(crate) use link::Link;
pub(crate) use peer::Track;
use peer::{Peer, Shared};
use prober::{Answer, Prober};

/// The interval between *surveys*, which ask a node for the members of its cluster.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a survey is outdated. Any node is then surveyed, and not only those that
/// serve slots.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for which a track without a connection and without slots can still be resumed.
const TRACK_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which replicas are queried after a stream has ended, and for how long. The backlog
/// of a promoted replica must hold all writes until the stream resumes.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(20);
const HANDOVER_TIME: Duration = Duration::from_millis(500);

/// The settings of [`Task::read`](crate::Task::read).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReadConfig {
    /// A standalone server, or any node of a cluster.
    pub node: Address,
    /// The settings of each primary's capture. The driver logs in, so they need no credentials.
    pub capture: shoal_capture::Config,
    /// The interval between the marks of a primary. Default: 200 milliseconds.
    pub mark_interval: Duration,
    /// Whether to read the primary of a standalone server that is a replica. Default: `true`.
    pub follows_primary: bool,
    /// Whether to avoid `CLUSTER NODES`, for a user that may not run it. Marks then list no open
    /// slots, and primaries without slots are not read. Default: `false`.
    pub is_restricted: bool,
}

impl ReadConfig {
    /// Returns the default settings.
    #[must_use]
    pub fn new(node: Address) -> Self {
        Self {
            node,
            capture: shoal_capture::Config::default(),
            mark_interval: Duration::from_millis(200),
            follows_primary: true,
            is_restricted: false,
        }
    }
}

pub(crate) async fn run(io: Io, config: ReadConfig) -> Result<()> {
    let mut reader = Reader::open(&io, config).await?;
    loop {
        reader.probe(Flow::Open)?;
        while let Some(event) = reader.next(Flow::Open)? {
            io.emit(Event::Read(event));
        }
        suspend().await;
    }
}

/// The demand for changes.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Flow {
    Open,
    /// The streams stay connected, and are not read.
    Paused,
    /// The streams are disconnected, so that the primaries buffer nothing for them.
    Closed,
}

pub(crate) struct Reader {
    pub(crate) config: ReadConfig,
    /// The clock of the node that was surveyed last, if it permits `TIME`.
    pub(crate) source_time: Option<UnixMillis>,
    shared: Shared,
    /// Only finds the peers, because the address can lead to another node on each connection.
    seed: Prober,
    peers: BTreeMap<NodeId, Peer>,
    /// The nodes in the first survey, or in the last one of a node that serves slots. A node that
    /// lists none of them belongs to another cluster.
    members: BTreeSet<NodeId>,
    /// The current and the previous replication ID of the configured node.
    seed_replids: [Option<ReplId>; 2],
    /// The peer that [`Self::next`] is draining.
    current: NodeId,
    survey_at: Instant,
    /// The time of the last survey of a node that serves slots.
    surveyed: Instant,
    /// Whether any mark has been reported. Until then, a refusal is fatal.
    has_marked: bool,
}

impl Reader {
    /// Finds the nodes. Fails if the configured one does not answer.
    pub(crate) async fn open(io: &Io, config: ReadConfig) -> Result<Self> {
        let mut reader = Self {
            source_time: None,
            shared: Shared {
                io: io.clone(),
                tracks: BTreeMap::new(),
                events: VecDeque::new(),
            },
            seed: Prober::new(config.node.clone()),
            config,
            peers: BTreeMap::new(),
            members: BTreeSet::new(),
            seed_replids: [None; 2],
            current: NodeId::ZERO,
            survey_at: io.now(),
            surveyed: io.now(),
            has_marked: false,
        };
        reader
            .seed
            .start(io, SURVEY_INTERVAL, true, reader.config.is_restricted);
        loop {
            suspend().await;
            if let Some(answer) = reader.seed.poll() {
                let answer = answer?;
                reader.members = answer.members().collect();
                reader.seed_replids = ["master_replid", "master_replid2"]
                    .map(|field| answer.probe.replication.number(field));
                reader.handle_seed(answer);
                return Ok(reader);
            }
        }
    }

    /// Returns whether the source has the node or the history of an earlier reader's mark.
    pub(crate) fn is_source_of(&self, mark: &Mark) -> bool {
        // Shoal's replication IDs name their shard, so they are comparable after any failovers.
        let is_related = |own| Primary::compare_histories(own, mark.replid).is_some();
        self.members.contains(&mark.node) || self.seed_replids.into_iter().flatten().any(is_related)
    }

    /// Adds a track of an earlier reader.
    pub(crate) fn resume(&mut self, id: TrackId, track: Track) {
        self.shared.tracks.insert(id, track);
    }

    /// Replaces the configured node.
    pub(crate) fn relocate(&mut self, node: Address) {
        self.seed = Prober::new(node.clone());
        self.config.node = node.clone();
        if self.peers.contains_key(&NodeId::ZERO) {
            self.locate(NodeId::ZERO, node);
        }
    }

    /// Sends the queries that are due, and handles their replies.
    pub(crate) fn probe(&mut self, flow: Flow) -> Result<()> {
        let io = self.shared.io.clone();
        let relocation = io.mailbox().relocation.take();
        if let Some(node) = relocation {
            self.relocate(node);
        }
        let is_lost = io.is_due(self.surveyed + SURVEY_TIMEOUT);
        if let Some(Ok(answer)) = self.seed.poll()
            && is_lost
        {
            self.handle_seed(answer);
        }
        if is_lost {
            self.seed
                .start(&io, SURVEY_INTERVAL, true, self.config.is_restricted);
        }
        let answers = self
            .peers
            .iter_mut()
            .filter_map(|(id, it)| Some((*id, it.prober.poll()?)));
        for (id, answer) in Vec::from_iter(answers) {
            self.handle_answer(id, answer, flow)?;
        }
        let is_orphaned = |it: &Track| {
            it.detached.is_some_and(|at| io.now() < at + HANDOVER_TIME) && !it.slots.is_empty()
        };
        let expects_promotion = self.shared.tracks.values().any(is_orphaned);
        for peer in self.peers.values_mut() {
            if expects_promotion && peer.prober.is_reachable && !peer.prober.is_primary {
                (peer.prober.extra).get_or_insert(io.now() + HANDOVER_INTERVAL);
            }
            let is_survey = is_lost
                || (peer.has_slots && self.survey_at <= io.now() && peer.prober.is_reachable);
            if peer.prober.start(
                &io,
                self.config.mark_interval,
                is_survey,
                self.config.is_restricted,
            ) && is_survey
            {
                self.survey_at = io.now() + SURVEY_INTERVAL;
            }
            if flow == Flow::Closed {
                peer.disconnect(&mut self.shared, "the store does not keep up");
            }
        }
        let is_obsolete = |it: &Track| {
            it.detached.is_some_and(|at| at + TRACK_TIMEOUT < io.now()) && it.slots.is_empty()
        };
        if let Some((id, _)) = self.shared.tracks.iter().find(|it| is_obsolete(it.1)) {
            self.shared.end(*id);
        }
        Ok(())
    }

    /// Returns the next event. Call it until it returns `None` after each [`Self::probe`].
    pub(crate) fn next(&mut self, flow: Flow) -> Result<Option<ReadEvent>> {
        let mut peers = self.peers.range_mut(self.current..);
        while self.shared.events.is_empty() {
            let Some((id, peer)) = peers.next() else {
                self.current = NodeId::ZERO;
                return Ok(None);
            };
            self.current = *id;
            match peer.read(&mut self.shared, flow == Flow::Open) {
                Err(error @ Error::Refused(..)) if peer.has_slots && !self.has_marked => {
                    return Err(error);
                }
                Err(error) => {
                    peer.fail(&mut self.shared, &error);
                    self.shared
                        .io
                        .wake_at(self.shared.io.now() + HANDOVER_INTERVAL);
                }
                Ok(()) => {}
            }
        }
        let event = self.shared.events.pop_front();
        if let Some(ReadEvent::Mark { mark, .. }) = &event {
            self.has_marked = true;
            for track in self
                .shared
                .tracks
                .values_mut()
                .filter(|it| it.detached.is_some())
            {
                Rc::make_mut(&mut track.slots).subtract(&mark.slots);
            }
        }
        Ok(event)
    }

    /// Returns the address and the unsharded databases of the node that sends a track.
    pub(crate) fn source_of(&self, track: TrackId) -> Option<(&Address, Option<DatabaseSet>)> {
        let peer = self.peers.values().find(|it| it.track() == Some(track))?;
        let stream = peer.stream.as_ref().filter(|it| it.accepted.is_some())?;
        Some((&peer.prober.address, stream.unsharded))
    }

    /// Returns the dialect of the node that sends a track.
    pub(crate) fn dialect_of(&self, track: TrackId, extensions: &Extensions) -> Option<Dialect> {
        let peer = self.peers.values().find(|it| it.track() == Some(track))?;
        Some(Dialect::new(extensions, &peer.prober.server))
    }

    /// Returns the position after the last change of a track, and any keepalive messages.
    pub(crate) fn position(&self, track: TrackId) -> Option<Position> {
        Some(self.shared.tracks.get(&track)?.position)
    }

    /// Returns a lower bound for the time of all further marks, of one track or of all.
    pub(crate) fn next_mark_time(&self, track: Option<TrackId>) -> UnixMillis {
        let peers = self
            .peers
            .values()
            .filter(|it| track.is_none() || it.track() == track);
        let queued = self.shared.events.iter().filter_map(|event| match event {
            ReadEvent::Mark { mark, .. } => Some(mark),
            _ => None,
        });
        let marks = peers.filter_map(|it| it.pending.front()).chain(queued);
        marks.fold(self.shared.io.unix(), |time, mark| time.min(mark.time))
    }

    /// Returns whether a survey has found none of the source's nodes. Before the first track, there
    /// is no data that another cluster could replace.
    fn is_foreign(&self, answer: &Answer) -> bool {
        (self.has_marked || !self.shared.tracks.is_empty())
            && answer.survey.is_some()
            && !answer.members().any(|id| self.members.contains(&id))
    }

    fn handle_seed(&mut self, answer: Answer) {
        if self.is_foreign(&answer) {
            return self.shared.events.push_back(ReadEvent::Failed {
                address: self.config.node.clone(),
                reason: "the address now belongs to another cluster, which is not read".into(),
                is_permanent: false,
            });
        }
        if let Some((_, Some(time))) = answer.survey {
            self.source_time = Some(time);
        }
        match answer.survey {
            Some((members, _)) if answer.is_cluster => self.add_members(members),
            _ => self.locate_standalone(&answer.probe, self.config.node.clone()),
        }
    }

    fn locate_standalone(&mut self, probe: &Probe, address: Address) {
        let primary = probe.primary().filter(|_| self.config.follows_primary);
        self.locate(NodeId::ZERO, primary.unwrap_or(address));
    }

    fn add_members(&mut self, members: Vec<Member>) {
        for Member { id, address, .. } in members {
            // Nodes can disagree on an address, so keep one at which the node has given its ID.
            match self.peers.get_mut(&id) {
                Some(peer) if peer.prober.is_reachable && peer.prober.is_primary => {
                    peer.listed = self.shared.io.now()
                }
                _ => self.locate(id, address),
            }
        }
    }

    fn locate(&mut self, id: NodeId, address: Address) {
        let now = self.shared.io.now();
        let peer = self
            .peers
            .entry(id)
            .or_insert_with(|| Peer::new(address.clone(), now));
        peer.listed = now;
        if peer.prober.address != address {
            peer.disconnect(&mut self.shared, "the address has changed");
            *peer = Peer::new(address, now);
        }
    }

    fn remove(&mut self, id: NodeId) {
        if let Some(mut peer) = self.peers.remove(&id) {
            peer.disconnect(&mut self.shared, "the node has left the cluster");
        }
    }

    fn handle_answer(&mut self, id: NodeId, answer: Result<Answer>, flow: Flow) -> Result<()> {
        let (now, known) = (self.shared.io.now(), self.peers.len());
        if answer
            .as_ref()
            .is_ok_and(|it| self.is_foreign(it) && !it.members().any(|it| it == id))
        {
            self.remove(id);
        }
        let Some(peer) = self.peers.get_mut(&id) else {
            return Ok(());
        };
        let mut answer = match answer {
            Ok(answer) => answer,
            Err(error @ Error::Refused(..)) if !self.has_marked && peer.prober.is_primary => {
                return Err(error);
            }
            Err(error) => {
                peer.report(&mut self.shared, &error);
                peer.pending.retain(|_| peer.stream.is_some());
                return Ok(());
            }
        };
        let mark = answer.probe.mark.take();
        peer.has_slots = mark.as_ref().is_some_and(|it| !it.slots.is_empty());
        let is_trusted = peer.has_slots && answer.probe.is_serving();
        match mark {
            Some(mark) if mark.node != id => {
                self.remove(id);
                return Ok(());
            }
            Some(mark) => self.handle_mark(mark, &answer, flow),
            None => {
                peer.disconnect(&mut self.shared, "the node has become a replica");
                peer.pending.clear();
                if !answer.is_cluster {
                    let address = peer.prober.address.clone();
                    self.locate_standalone(&answer.probe, address);
                }
            }
        }
        if is_trusted && answer.probe.cluster.number("cluster_known_nodes") > Some(known) {
            self.survey_at = now;
        }
        if is_trusted && answer.survey.is_some() {
            self.members = answer.members().collect();
        }
        if let Some((members, time)) = answer.survey {
            self.source_time = time.or(self.source_time);
            self.add_members(members);
            if is_trusted {
                self.surveyed = now;
                // A removed node may join another cluster, whose data must not be read.
                let gone = self
                    .peers
                    .iter()
                    .filter(|it| *it.0 != id && it.1.listed + SURVEY_TIMEOUT < now);
                for id in Vec::from_iter(gone.map(|it| *it.0)) {
                    self.remove(id);
                }
            }
        }
        Ok(())
    }

    fn handle_mark(&mut self, mark: Mark, answer: &Answer, flow: Flow) {
        let (now, id) = (self.shared.io.now(), mark.node);
        let layout = answer.probe.layout();
        // A promoted replica can have writes from after a conversion before it knows the result.
        if !layout.closed.is_empty() {
            return;
        }
        // The two halves of a slot that is split between nodes should be close in time.
        for (_, target) in mark.migrating.iter().filter(|_| !answer.is_extra) {
            if let Some(target) = self.peers.get_mut(target) {
                target.prober.extra = Some(now + Duration::from_millis(1));
            }
        }
        let Some(mut peer) = self.peers.remove(&id) else {
            return;
        };
        if let Some(stream) = &peer.stream {
            let has_other_id = stream.position().is_some_and(|it| it.replid != mark.replid);
            // Only the version shows a conversion there and back.
            if (stream.unsharded, stream.layout_version) != (mark.unsharded, layout.version) {
                peer.disconnect(&mut self.shared, "the unsharded databases have changed");
            } else if has_other_id && stream.accepted < Some(answer.asked) {
                peer.disconnect(&mut self.shared, "the replication ID has changed");
            }
        }
        if peer.stream.is_none() && peer.retry_at <= now && flow == Flow::Open {
            let track = self.track_for(&mark, &answer.probe);
            // A track must not fork, so take it from a former primary.
            for other in self
                .peers
                .values_mut()
                .filter(|it| track.is_some() && it.track() == track)
            {
                other.disconnect(&mut self.shared, "a replica has been promoted");
            }
            peer.connect(
                &mut self.shared,
                &self.config.capture,
                track,
                mark.unsharded,
                layout.version,
            );
        }
        let is_accepted = peer.stream.as_ref().is_some_and(|it| it.accepted.is_some());
        if answer.probe.is_serving() && (peer.has_slots || is_accepted) {
            peer.queue(mark);
        } else if !is_accepted && flow == Flow::Open {
            peer.pending.clear();
        }
        self.peers.insert(id, peer);
    }

    /// Returns a track that the node's history includes.
    fn track_for(&self, mark: &Mark, probe: &Probe) -> Option<TrackId> {
        let (info, version) = (&probe.replication, probe.layout().version);
        let found = self.shared.tracks.iter().find(|(id, track)| {
            let Position { replid, offset, .. } = track.position;
            let is_inherited = info.number("master_replid2") == Some(replid)
                && info.number("second_repl_offset") > Some(offset.0)
                && !mark.slots.is_empty();
            let is_own = replid == mark.replid && track.detached.is_some();
            track.unsharded == mark.unsharded && id.has_layout(version) && (is_own || is_inherited)
        });
        found.map(|(id, _)| *id)
    }
}
