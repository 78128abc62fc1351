//! Voter mode with one shard, whose nodes increment a counter in a register during failovers.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_coordinator::shoal_record::Outcome;
use shoal_coordinator::{Command, DataStatus, Input, PrimaryLink, RequestId};
use shoal_simbus::{Event, HostId, SimCluster, VoterEvent};
use shoal_slots::{ReplOffset, Slot};

const HOSTS: [HostId; 3] = [HostId(0), HostId(1), HostId(2)];
const TICK: Duration = Duration::from_millis(100);

/// A primary and two standbys, all of which are voters.
struct Service {
    cluster: SimCluster,
    is_writing: bool,
    /// The request of each node that has an increment under way, and the increment's number.
    pending: BTreeMap<HostId, (RequestId, usize)>,
    /// The outcome of each increment.
    outcomes: Vec<Option<Outcome>>,
}

impl Service {
    fn start(seed: u64) -> Self {
        let mut cluster = SimCluster::new(seed);
        for _ in HOSTS {
            let host = cluster.add(Duration::from_secs(1));
            cluster.support_voters(host);
        }
        let slots = [Slot::of_key(b"foo")];
        cluster
            .execute(HOSTS[0], Command::AddSlots(&slots))
            .unwrap();
        let ids = HOSTS.map(|host| cluster.id(host));
        let ids = ids.each_ref().map(|id| id.as_str());
        let mut service = Self {
            cluster,
            is_writing: false,
            pending: BTreeMap::new(),
            outcomes: Vec::new(),
        };
        for host in &HOSTS[1..] {
            service.cluster.meet(*host, HOSTS[0]).unwrap();
            service.run_for(20);
            let (node, has_keys) = (ids[0], false);
            service
                .cluster
                .execute(*host, Command::Replicate { node, has_keys })
                .unwrap();
        }
        service.run_for(10);
        service
            .cluster
            .call(HOSTS[0], |node, now| node.add_voters(now, &ids))
            .unwrap();
        service.run_for(10);
        service
    }

    fn run_for(&mut self, ticks: u32) {
        for _ in 0..ticks {
            let now = self.cluster.now();
            for host in HOSTS {
                let status = DataStatus {
                    primary: self.cluster.coordinator(host).gossip().myself().primary,
                    offset: ReplOffset(0),
                    link: PrimaryLink::Up { last_io: now },
                };
                self.cluster.handle(host, Input::DataTurned(now));
                self.cluster.handle(host, Input::Data(status));
                if self.is_writing
                    && self.cluster.is_running(host)
                    && !self.pending.contains_key(&host)
                {
                    self.increment(host);
                }
            }
            while let Some((host, event)) = self.cluster.poll(now + TICK) {
                if let Event::Voter(VoterEvent::Written(id, outcome)) = event {
                    let (request, number) = self.pending.remove(&host).unwrap();
                    assert_eq!(request, id);
                    self.outcomes[number] = Some(outcome);
                }
            }
        }
    }

    /// Appends the two-byte number of a new increment to the counter.
    fn increment(&mut self, host: HostId) {
        let number = self.outcomes.len();
        let request = self.cluster.call(host, |node, now| {
            let counter = node.register("counter").unwrap();
            let old = counter.value.unwrap_or_default();
            let new = [&old[..], &(number as u16).to_be_bytes()].concat();
            node.compare_and_set(now, "counter", counter.version, Some(&new))
        });
        self.pending.insert(host, (request.unwrap(), number));
        self.outcomes.push(None);
    }

    fn counter(&self, host: HostId) -> Vec<usize> {
        let counter = self.cluster.coordinator(host).register("counter").unwrap();
        let number = |it: &[u8]| usize::from(u16::from_be_bytes([it[0], it[1]]));
        counter
            .value
            .unwrap_or_default()
            .chunks(2)
            .map(number)
            .collect()
    }

    fn primary(&self) -> Option<HostId> {
        HOSTS.into_iter().find(|host| {
            let gossip = self.cluster.coordinator(*host).gossip();
            self.cluster.is_running(*host) && gossip.myself().is_primary()
        })
    }

    /// Crashes the primary, and restarts it after the failover. Returns the ticks without a
    /// primary.
    fn fail_over(&mut self) -> u32 {
        let old = self.primary().unwrap();
        self.cluster.crash(old);
        self.pending.remove(&old);
        let ticks = (1..100).find(|_| {
            self.run_for(1);
            self.primary().is_some()
        });
        self.cluster.restart(old).unwrap();
        self.run_for(20);
        assert_ne!(self.primary(), Some(old));
        ticks.expect("a standby takes over")
    }
}

#[test]
fn counter_has_exactly_the_applied_increments_after_failovers_and_a_partition() {
    for seed in 0..2 {
        let mut service = Service::start(seed);
        service.is_writing = true;
        for _ in 0..2 {
            service.run_for(5);
            let before = service.counter(service.primary().unwrap()).len();
            service.fail_over();
            assert!(service.counter(service.primary().unwrap()).len() > before + 5);
        }
        let primary = service.primary().unwrap();
        service.cluster.network_mut().isolate(primary, HOSTS);
        service.run_for(60);
        service.cluster.network_mut().heal();
        service.is_writing = false;
        service.run_for(50);
        assert!(service.pending.is_empty());

        let counter = service.counter(HOSTS[0]);
        for host in HOSTS {
            service.cluster.restart(host).unwrap();
            assert_eq!(service.counter(host), counter, "seed {seed}");
        }
        for (number, outcome) in service.outcomes.iter().enumerate() {
            let count = counter.iter().filter(|it| **it == number).count();
            let expected = match outcome {
                Some(Outcome::Applied(_)) => 1..=1,
                Some(Outcome::Rejected) => 0..=0,
                Some(Outcome::Unknown) | None => 0..=1,
            };
            assert!(expected.contains(&count), "seed {seed}: increment {number}");
        }
        for outcome in [Outcome::Rejected, Outcome::Unknown] {
            assert!(service.outcomes.contains(&Some(outcome)), "seed {seed}");
        }
    }
}

#[test]
fn failover_takes_no_longer_during_writes() {
    for seed in 0..2 {
        let [idle, writing] = [false, true].map(|is_writing| {
            let mut service = Service::start(seed);
            service.is_writing = is_writing;
            service.run_for(5);
            service.fail_over()
        });
        assert!(writing <= idle + 1, "seed {seed}: {writing} > {idle} ticks");
    }
}
