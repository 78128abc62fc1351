//! Members that answer, hang, refuse connections and report failures, with and without voters.

use std::time::Duration;

use shoal_gossip::wire::{Body, NodeFlags, kind};
use shoal_gossip::{Authority, Event, LinkChange, Liveness};
use shoal_slots::Instant;

use super::harness::draw::Draw;
use super::harness::packets::with_entry;
use super::harness::state::{ME, State};
use super::harness::{Node, TICK, config};
use super::health::Health;
use super::watch::Watch;

#[derive(Clone, Copy, PartialEq)]
enum Behavior {
    Answers,
    /// Sends packets, but answers no ping.
    Talks,
    Hangs,
    Refuses,
    Unreachable,
}

struct Run {
    node: Node,
    /// The model of each member. That of the node under test stays alive.
    watches: Vec<Watch>,
    voters: Vec<usize>,
    has_record: bool,
    quarantined: Option<usize>,
    health: Health,
}

pub fn run(draw: Draw) {
    use Behavior::{Answers, Hangs, Refuses, Talks, Unreachable};
    let mut run = Run::new(draw);
    let mut behaviors = vec![Answers; run.watches.len()];
    for _ in 0..40 {
        run.tick();
        for (who, behavior) in behaviors.iter_mut().enumerate().skip(1) {
            if run.node.draw.one_in(10) {
                *behavior = run.node.draw.pick(&[
                    Answers,
                    Answers,
                    Answers,
                    Answers,
                    Talks,
                    Hangs,
                    Refuses,
                    Unreachable,
                ]);
            }
            run.act(who, *behavior);
        }
        match run.node.draw.below(24) {
            0 | 1 => run.node.check_broadcast(),
            2 => {
                let is_down = run.node.draw.one_in(3);
                run.health.is_forced_down = is_down;
                run.node.call(|it, _| it.set_forced_down(is_down));
                run.compare();
            }
            _ => {}
        }
    }
}

impl Run {
    fn new(mut draw: Draw) -> Self {
        let size = 2 + draw.below(4);
        let (state, mut config) = (State::generate(&mut draw, size), config(&mut draw));
        config.refused_timeout = draw.maybe(|it| Duration::from_millis(it.pick(&[50, 150, 200])));
        let timing = &mut config.timing;
        timing.ping_interval = draw.one_in(3).then(|| TICK * draw.pick(&[1, 3, 5]));
        timing.random_ping_draws = draw.pick(&[0, 5]);
        timing.redial_parts = draw.pick(&[0, 1, 2, 4]);
        timing.report_validity_timeouts = draw.pick(&[1, 2]);
        timing.fail_undo_timeouts = draw.pick(&[1, 2]);
        timing.writable_delay = TICK * draw.pick(&[0, 3, 4]);
        (timing.rejoin_delay_min, timing.rejoin_delay_max) = (TICK * 5, TICK * 7);
        let mut node = Node::connected(draw, state, config);
        let (mut voters, has_record) = (node.state.owners(), node.draw.one_in(3));
        let quarantined = (has_record && node.draw.flag()).then_some(1);
        if has_record {
            voters = (0..size).collect();
            node.draw.shuffle(&mut voters);
            voters.truncate(1 + node.draw.below(size));
            let authority = Authority::Record(voters.iter().map(|it| node.ids[*it]).collect());
            node.call(|it, now| it.set_authority(now, authority));
            node.gossip
                .set_quarantined(quarantined.map(|it| node.ids[it]));
        }
        let (watches, health) = (vec![Watch::new(node.now.instant); size], Health::new(&node));
        Self {
            node,
            watches,
            voters,
            has_record,
            quarantined,
            health,
        }
    }

    /// Returns whether the live voters other than `except` are a majority.
    fn has_majority(&self, except: Option<usize>) -> bool {
        let counts = |it: &&usize| Some(**it) != except && self.watches[**it].is_alive();
        2 * self.voters.iter().filter(counts).count() > self.voters.len()
    }

    fn is_quarantined(&self, who: usize) -> bool {
        self.quarantined == Some(who) && self.has_majority(Some(who))
    }

    fn compare(&mut self) {
        if let Some(who) = self.quarantined.filter(|it| self.voters.contains(it))
            && !self.is_quarantined(who)
            && self.node.since(self.watches[who].pong) <= self.node.timeout()
        {
            self.watches[who].liveness = Liveness::Alive;
        }
        for (who, watch) in self.watches.iter().enumerate().skip(1) {
            let peer = self.node.peer(who);
            assert_eq!(
                (peer.liveness, peer.ping_sent),
                (watch.liveness, watch.ping),
                "{who}"
            );
            assert_eq!(
                (peer.pong_received, peer.data_received),
                (Some(watch.pong), Some(watch.packet))
            );
            assert_eq!(peer.outbound.is_some(), watch.dialed.is_some());
        }
        let has_majority = self.has_majority(None);
        self.health.check(&self.node, has_majority);
    }

    /// Returns whether a ping to `who` is due, unless one is pending.
    fn is_ping_due(&self, who: usize, is_flagged: bool) -> bool {
        let (state, config) = (&self.node.state, self.node.gossip.config());
        let watches = |voter, owner| self.voters.contains(&voter) && state.has_slots(owner);
        let usual = config
            .timing
            .ping_interval
            .unwrap_or(config.node_timeout / 2);
        let (watch, node) = (&self.watches[who], &self.node);
        let is_watched =
            self.has_record && (state.is_in_my_shard(who) || watches(ME, who) || watches(who, ME));
        let pings_me =
            !state.has_slots(who) && (state.has_slots(ME) || node.ids[who] < node.ids[ME]);
        let round = |at: Instant| at.since(node.peer(ME).created).as_millis() / 300;
        let is_silent = match pings_me && !is_flagged {
            true => node.since(watch.packet.max(watch.pong)) > Duration::from_millis(350),
            false => round(node.now.instant) > round(watch.pong),
        };
        node.since(watch.pong) > usual || (is_watched && is_silent)
    }

    fn tick(&mut self) {
        let links = Vec::from_iter((0..self.watches.len()).map(|it| self.node.peer(it).outbound));
        let (has_run, mut random_pings, mut suspects) = (self.node.tick(), 0, Vec::new());
        let (pinged, now, timeout) = (
            self.node.receivers(kind::PING),
            self.node.now.instant,
            self.node.timeout(),
        );
        for (who, link) in links.into_iter().enumerate().skip(1) {
            // The shorter interval of a flagged peer applies from its next scheduled check.
            let may_ping = self.is_ping_due(who, !self.watches[who].is_alive());
            let (is_ping_due, node) = (self.is_ping_due(who, false), &self.node);
            let watch = &mut self.watches[who];
            if node.dialed(who).is_some() {
                assert!(
                    watch.dialed.replace(now).is_none() && now >= watch.redial[0],
                    "early redial"
                );
            }
            assert!(
                watch.dialed.is_some() || now < watch.redial[1],
                "late redial"
            );

            let is_old = watch.dialed.is_some_and(|it| now.since(it) > timeout);
            let must_close = is_old && watch.silence(now) > timeout / 2;
            if link.is_some_and(|link| node.events.contains(&Event::Close { link })) {
                assert!(
                    must_close || is_old && watch.ping.is_some_and(|it| now.since(it) > timeout)
                );
                watch.disconnect();
            } else {
                assert!(!must_close, "a stalled connection stays open");
            }

            let can_ping = watch.dialed.is_some() && watch.ping.is_none();
            let is_due = can_ping && is_ping_due;
            if pinged.contains(&who) {
                assert_eq!(watch.ping.replace(now), None);
                random_pings += usize::from(!(can_ping && may_ping));
            } else if is_due {
                assert!(!watch.is_connected, "missed ping");
                watch.ping = Some(now);
            } else if can_ping && may_ping && !watch.is_connected {
                watch.ping = node.peer(who).ping_sent;
            }

            // Either answer is right at the exact end of `cluster-refused-timeout`.
            let refused = watch
                .refused_for(now)
                .zip(node.gossip.config().refused_timeout);
            let has_exited = refused.is_some_and(|(time, limit)| {
                time > limit || time == limit && !node.state.is_alive(who)
            });
            if watch.is_alive() && (has_exited || watch.silence(now) > timeout) {
                suspects.push(who);
                self.suspect(who);
            }
        }
        assert!(random_pings <= self.node.gossip.config().timing.random_ping_draws.min(1) as usize);
        if let Some(who) = self
            .quarantined
            .filter(|it| self.is_quarantined(*it) && self.watches[*it].is_alive() && has_run)
        {
            self.suspect(who);
        }
        if suspects
            .iter()
            .any(|it| self.watches[*it].liveness == Liveness::Suspected)
        {
            self.check_reported();
        }
        self.compare();
    }

    fn suspect(&mut self, who: usize) {
        self.watches[who].liveness = Liveness::Suspected;
        if self.voters == [ME] {
            self.watches[who].liveness = Liveness::Failed {
                since: Some(self.node.now.instant),
            };
        }
    }

    /// Checks that a voter sends a new suspicion to the first three live voters at once.
    fn check_reported(&self) {
        let mut voters = self.voters.clone();
        voters.retain(|it| {
            *it != ME && self.watches[*it].is_alive() && self.watches[*it].dialed.is_some()
        });
        voters.sort_by_key(|it| self.node.ids[*it]);
        let told = self.node.receivers(kind::PONG);
        let mut first = voters
            .iter()
            .take(3)
            .filter(|it| self.watches[**it].is_connected);
        assert!(!self.voters.contains(&ME) || first.all(|it| told.contains(it)));
    }

    fn act(&mut self, who: usize, behavior: Behavior) {
        let is_up = matches!(behavior, Behavior::Answers | Behavior::Talks);
        if self.watches[who].dialed.is_some() && !self.node.draw.one_in(5) {
            match (self.watches[who].is_connected, behavior) {
                (false, Behavior::Refuses) => self.change_link(who, LinkChange::ConnectRefused),
                (false, Behavior::Unreachable) => self.change_link(who, LinkChange::ConnectFailed),
                (false, _) => self.establish(who),
                (true, Behavior::Refuses) => self.change_link(who, LinkChange::Closed),
                (true, Behavior::Answers) if self.watches[who].ping.is_some() => self.pong(who),
                (true, _) => {}
            }
        }
        if is_up && self.node.draw.one_in(3) {
            self.report(who);
        }
    }

    fn establish(&mut self, who: usize) {
        self.node.establish(self.node.outbound(who));
        assert_eq!(self.node.receivers(kind::PING), [who]);
        let watch = &mut self.watches[who];
        (watch.is_connected, watch.refusals) = (true, Vec::new());
        watch.ping.get_or_insert(self.node.now.instant);
        self.compare();
    }

    fn change_link(&mut self, who: usize, change: LinkChange) {
        let (watch, now) = (&mut self.watches[who], self.node.now.instant);
        if change != LinkChange::Closed || Some(watch.packet) < watch.dialed {
            watch.back_off(now, self.node.gossip.config());
        }
        match change {
            LinkChange::ConnectRefused => watch.refusals.push(now),
            _ => watch.refusals.clear(),
        }
        watch.ping = watch.ping.or((change != LinkChange::Closed).then_some(now));
        watch.disconnect();
        self.node.change_link(self.node.outbound(who), change);
        self.compare();
    }

    fn pong(&mut self, who: usize) {
        self.node.pong(who);
        let (now, had_majority) = (self.node.now.instant, self.has_majority(None));
        let undo = self.node.timeout() * self.node.gossip.config().timing.fail_undo_timeouts;
        let awaits_failover = !self.has_record
            && self.node.state.has_slots(who)
            && matches!(self.watches[who].liveness, Liveness::Failed { since: Some(at) }
                if now.since(at) <= undo);
        if !awaits_failover && !self.is_quarantined(who) {
            self.watches[who].liveness = Liveness::Alive;
        }
        self.watches[who].receive(now);
        (self.watches[who].ping, self.watches[who].pong) = (None, now);

        // The partition that has ended explains the suspicions, so they start over.
        if !had_majority && self.has_majority(None) {
            let primary = self.node.state.head(ME);
            for (who, watch) in self.watches.iter_mut().enumerate() {
                (watch.liveness, watch.ping) = match watch.liveness {
                    Liveness::Suspected => (Liveness::Alive, Some(now)),
                    Liveness::Failed { .. } if self.has_record && who == primary => {
                        (Liveness::Suspected, watch.ping)
                    }
                    _ => continue,
                };
                watch.reports.clear();
            }
        }
        self.compare();
    }

    /// Returns the number of voters with a valid report about `who`.
    fn count_reports(&self, who: usize) -> usize {
        let validity =
            self.node.timeout() * self.node.gossip.config().timing.report_validity_timeouts;
        self.watches[who]
            .reports
            .values()
            .filter(|it| self.node.since(**it) <= validity)
            .count()
    }

    /// Lets `sender` gossip about a member, or declare it failed.
    fn report(&mut self, sender: usize) {
        let (now, size) = (self.node.now.instant, self.watches.len());
        let suspect = self
            .watches
            .iter()
            .position(|it| it.liveness == Liveness::Suspected);
        let who = suspect
            .filter(|_| self.node.draw.flag())
            .unwrap_or(self.node.draw.below(size));
        let (id, failed) = (self.node.ids[who], Liveness::Failed { since: Some(now) });
        self.watches[sender].receive(now);
        if self.node.draw.one_in(12) {
            self.node.receive_from(sender, Body::Fail(id));
            if who != ME && !matches!(self.watches[who].liveness, Liveness::Failed { .. }) {
                self.watches[who].liveness = failed;
            }
            return self.compare();
        }

        let flags = self.node.draw.pick(&[
            NodeFlags::PFAIL,
            NodeFlags::PFAIL,
            NodeFlags::FAIL,
            NodeFlags::empty(),
        ]);
        let mut entry = self.node.entry(who, flags);
        let seconds = self.node.now.unix_micros / 1_000_000 + self.node.draw.pick(&[0, 1, 2]) - 1;
        entry.pong_received = seconds as u32;
        self.node
            .receive_from(sender, Body::Ping(with_entry(entry)));
        let mut told = Vec::new();
        if who != ME && who != sender && self.voters.contains(&sender) {
            self.watches[who].reports.remove(&sender);
            self.watches[who]
                .reports
                .extend((!flags.is_empty()).then_some((sender, now)));
            let votes = self.count_reports(who) + usize::from(self.voters.contains(&ME));
            let is_suspected =
                !flags.is_empty() && self.watches[who].liveness == Liveness::Suspected;
            if is_suspected && 2 * votes > self.voters.len() && self.has_majority(None) {
                self.watches[who].liveness = failed;
                told = self.node.reachable();
            }
        }
        let watch = &mut self.watches[who];
        let is_silent = watch.silence(now) > self.node.timeout() || self.quarantined == Some(who);
        if flags == NodeFlags::PFAIL
            && is_silent
            && matches!(watch.liveness, Liveness::Failed { .. })
        {
            told.push(sender);
        }
        let fails = self
            .node
            .sent
            .iter()
            .filter(|it| it.packet.body == Body::Fail(id));
        let mut fails = Vec::from_iter(fails.filter_map(|it| it.to));
        fails.sort_unstable();
        told.sort_unstable();
        assert_eq!(fails, told);

        // The sender's last pong counts for a member that nobody doubts, unless its clock is wrong.
        let age = self.node.now.unix_micros as i64 - seconds as i64 * 1_000_000;
        let is_trusted =
            flags.is_empty() && watch.ping.is_none() && self.node.peer(who).reports.is_empty();
        if is_trusted && age >= -500_000 {
            watch.pong = watch.pong.max(shoal_gossip::Instant::from_micros(
                now.as_micros() - age.max(0) as u64,
            ));
        }
        self.compare();
        if self.node.draw.one_in(4) {
            let count = self
                .node
                .call(|it, now| it.count_failure_reports(now, id.as_str()));
            assert_eq!(count, Ok(self.count_reports(who)));
        }
    }
}
