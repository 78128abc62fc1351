//! Tests of the times of events that the observer did not see happen.

use super::*;
use crate::Inferred;

const SECOND: u64 = 1000;

/// Returns a cluster whose observer uses the second primary, and the first primary's address.
fn cluster(replies: &Replies) -> (MockCluster, String) {
    let mut servers = MockCluster::new(replies);
    servers.observer = Observer::new(vec![servers.at(" 5461-10922")], servers.now);
    // The captured clocks stand still, which the observer would correct for as skew.
    for address in Vec::from_iter(servers.infos.keys().cloned()) {
        servers.change(&address, "server_time_usec", "unknown");
    }
    let first = servers.at(" 0-5460");
    (servers, first)
}

impl MockCluster {
    fn millis(&self) -> u64 {
        self.now.unix_micros / 1000
    }

    /// Adds an entry about the first primary to `CLUSTER EVENTS` of the node that matches `by`.
    fn remember(&mut self, at: u64, by: &str, name: &'static str) {
        let line = self.nodes.lines().find(|line| line.contains(" 0-5460"));
        let about = line.map(|line| line[..40].to_owned());
        self.record.push((at * 1000, self.at(by), name, about));
    }

    /// Sets the flags of a primary in `CLUSTER NODES`, and the time of its unanswered ping.
    fn flag_since(&mut self, node: &str, flags: &str, ping_sent: u64) {
        let ping_sent = ping_sent.to_string();
        let lines = self.nodes.lines().map(|line| {
            let mut fields = Vec::from_iter(line.split(' '));
            if address(line) == node {
                (fields[2], fields[4]) = (flags, &ping_sent);
            }
            fields.join(" ")
        });
        self.nodes = Vec::from_iter(lines).join("\n");
    }

    /// Advances the clock without running the observer.
    fn pause(&mut self, seconds: u64) {
        self.now.instant += Duration::from_secs(seconds);
        self.now.unix_micros += seconds * 1_000_000;
    }

    /// Returns the only event of a kind, and the notice that precedes it.
    fn only(&self, kind: Kind) -> (&Event, Option<Inferred>) {
        let found = self.seen.windows(2).filter_map(|pair| match pair {
            [Message::Inferred(notice), Message::Event(event)] => Some((event, Some(*notice))),
            [_, Message::Event(event)] => Some((event, None)),
            _ => None,
        });
        let found = Vec::from_iter(found.filter(|(event, _)| event.kind == kind));
        assert_eq!(found.len(), 1, "{kind:?}: {:#?}", self.events());
        found[0]
    }
}

#[test]
fn short_suspicion_before_the_start_ends_at_its_recorded_time() {
    let (mut servers, _) = cluster(&SHOAL);
    let past = servers.millis() - 1200 * SECOND;
    servers.remember(past, " 5461-10922", "suspected");
    servers.remember(past + 300, " 5461-10922", "trusted");
    servers.remember(past + 100, " 10923-16383", "suspected");
    servers.remember(past + 400, " 10923-16383", "trusted");
    servers.run(Duration::from_secs(5));
    let (recovered, notice) = servers.only(Kind::Recovered);
    assert_eq!((recovered.at, notice), (past + 400, None));
    let expected = [Kind::Suspected, Kind::Suspected, Kind::Recovered];
    assert_eq!(servers.kinds(), expected);
}

#[test]
fn recovery_without_a_record_is_dated_from_the_failure_and_marked_as_inferred() {
    let (mut servers, _) = cluster(&SHOAL);
    let past = servers.millis() - 1200 * SECOND;
    servers.remember(past, " 10923-16383", "failed");
    servers.run(Duration::from_secs(5));
    let (recovered, notice) = servers.only(Kind::Recovered);
    assert_eq!((recovered.at, notice.unwrap().earliest), (past, Some(past)));
}

#[test]
fn flags_that_precede_the_start_have_their_recorded_times_or_no_event() {
    let (mut servers, primary) = cluster(&REDIS_7);
    servers.flag_since(&primary, "master,fail?", 0);
    servers.run(Duration::from_secs(5));
    assert_eq!(servers.kinds(), []);

    let (mut servers, primary) = cluster(&SHOAL);
    let past = servers.millis() - 60 * SECOND;
    servers.flag_since(&primary, "master,fail", 0);
    servers.remember(past, " 5461-10922", "suspected");
    servers.remember(past + 500, " 5461-10922", "failed");
    servers.run(Duration::from_secs(5));
    assert_eq!(servers.only(Kind::Suspected).0.at, past);
    assert_eq!(servers.only(Kind::Failed).0.at, past + 500);
    assert!(!servers.kinds().contains(&Kind::Recovered));
}

#[test]
fn outage_that_precedes_the_start_is_dated_from_the_unanswered_ping_and_is_a_lower_bound() {
    for is_flagged_at_start in [true, false] {
        let (mut servers, primary) = cluster(&REDIS_7);
        let killed = servers.millis() - SECOND;
        servers.unreachable.push(primary.clone());
        if !is_flagged_at_start {
            servers.run(Duration::from_secs(3));
        }
        servers.flag_since(&primary, "master,fail", killed);
        servers.run(Duration::from_secs(2));
        let (unserved, notice) = servers.only(Kind::Unserved);
        assert_eq!((unserved.at, notice.unwrap().earliest), (killed, None));

        servers.unreachable.clear();
        servers.flag_since(&primary, "master", 0);
        servers.run(Duration::from_secs(3));
        let (served, notice) = servers.only(Kind::Served);
        assert_eq!(served.text, (served.at - killed).to_string());
        assert_eq!(notice.unwrap().earliest, Some(served.at));
    }
}

#[test]
fn outage_that_is_observed_throughout_has_exact_times() {
    let (mut servers, primary) = cluster(&REDIS_7);
    servers.run(Duration::from_secs(5));
    servers.unreachable.push(primary);
    servers.run(Duration::from_secs(5));
    servers.unreachable.clear();
    servers.run(Duration::from_secs(5));
    for kind in [Kind::Unserved, Kind::Served, Kind::Well] {
        assert_eq!(servers.only(kind).1, None, "{kind:?}");
    }
}

#[test]
fn changes_during_a_pause_of_the_observer_are_dated_from_its_start() {
    let (mut servers, primary) = cluster(&REDIS_7);
    let assert_inferred = |servers: &MockCluster, kinds: [Kind; 2], paused: u64| {
        for (event, notice) in kinds.map(|kind| servers.only(kind)) {
            assert!((paused - 2 * SECOND..=paused).contains(&event.at));
            assert!(notice.unwrap().latest >= paused + 600 * SECOND);
        }
    };
    servers.run(Duration::from_secs(5));
    let paused = servers.millis();
    servers.pause(600);
    servers.unreachable.push(primary.clone());
    servers.flag_since(&primary, "master,fail", 0);
    servers.run(Duration::from_secs(5));
    assert_inferred(&servers, [Kind::Failed, Kind::Unserved], paused);

    let paused = servers.millis();
    servers.pause(600);
    servers.unreachable.clear();
    servers.flag_since(&primary, "master", 0);
    servers.run(Duration::from_secs(5));
    assert_inferred(&servers, [Kind::Recovered, Kind::Served], paused);
    let outage: u64 = servers.only(Kind::Served).0.text.parse().unwrap();
    assert!(outage <= 6 * SECOND, "{outage}");
}

#[test]
fn election_is_reported_once_although_a_request_to_its_candidate_fails() {
    let (mut servers, _) = cluster(&SHOAL);
    servers.run(Duration::from_secs(3));
    servers.remember(servers.millis(), " slave ", "stands");
    servers.run(Duration::from_secs(3));
    servers.unreachable.push(servers.at(" slave "));
    servers.run(Duration::from_secs(3));
    servers.unreachable.clear();
    servers.run(Duration::from_secs(5));
    assert_eq!(servers.only(Kind::Stands).1, None);
}

#[test]
fn past_promotion_of_a_current_replica_does_not_hide_its_next_promotion() {
    let (mut servers, _) = cluster(&SHOAL);
    servers.remember(servers.millis() - 60 * SECOND, " slave ", "promoted");
    servers.run(Duration::from_secs(3));
    servers.remember(servers.millis(), " slave ", "promoted");
    servers.run(Duration::from_secs(3));
    assert_eq!(servers.kinds()[..2], [Kind::Promoted; 2]);
}
