//! Simulated elections with random link delays, slow vote persistence and voter restarts.
//!
//! Every run checks that no epoch has two winners and that every failed primary is replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_replication::*;
use shoal_slots::{Epoch, Instant, NodeId, Now, ReplOffset};

const NODE_TIMEOUT: Duration = Duration::from_millis(2000);

#[derive(Clone, Copy)]
struct Settings {
    timing: Timing,
    shards: usize,
    replicas: usize,
    killed: usize,
    delay_ms_max: u64,
    /// Percentage of vote requests and votes that are lost.
    loss_percent: u64,
    /// Whether voters crash and restart from their persisted state.
    restarts: bool,
}

#[derive(Clone, Copy, Debug)]
enum Body {
    Pong { offset: ReplOffset },
    Fail(NodeId),
    Request { config_epoch: Epoch, force: bool },
    Vote,
    Promoted { shard: usize, config_epoch: Epoch },
}

#[derive(Clone, Copy, Debug)]
struct Message {
    from: usize,
    to: usize,
    epoch: Epoch,
    body: Body,
}

enum Event {
    Arrives(Message),
    LearnsFail {
        node: usize,
        shard: usize,
    },
    Persisted {
        node: usize,
        epoch: Epoch,
        incarnation: u32,
    },
    Restarts(usize),
    Cron,
}

struct Node {
    id: NodeId,
    shard: usize,
    alive: bool,
    epoch: Epoch,
    offset: ReplOffset,
    reported_offsets: BTreeMap<usize, (ReplOffset, Instant)>,
    failed: BTreeMap<usize, Instant>,
    /// The primary and config epoch of each shard, in this node's view.
    view: Vec<(usize, Epoch)>,
    election: Election,
    voter: Voter,
    on_disk: Epoch,
    incarnation: u32,
}

struct Run {
    settings: Settings,
    rng: Pcg64Mcg,
    now: u64,
    sequence: u64,
    queue: BTreeMap<(u64, u64), Event>,
    nodes: Vec<Node>,
    /// The actual primary and config epoch of each shard.
    primaries: Vec<(usize, Epoch)>,
    failed_shards: Vec<usize>,
    links: BTreeMap<(usize, usize), u64>,
    winners: BTreeMap<Epoch, usize>,
    /// When each shard got a new primary, in microseconds after the failure.
    recovered: BTreeMap<usize, u64>,
}

impl Run {
    fn new(seed: u64, settings: Settings) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let count = settings.shards * (1 + settings.replicas);
        let nodes: Vec<Node> = (0..count)
            .map(|index| Node {
                id: NodeId::random(&mut rng),
                shard: index % settings.shards,
                alive: true,
                epoch: Epoch(settings.shards as u64),
                offset: ReplOffset(1000 + rng.next_u64() % 4),
                reported_offsets: BTreeMap::new(),
                failed: BTreeMap::new(),
                view: (0..settings.shards)
                    .map(|shard| (shard, Epoch(shard as u64)))
                    .collect(),
                election: Election::new(settings.timing, seed ^ (index as u64) << 20),
                voter: Voter::new(settings.timing, Epoch(0)),
                on_disk: Epoch(0),
                incarnation: 0,
            })
            .collect();
        let primaries = (0..settings.shards)
            .map(|shard| (shard, Epoch(shard as u64)))
            .collect();
        let mut run = Self {
            settings,
            rng,
            now: 1_000_000,
            sequence: 0,
            queue: BTreeMap::new(),
            nodes,
            primaries,
            failed_shards: (0..settings.killed).collect(),
            links: BTreeMap::new(),
            winners: BTreeMap::new(),
            recovered: BTreeMap::new(),
        };
        run.begin();
        run
    }

    /// Kills the first `killed` primaries. Each node learns of it after a random delay.
    fn begin(&mut self) {
        for shard in 0..self.settings.killed {
            self.nodes[shard].alive = false;
            for node in 0..self.nodes.len() {
                let when = self.now + self.below(self.settings.delay_ms_max * 1000);
                self.push(when, Event::LearnsFail { node, shard });
            }
        }
        for node in self.settings.killed..self.settings.shards {
            if self.settings.restarts {
                let when = self.now + self.below(3_000_000);
                self.push(when, Event::Restarts(node));
            }
        }
        self.push(self.now, Event::Cron);
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.rng.next_u64() % bound.max(1)
    }

    fn now(&self) -> Now {
        Now {
            instant: Instant::from_micros(self.now),
            unix_micros: self.now,
        }
    }

    fn push(&mut self, when: u64, event: Event) {
        self.sequence += 1;
        self.queue.insert((when, self.sequence), event);
    }

    /// Sends a message with a random delay, preserving the order of messages between the two nodes.
    /// Vote requests and votes are dropped with probability `loss_percent`.
    fn send(&mut self, from: usize, to: usize, body: Body) {
        let lossy = matches!(body, Body::Request { .. } | Body::Vote);
        if from == to || (lossy && self.below(100) < self.settings.loss_percent) {
            return;
        }
        let arrives = self.now + self.below(self.settings.delay_ms_max * 1000);
        let last = self.links.entry((from, to)).or_default();
        *last = arrives.max(*last);
        let (when, epoch) = (*last, self.nodes[from].epoch);
        self.push(
            when,
            Event::Arrives(Message {
                from,
                to,
                epoch,
                body,
            }),
        );
    }

    fn broadcast(&mut self, from: usize, body: Body) {
        for to in 0..self.nodes.len() {
            self.send(from, to, body);
        }
    }

    fn run(mut self) -> Self {
        let end = self.now + 120_000_000;
        while self.recovered.len() < self.failed_shards.len() {
            let Some(((when, _), event)) = self.queue.pop_first() else {
                break;
            };
            assert!(when < end, "shards {:?} never recovered", self.missing());
            self.now = when;
            self.handle(event);
        }
        self
    }

    fn missing(&self) -> BTreeSet<usize> {
        self.failed_shards
            .iter()
            .copied()
            .filter(|shard| !self.recovered.contains_key(shard))
            .collect()
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrives(message) if self.nodes[message.to].alive => self.receive(message),
            Event::Arrives(_) => {}
            Event::LearnsFail { node, shard } => self.learn_fail(node, shard),
            Event::Persisted {
                node,
                epoch,
                incarnation,
            } if self.nodes[node].incarnation == incarnation => {
                self.nodes[node].on_disk = self.nodes[node].on_disk.max(epoch);
                self.nodes[node].voter.persisted(epoch);
                self.serve_voter(node);
            }
            Event::Persisted { .. } => {}
            Event::Restarts(node) => {
                let timing = self.settings.timing;
                let it = &mut self.nodes[node];
                it.voter = Voter::new(timing, it.on_disk);
                it.incarnation += 1;
            }
            Event::Cron => {
                for node in 0..self.nodes.len() {
                    self.poll_election(node);
                }
                self.push(self.now + 5_000, Event::Cron);
            }
        }
    }

    fn learn_fail(&mut self, node: usize, shard: usize) {
        // Ignore the failure if this node already knows the shard's new primary.
        if self.nodes[node].view[shard].0 == shard {
            let now = self.now().instant;
            self.nodes[node].failed.entry(shard).or_insert(now);
            self.poll_election(node);
        }
    }

    fn receive(&mut self, message: Message) {
        let Message {
            from,
            to,
            epoch,
            body,
        } = message;
        let now = self.now();
        self.nodes[to].epoch = self.nodes[to].epoch.max(epoch);
        match body {
            Body::Pong { offset } => {
                self.nodes[to]
                    .reported_offsets
                    .insert(from, (offset, now.instant));
                self.poll_election(to);
            }
            Body::Fail(id) => {
                let shard = (0..self.settings.shards)
                    .find(|shard| self.nodes[*shard].id == id)
                    .unwrap();
                self.learn_fail(to, shard);
            }
            Body::Request {
                config_epoch,
                force,
            } => {
                self.nodes[to].election.competing_request_received(epoch);
                self.vote(from, to, epoch, config_epoch, force);
            }
            Body::Vote => {
                let context = self.context(to);
                let voting = self.is_primary(from);
                let id = self.nodes[from].id;
                self.nodes[to]
                    .election
                    .vote_received(now, id, voting, epoch, &context);
                self.serve_election(to);
            }
            Body::Promoted {
                shard,
                config_epoch,
            } => {
                if config_epoch > self.nodes[to].view[shard].1 {
                    self.nodes[to].view[shard] = (from, config_epoch);
                    self.nodes[to].failed.remove(&shard);
                    if self.nodes[to].shard == shard && !self.is_primary(to) {
                        self.nodes[to].election.reset();
                    }
                }
            }
        }
    }

    /// Returns `true` if the node is a primary in its own view.
    fn is_primary(&self, node: usize) -> bool {
        self.nodes[node]
            .view
            .iter()
            .any(|(primary, _)| *primary == node)
    }

    fn vote(&mut self, from: usize, to: usize, epoch: Epoch, config_epoch: Epoch, force: bool) {
        let shard = self.nodes[from].shard;
        let (primary, owner_epoch) = self.nodes[to].view[shard];
        let newer = (owner_epoch > config_epoch).then(|| {
            (
                shoal_slots::Slot::new(0).unwrap(),
                self.nodes[primary].id,
                owner_epoch,
            )
        });
        let context = VoterContext {
            voting_primary: self.is_primary(to),
            current_epoch: self.nodes[to].epoch,
            candidate: Some(Candidate {
                is_replica: primary != from,
                primary: Some(self.nodes[primary].id),
                primary_failed: self.nodes[to].failed.contains_key(&shard),
            }),
            newer_owner: newer,
        };
        let request = VoteRequest {
            from: self.nodes[from].id,
            current_epoch: epoch,
            config_epoch,
            force,
        };
        let now = self.now();
        let _ = self.nodes[to].voter.handle_request(now, &request, &context);
        self.serve_voter(to);
    }

    fn serve_voter(&mut self, node: usize) {
        while let Some(action) = self.nodes[node].voter.poll_action() {
            match action {
                VoterAction::Persist { epoch } => {
                    let when = self.now + self.below(5_000);
                    let incarnation = self.nodes[node].incarnation;
                    self.push(
                        when,
                        Event::Persisted {
                            node,
                            epoch,
                            incarnation,
                        },
                    );
                }
                VoterAction::SendVote { to, epoch } => {
                    assert!(
                        epoch <= self.nodes[node].on_disk,
                        "a vote was sent before it was on disk"
                    );
                    let to = self.nodes.iter().position(|it| it.id == to).unwrap();
                    self.send(node, to, Body::Vote);
                }
            }
        }
    }

    fn context(&self, node: usize) -> ElectionContext {
        let it = &self.nodes[node];
        let (primary, _) = it.view[it.shard];
        let siblings = (0..self.nodes.len())
            .filter(|other| {
                *other != node && *other != primary && self.nodes[*other].shard == it.shard
            })
            .filter(|other| *other >= self.settings.shards)
            .map(|other| Sibling {
                id: self.nodes[other].id,
                offset: it
                    .reported_offsets
                    .get(&other)
                    .map_or(ReplOffset(0), |(offset, _)| *offset),
                heard: it.reported_offsets.get(&other).map(|(_, at)| *at),
                failed: false,
                no_failover: false,
            })
            .collect();
        ElectionContext {
            myself: it.id,
            primary: (!self.is_primary(node)).then(|| self.nodes[primary].id),
            failed_since: it.failed.get(&it.shard).copied(),
            primary_failed: it.failed.contains_key(&it.shard),
            primary_has_slots: true,
            no_failover: false,
            manual: false,
            current_epoch: it.epoch,
            quorum: self.settings.shards / 2 + 1,
            offset: it.offset,
            link: PrimaryLink::Down {
                since: Instant::from_micros(900_000),
            },
            siblings,
            failed_primaries: it
                .failed
                .keys()
                .map(|shard| self.nodes[*shard].id)
                .collect(),
        }
    }

    fn poll_election(&mut self, node: usize) {
        if node >= self.settings.shards
            && self.nodes[node]
                .failed
                .contains_key(&self.nodes[node].shard)
        {
            let (now, context) = (self.now(), self.context(node));
            self.nodes[node].election.handle_timeout(now, &context);
            self.serve_election(node);
        }
    }

    fn serve_election(&mut self, node: usize) {
        while let Some(action) = self.nodes[node].election.poll_action() {
            let shard = self.nodes[node].shard;
            match action {
                ElectionAction::AnnounceOffset => {
                    let offset = self.nodes[node].offset;
                    for to in self.settings.shards..self.nodes.len() {
                        if self.nodes[to].shard == shard {
                            self.send(node, to, Body::Pong { offset });
                        }
                    }
                }
                ElectionAction::AnnounceFailure { primary } => {
                    self.broadcast(node, Body::Fail(primary))
                }
                ElectionAction::RequestVotes { epoch, force } => {
                    assert!(epoch > self.nodes[node].epoch);
                    self.nodes[node].epoch = epoch;
                    self.request_votes(node, force);
                }
                ElectionAction::RepeatRequest { epoch, force } => {
                    assert_eq!(epoch, self.nodes[node].epoch);
                    self.request_votes(node, force);
                }
                ElectionAction::Won { epoch } => self.win(node, epoch),
                other => panic!("{other:?}"),
            }
        }
    }

    fn request_votes(&mut self, node: usize, force: bool) {
        let config_epoch = self.nodes[node].view[self.nodes[node].shard].1;
        let request = Body::Request {
            config_epoch,
            force,
        };
        self.broadcast(node, request);
    }

    fn win(&mut self, node: usize, epoch: Epoch) {
        let before = self.winners.insert(epoch, node);
        assert_eq!(before, None, "two winners in epoch {epoch}");
        let shard = self.nodes[node].shard;
        assert!(
            epoch > self.primaries[shard].1,
            "the winner's epoch is not newer than the shard's config epoch"
        );
        self.primaries[shard] = (node, epoch);
        self.nodes[node].view[shard] = (node, epoch);
        self.recovered.entry(shard).or_insert(self.now - 1_000_000);
        self.nodes[node].failed.remove(&shard);
        self.broadcast(
            node,
            Body::Promoted {
                shard,
                config_epoch: epoch,
            },
        );
    }
}

fn settings(timing: Timing) -> Settings {
    Settings {
        timing,
        shards: 3,
        replicas: 2,
        killed: 1,
        delay_ms_max: 5,
        loss_percent: 0,
        restarts: false,
    }
}

/// Runs one simulation per seed, and returns the time that each took to replace all failed
/// primaries, in ascending order.
fn recovery_times(seeds: u64, settings: Settings) -> Vec<Duration> {
    let last = |run: Run| Duration::from_micros(run.recovered.values().copied().max().unwrap());
    let mut recovery_times: Vec<Duration> = (0..seeds)
        .map(|seed| last(Run::new(seed, settings).run()))
        .collect();
    recovery_times.sort();
    recovery_times
}

#[test]
fn each_election_epoch_has_at_most_one_winner_despite_packet_loss_and_restarts() {
    for timing in [Timing::redis(NODE_TIMEOUT), Timing::shoal(NODE_TIMEOUT)] {
        for seed in 0..150 {
            let mut settings = settings(timing);
            settings.shards = 3 + (seed as usize % 4);
            settings.replicas = 1 + (seed as usize % 3);
            settings.killed = 1 + (seed as usize % 2).min(settings.shards.div_ceil(2) - 2);
            settings.loss_percent = seed % 20;
            settings.delay_ms_max = 1 + seed % 100;
            settings.restarts = seed % 2 == 0;
            // With heavy packet loss, an election can take so long that the replicas' data counts
            // as too old. Disable that check (`cluster-replica-validity-factor`), which is not
            // under test here.
            settings.timing.validity_factor = 0;
            Run::new(seed, settings).run();
        }
    }
}

#[test]
fn median_election_takes_under_60_ms_compared_with_over_500_ms_using_redis_delays() {
    let redis = recovery_times(200, settings(Timing::redis(NODE_TIMEOUT)));
    let shoal = recovery_times(200, settings(Timing::shoal(NODE_TIMEOUT)));
    let median = |recovery_times: &[Duration]| recovery_times[recovery_times.len() / 2];
    assert!(
        (500..1000).contains(&median(&redis).as_millis()),
        "{:?}",
        median(&redis)
    );
    assert!(
        median(&shoal) < Duration::from_millis(60),
        "{:?}",
        median(&shoal)
    );
    assert!(
        shoal[shoal.len() * 99 / 100] < Duration::from_millis(1100),
        "{:?}",
        shoal.last()
    );
}

#[test]
fn replica_with_the_highest_replication_offset_wins_the_election() {
    for timing in [Timing::redis(NODE_TIMEOUT), Timing::shoal(NODE_TIMEOUT)] {
        for seed in 0..300 {
            let mut settings = settings(timing);
            settings.replicas = 4;
            let run = Run::new(seed, settings).run();
            let winner = run.primaries[0].0;
            let best = run
                .nodes
                .iter()
                .skip(settings.shards)
                .filter(|node| node.shard == 0)
                .map(|node| node.offset)
                .max();
            assert_eq!(Some(run.nodes[winner].offset), best, "seed {seed}");
        }
    }
}

#[test]
fn all_shards_fail_over_within_4_seconds_when_63_of_128_primaries_die_at_once() {
    let mut settings = settings(Timing::shoal(Duration::from_secs(5)));
    (settings.shards, settings.replicas, settings.killed) = (128, 1, 63);
    for seed in 0..5 {
        let run = Run::new(seed, settings).run();
        let last = run.recovered.values().max().unwrap();
        // The elections are staggered by 25 ms per failed shard, and a few vote requests are
        // repeated. The bound of 4 s shows that no election timed out, because its retry would come
        // after 20 s.
        assert!(*last < 4_000_000, "took {last} µs");
        assert_eq!(run.winners.len(), 63);
    }
}

#[test]
fn election_almost_always_succeeds_on_first_attempt_with_10_percent_packet_loss() {
    // With one of three primaries down, both remaining votes are needed.
    let mut settings = settings(Timing::shoal(NODE_TIMEOUT));
    (settings.replicas, settings.loss_percent) = (1, 10);
    let recovery_times = recovery_times(300, settings);
    let in_one_attempt =
        recovery_times.partition_point(|time| *time < settings.timing.retry_after());
    assert!(
        in_one_attempt >= 298,
        "{in_one_attempt} of 300: {:?}",
        &recovery_times[in_one_attempt..]
    );
}

#[test]
fn election_simulation_with_same_seed_is_deterministic() {
    let run = || {
        let run = Run::new(
            9,
            Settings {
                loss_percent: 10,
                restarts: true,
                ..settings(Timing::shoal(NODE_TIMEOUT))
            },
        )
        .run();
        (run.now, run.sequence, run.winners)
    };
    assert_eq!(run(), run());
}
