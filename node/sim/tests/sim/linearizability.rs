//! The linearizability checker, on random histories and on simulated failovers.

use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_sim::{Anomaly, Connection, HostId, LogHistory, Options, World};

use crate::support::WorldExt;

#[derive(Clone, Debug)]
struct Operation {
    /// The appended entry, or the log that was read.
    kind: Result<u64, Vec<u64>>,
    sent: u32,
    answered: Option<u32>,
}

/// Tries every order of the operations, which is the definition of linearizability.
fn has_valid_order(log: &[u64], pending: &[Operation]) -> bool {
    let first_reply = pending.iter().filter_map(|it| it.answered).min();
    let Some(first_reply) = first_reply else {
        return true;
    };
    (0..pending.len()).any(|index| {
        let mut rest = pending.to_vec();
        let next = rest.remove(index);
        next.sent <= first_reply
            && match next.kind {
                Ok(entry) => has_valid_order(&[log, &[entry]].concat(), &rest),
                Err(read) => read == log && has_valid_order(log, &rest),
            }
    })
}

#[test]
fn checker_agrees_with_a_search_of_all_orders() {
    let mut rng = Pcg64Mcg::seed_from_u64(1);
    let mut below = |n: u32| rng.next_u32() % n;
    let mut linearizable = 0;
    for _ in 0..20_000 {
        let (mut history, mut operations) = (LogHistory::default(), Vec::new());
        let at = |time: u32| Duration::from_secs(time.into());
        for index in 0..6 {
            let sent = below(8);
            let answered = sent + below(8);
            let (kind, answered) = if index < 3 {
                let answered = (below(4) > 0).then_some(answered);
                history.append(index, at(sent), answered.map(at));
                (Ok(index), answered)
            } else {
                let entry = |it: u32| if below(12) == 0 { below(4) } else { it };
                let len = (sent + index as u32 % 2) / 2;
                let log: Vec<u64> = (0..len.min(3)).map(entry).map(u64::from).collect();
                history.read(log.clone(), at(sent), at(answered));
                (Err(log), Some(answered))
            };
            operations.push(Operation {
                kind,
                sent,
                answered,
            });
        }
        let expected = has_valid_order(&[], &operations);
        assert_eq!(history.check().is_ok(), expected, "{operations:?}");
        linearizable += u32::from(expected);
    }
    assert!((2000..18_000).contains(&linearizable), "{linearizable}");
}

/// A client on the machine of each node, which appends to and reads one list on that node.
struct Clients {
    world: World,
    history: LogHistory,
    /// Each client's connection, and the entry and send time of its pending operation. An even entry
    /// stands for a read.
    pending: Vec<(Connection, Option<(u64, Duration)>)>,
    next_entry: u64,
}

impl Clients {
    fn with_one_shard() -> Self {
        let options = Options {
            nodes: 3,
            ..Options::default()
        };
        let mut world = World::preconfigured(1, options, 1).unwrap();
        world.wait_for(20_000, World::is_fully_healthy);
        let hosts = world.hosts();
        world.add_voters(&hosts).unwrap();
        let pending = hosts.iter().map(|host| (world.client(*host), None));
        Self {
            pending: pending.collect(),
            world,
            history: LogHistory::default(),
            next_entry: 0,
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 20 {
            for (client, pending) in &mut self.pending {
                let mut reply = self.world.read(*client);
                if pending.is_none() {
                    self.next_entry += 1;
                    *pending = Some((self.next_entry, self.world.elapsed()));
                    reply = match self.next_entry {
                        entry if entry % 2 == 0 => self.world.ask(*client, "LRANGE log 0 -1"),
                        entry => self.world.ask(*client, &format!("RPUSH log {entry}")),
                    };
                }
                let now = self.world.elapsed();
                if let Some((entry, sent)) = pending.take_if(|_| !reply.is_empty()) {
                    let log = || reply.lines().filter_map(|line| line.parse().ok()).collect();
                    match reply.as_bytes()[0] {
                        b':' => self.history.append(entry, sent, Some(now)),
                        b'*' => self.history.read(log(), sent, now),
                        _ => {}
                    }
                }
            }
            self.world.advance_ms(20);
        }
    }
}

#[test]
fn manual_failover_is_linearizable() {
    let mut clients = Clients::with_one_shard();
    for replica in [1, 2, 0].map(HostId) {
        clients.run(2000);
        assert_eq!(clients.world.cmd(replica, "CLUSTER FAILOVER"), "+OK\r\n");
        clients.run(1000);
        assert!(clients.world.is_primary(replica));
    }
    assert_ne!(clients.world.cmd(HostId(0), "LLEN log"), ":0\r\n");
    assert_eq!(clients.history.check(), Ok(()));
}

#[test]
fn partitioned_primary_with_asynchronous_replication_loses_writes() {
    let mut clients = Clients::with_one_shard();
    clients.run(500);
    clients.world.isolate(HostId(0));
    clients.run(4000);
    let anomaly = clients.history.check();
    assert!(matches!(anomaly, Err(Anomaly::Fork { .. })), "{anomaly:?}");
}
