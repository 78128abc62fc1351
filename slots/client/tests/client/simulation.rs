//! Seeded runs of the client against the model cluster, over connections that split, delay and lose
//! data. `SHOAL_SEEDS` sets the number of runs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;
use rand_core::SeedableRng;
use rand_pcg::Pcg32;
use shoal_client::{
    Cause, ClusterClient, Config, ConnectionId, Destination, Error, Event, Frame, Instant, Limits,
    Request, RequestId,
};
use shoal_resp::Decoder;

use crate::harness::{address, arguments};
use crate::model::{Cluster, Execution, KEYS_PER_TAG, Session, TAGS, below, key, slot_of};

struct Simulation {
    random: Pcg32,
    now: Instant,
    client: ClusterClient,
    cluster: Cluster,
    /// Whether some requests use [`Destination::keys`], which makes overtaking common.
    names_keys: bool,
    links: BTreeMap<ConnectionId, Link>,
    /// The IDs of the requests, in submission order.
    ids: Vec<RequestId>,
    /// The result of each request, indexed by its serial number.
    results: Vec<Result<Frame, Error>>,
}

/// A connection, with the bytes that are in transit in each direction.
struct Link {
    node: usize,
    session: Session,
    decoder: Decoder,
    to_node: BytesMut,
    to_client: Vec<u8>,
}

impl Simulation {
    /// Runs a workload during migrations, and during faults if `faults` is set. Then heals the
    /// cluster, and checks that new requests succeed.
    fn run(seed: u64, faults: bool) -> Self {
        let mut config = Config::new(address(1));
        config.strict_order = false;
        config.read_from_replicas = seed.is_multiple_of(2);
        config.max_requests = 40;
        config.limits_per_node = seed.is_multiple_of(3);
        let mut sim = Self {
            random: Pcg32::seed_from_u64(seed),
            now: Instant::ORIGIN,
            client: ClusterClient::new(config, seed, Instant::ORIGIN),
            cluster: Cluster::new(),
            names_keys: faults,
            links: BTreeMap::new(),
            ids: Vec::new(),
            results: Vec::new(),
        };
        for _ in 0..4000 {
            match sim.below(100) {
                0..30 => sim.submit(),
                30..33 => sim.cluster.migrate(&mut sim.random),
                33..38 => sim.cluster.update_view(below(&mut sim.random, 6)),
                38..40 if faults => sim.cluster.disturb(&mut sim.random),
                40 if faults => sim.break_link(),
                41..44 if faults => sim.cancel(),
                _ => {}
            }
            sim.step();
        }
        sim.cluster.heal();
        sim.drain();
        let healed = sim.ids.len();
        (0..40).for_each(|_| sim.submit());
        sim.drain();
        assert!(
            sim.results[healed..].iter().all(Result::is_ok),
            "seed {seed}"
        );
        sim
    }

    fn below(&mut self, bound: usize) -> usize {
        below(&mut self.random, bound)
    }

    fn submit(&mut self) {
        let (serial, tag) = (self.ids.len().to_string(), self.below(TAGS.len()));
        let [one, other] = [(); 2].map(|()| key(tag, self.below(KEYS_PER_TAG)));
        let name = ["READ", "WRITE"][self.below(2)];
        let slot = Destination::slot(slot_of(tag));
        let keys = Destination::keys(slot_of(tag), [&one, &other]);
        let mut request = match self.below(12) {
            3 if self.names_keys => Request::new(keys, &[name, &serial, &one, &other]),
            0 => Request::new(slot, &[name, &serial, &one, &other]),
            1 => Request::transaction(slot, [[name, &serial, &one], [name, &serial, &other]]),
            2 => Request::transaction(Destination::key(&one), [[name, &serial, &one]]),
            _ => Request::new(Destination::key(&one), &[name, &serial, &one]),
        };
        if name == "READ" {
            request = request.read_only();
        }
        self.ids.extend(self.client.submit(self.now, request));
    }

    fn cancel(&mut self) {
        let age = self.below(10);
        if let Some(&id) = self.ids.iter().nth_back(age) {
            self.client.cancel(self.now, id);
        }
    }

    fn drain(&mut self) {
        let deadline = self.now + Duration::from_secs(60);
        while self.results.len() < self.ids.len() {
            assert!(self.now < deadline, "a request never finished");
            self.step();
        }
    }

    fn random_link(&mut self) -> Option<ConnectionId> {
        let index = self.below(self.links.len().max(1));
        self.links.keys().nth(index).copied()
    }

    fn break_link(&mut self) {
        if let Some(id) = self.random_link() {
            self.client.handle_closed(self.now, id, "reset");
        }
    }

    /// Advances the time, and moves a random amount of data on one connection.
    fn step(&mut self) {
        self.now += Duration::from_millis(2);
        if self.client.poll_timeout().is_some_and(|at| at <= self.now) {
            self.client.handle_timeout(self.now);
        }
        self.handle_events();
        if let Some(id) = self.random_link() {
            let (written, executed, read) = (self.below(400), self.below(8), self.below(400));
            let link = self.links.get_mut(&id).unwrap();
            if self.cluster.is_dead(link.node) {
                self.client.handle_closed(self.now, id, "refused");
            } else {
                let output = self.client.output(id);
                let output = &output[..written.min(output.len())];
                link.to_node.extend_from_slice(output);
                self.client.handle_written(self.now, id, output.len());
                link.execute(&mut self.cluster, executed);
                let input: Vec<u8> = link
                    .to_client
                    .drain(..read.min(link.to_client.len()))
                    .collect();
                self.client.handle_input(self.now, id, &input);
            }
        }
        let replies = std::iter::from_fn(|| self.client.poll_reply());
        self.results.extend(replies.map(|reply| reply.result));
    }

    fn handle_events(&mut self) {
        while let Some(event) = self.client.poll_event() {
            match event {
                Event::Connect {
                    connection,
                    address,
                } => {
                    let link = Link {
                        node: usize::from(address.port) - 1,
                        session: Session::default(),
                        decoder: Decoder::new(Limits::default()),
                        to_node: BytesMut::new(),
                        to_client: Vec::new(),
                    };
                    self.links.insert(connection, link);
                }
                Event::Close { connection } => {
                    // The node may still execute some of the commands that it has received.
                    let mut link = self.links.remove(&connection).unwrap();
                    link.execute(&mut self.cluster, below(&mut self.random, 8));
                }
                _ => {}
            }
        }
    }

    /// Checks the results against the commands that the cluster has executed.
    fn check(&self, seed: u64) {
        let mut by_serial: BTreeMap<usize, Vec<&Execution>> = BTreeMap::new();
        for execution in &self.cluster.history {
            by_serial
                .entry(execution.serial as usize)
                .or_default()
                .push(execution);
        }
        for (serial, result) in self.results.iter().enumerate() {
            let executions = by_serial.remove(&serial).unwrap_or_default();
            let writes = executions
                .iter()
                .filter(|execution| execution.write)
                .count();
            let is_correct = match result {
                Ok(reply) => {
                    let parts = parts(reply);
                    let is_genuine = |part: &Frame| executions.iter().any(|run| run.reply == *part);
                    parts.iter().all(is_genuine) && (writes == 0 || writes == parts.len())
                }
                Err(Error::NotApplied(_)) => writes == 0,
                Err(Error::OutcomeUnknown(_)) => true,
            };
            assert!(is_correct, "seed {seed}, request {serial}: {result:?}");
        }
        self.check_order(seed);
    }

    /// Checks that the writes to each key ran in submission order, and that each successful request
    /// saw the last write that was submitted before it.
    fn check_order(&self, seed: u64) {
        let mut writes: BTreeMap<&str, Vec<i64>> = BTreeMap::new();
        let history = &self.cluster.history;
        for execution in history.iter().filter(|execution| execution.write) {
            for key in &execution.keys {
                writes.entry(key).or_default().push(execution.serial);
            }
        }
        for (key, serials) in &writes {
            assert!(serials.is_sorted(), "seed {seed}, key {key}: {serials:?}");
            // No request writes a key more than twice.
            let is_repeated = |run: &[i64]| run[0] == run[2];
            assert!(
                !serials.windows(3).any(is_repeated),
                "seed {seed}, key {key}"
            );
        }
        for execution in history.iter().filter(|execution| !execution.write) {
            let result = &self.results[execution.serial as usize];
            if !result
                .as_ref()
                .is_ok_and(|reply| parts(reply).contains(&execution.reply))
            {
                continue;
            }
            let seen = &execution.reply.as_items().unwrap()[1..];
            for (key, seen) in execution.keys.iter().zip(seen) {
                let serials = writes.get(key.as_str()).into_iter().flatten();
                let last = serials
                    .copied()
                    .filter(|&serial| serial < execution.serial)
                    .max();
                let expected = Frame::Integer(last.unwrap_or(-1));
                assert_eq!(*seen, expected, "seed {seed}, request {}", execution.serial);
            }
        }
    }
}

impl Link {
    fn execute(&mut self, cluster: &mut Cluster, limit: usize) {
        let commands = std::iter::from_fn(|| self.decoder.decode(&mut self.to_node).unwrap());
        for command in commands.take(limit) {
            cluster.handle(
                self.node,
                &mut self.session,
                arguments(&command),
                &mut self.to_client,
            );
        }
    }
}

/// Returns the replies to the commands of a transaction, or the reply to a single command.
fn parts(reply: &Frame) -> &[Frame] {
    match reply.as_items() {
        Some(items @ [Frame::Array(_), ..]) => items,
        _ => std::slice::from_ref(reply),
    }
}

fn seeds() -> std::ops::Range<u64> {
    let count = std::env::var("SHOAL_SEEDS").ok();
    0..count
        .and_then(|count| count.parse().ok())
        .unwrap_or(100)
        .max(100)
}

#[test]
fn resharding_executes_every_request_once_and_in_order() {
    for seed in seeds() {
        let sim = Simulation::run(seed, false);
        sim.check(seed);
        // A node that has just become the owner of a slot can execute a request right after it has
        // redirected the previous one.
        let is_expected = |error: &Error| *error == Error::NotApplied(Cause::Overtaken);
        let mut errors = sim
            .results
            .iter()
            .filter_map(|result| result.as_ref().err());
        assert!(
            errors.clone().count() * 50 < sim.results.len(),
            "seed {seed}"
        );
        assert!(errors.all(is_expected), "seed {seed}");
    }
}

#[test]
fn failovers_and_outages_cause_no_wrong_repeated_or_misordered_execution() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in seeds() {
        let sim = Simulation::run(seed, true);
        sim.check(seed);
        for result in &sim.results {
            match result {
                Err(Error::OutcomeUnknown(_)) => seen.insert("unknown".to_owned()),
                Err(Error::NotApplied(Cause::Overtaken)) => seen.insert("overtaken".to_owned()),
                _ => false,
            };
        }
        seen.extend(sim.cluster.errors.into_keys());
    }
    let all = "ASK CLUSTERDOWN EXECABORT LOADING MOVED TRYAGAIN overtaken unknown";
    assert_eq!(Vec::from_iter(seen).join(" "), all);
}

#[test]
fn equal_seeds_give_equal_results() {
    assert_eq!(
        Simulation::run(7, true).results,
        Simulation::run(7, true).results
    );
}
