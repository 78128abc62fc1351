//! A simulated cluster with spare nodes, and a driver for operations.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use shoal_lifecycle::{
    Action, Address, Config, Error, Goal, Instant, NodeRef, Operation, Plan, Request, Response,
    Step,
};
use shoal_resp::{Decoder, Limits};
use shoal_sim::{Connection, HostId, Loss, Options, World};

use crate::writer::Writer;

/// `A`, `B` and `C` are primaries, `D`, `E` and `F` are their replicas, and `X` and `Y` are spare.
pub const HOSTS: [HostId; 8] = [A, B, C, D, E, F, X, Y];
pub const A: HostId = HostId(0);
pub const B: HostId = HostId(1);
pub const C: HostId = HostId(2);
pub const D: HostId = HostId(3);
pub const E: HostId = HostId(4);
pub const F: HostId = HostId(5);
pub const X: HostId = HostId(6);
pub const Y: HostId = HostId(7);

const TICK: Duration = Duration::from_millis(5);
/// The parts of commands that change a cluster.
const MUTATIONS: [&str; 16] = [
    "ADDSLOTS",
    "ADDVOTER",
    "DELVOTER",
    "EPOCH",
    "MEET",
    "REPLICATE",
    "MIGRATE",
    "SETSLOT",
    "FAILOVER",
    "RESET",
    "FORGET",
    "RESTORE",
    "SET\r",
    "SETUSER",
    "DELUSER",
    "DRAIN",
];

pub fn address(host: HostId) -> Address {
    Address::new(host.to_string(), 7000)
}

pub fn member(host: HostId) -> NodeRef {
    NodeRef::Address(address(host))
}

pub fn add_shard() -> Goal {
    Goal::AddShard {
        primary: address(X),
        replicas: vec![address(Y)],
    }
}

pub fn replace(old: HostId, force: bool) -> Goal {
    Goal::Replace {
        old: member(old),
        new: address(X),
        force,
    }
}

/// The record of an operation.
#[derive(Debug, Default)]
pub struct Trace {
    pub plan: Plan,
    pub last_plan: Option<Plan>,
    pub steps: Vec<Step>,
    pub reports: Vec<Report>,
    pub notices: Vec<String>,
    /// The number of requests that changed the cluster.
    pub mutations: usize,
    /// `None` if the operation was killed.
    pub result: Option<Result<(), Error>>,
}

/// A progress report.
#[derive(Debug)]
pub struct Report {
    pub text: String,
    pub counters: Vec<(&'static str, u64)>,
}

impl Trace {
    pub fn kinds(&self) -> String {
        Vec::from_iter(self.steps.iter().map(Step::kind)).join(" ")
    }
}

pub struct Harness {
    pub world: World,
    pub writer: Writer,
    pub config: Config,
    /// The host names that resolve, on any port.
    pub names: BTreeMap<String, HostId>,
    /// The hosts that operations have tried to connect to.
    pub dialed: BTreeSet<String>,
    /// Runs while the next plan awaits its confirmation.
    pub before_confirmation: Option<fn(&mut Self)>,
    /// The connection on which the running operation has requested the topology lock.
    pub lock_connection: Option<Connection>,
    /// Runs before each request. A response takes the place of the node's.
    pub intercept: Option<Interceptor>,
    pub is_dry_run: bool,
    /// Whether operations log in with the cluster secret.
    pub has_secret: bool,
}

pub type Interceptor = Box<dyn FnMut(&mut Harness, &Request) -> Option<Response>>;

impl Harness {
    pub fn new(seed: u64) -> Self {
        Self::with_conf(seed, "")
    }

    pub fn with_conf(seed: u64, conf: &str) -> Self {
        let options = |nodes| Options {
            nodes,
            conf: format!("cluster-lost-data-patience 0\n{conf}"),
            ..Options::default()
        };
        let template = World::preconfigured(seed, options(6), 3).unwrap();
        let mut world = World::stopped(seed + 1, options(8));
        for host in HOSTS {
            let is_member = host.0 < X.0;
            world.replace_disk(host, is_member.then(|| template.nodes_conf(host).unwrap()));
            world.restart(host).unwrap();
        }
        let mut harness = Self::of(world);
        harness.wait_until(|it| [D, E, F].iter().all(|host| it.world.is_in_sync(*host)));
        harness.wait_until(|it| it.writer.acknowledged >= 64);
        harness
    }

    pub fn of(world: World) -> Self {
        let mut config = Config::default();
        // The tests repeat their goals, including removals.
        config.require_member = false;
        Self {
            world,
            writer: Writer::new(),
            config,
            names: BTreeMap::new(),
            dialed: BTreeSet::new(),
            before_confirmation: None,
            lock_connection: None,
            intercept: None,
            is_dry_run: false,
            has_secret: false,
        }
    }

    pub fn advance(&mut self, time: Duration) {
        let end = self.world.elapsed() + time;
        while self.world.elapsed() < end {
            self.writer.step(&mut self.world);
            self.world.run_for(TICK).unwrap();
        }
    }

    pub fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let end = self.world.elapsed() + Duration::from_secs(60);
        while !is_done(self) {
            assert!(self.world.elapsed() < end, "{}", self.world.log());
            self.advance(TICK);
        }
    }

    /// Kills a node once its replicas have every acknowledged write.
    pub fn kill(&mut self, host: HostId) {
        self.world.run_for(20 * TICK).unwrap();
        self.world.crash(host, Loss::Nothing);
    }

    pub fn command(&mut self, host: HostId, command: &str) -> String {
        let words = Vec::from_iter(command.split(' '));
        String::from_utf8_lossy(&self.world.command(host, &words).unwrap()).into_owned()
    }

    /// Makes all nodes look like servers without atomic slot migration.
    pub fn disable_atomic_migration(&mut self) {
        for host in HOSTS {
            let reply = self.command(host, "ACL SETUSER default -cluster|getslotmigrations");
            assert_eq!(reply, "+OK\r\n");
        }
    }

    /// Runs an operation that must succeed.
    #[track_caller]
    pub fn reach(&mut self, goal: &Goal) -> Trace {
        let trace = self.run(goal, |_, _| true);
        assert_eq!(trace.result, Some(Ok(())), "{trace:#?}\n{}", self.layout());
        trace
    }

    /// Runs an operation that must fail, and returns its error text and its number of changes.
    #[track_caller]
    pub fn fail(&mut self, goal: &Goal) -> (String, usize) {
        let trace = self.run(goal, |_, _| true);
        let error = trace.result.unwrap().unwrap_err();
        (error.to_string(), trace.mutations)
    }

    /// Asserts that an operation fails for `reason` before it changes anything.
    #[track_caller]
    pub fn assert_refused(&mut self, goal: &Goal, reason: &str) {
        let (error, mutations) = self.fail(goal);
        assert!(error.contains(reason), "{error}");
        assert_eq!(mutations, 0, "{error}");
    }

    /// Returns the plan for `goal`, without executing it.
    #[track_caller]
    pub fn plan(&mut self, goal: &Goal) -> Plan {
        self.is_dry_run = true;
        let trace = self.run(goal, |_, _| true);
        self.is_dry_run = false;
        assert_eq!(trace.result, None);
        trace.plan
    }

    /// Runs an operation through `A`. After each request that changes the cluster, `proceed` gets
    /// the number of such requests so far, and returns `false` to kill the operation.
    pub fn run(&mut self, goal: &Goal, proceed: impl FnMut(&mut Self, usize) -> bool) -> Trace {
        let operation = Operation::new(address(A), goal.clone(), self.config.clone());
        self.run_operation(operation, proceed)
    }

    /// Like [`Self::run`], for any operation.
    pub fn run_operation(
        &mut self,
        operation: Operation,
        proceed: impl FnMut(&mut Self, usize) -> bool,
    ) -> Trace {
        let trace = self.drive(operation, proceed);
        if let Some(connection) = self.lock_connection.take() {
            self.world.disconnect(connection);
        }
        trace
    }

    fn drive(
        &mut self,
        mut operation: Operation,
        mut proceed: impl FnMut(&mut Self, usize) -> bool,
    ) -> Trace {
        let mut trace = Trace::default();
        let deadline = self.world.elapsed() + Duration::from_secs(90);
        loop {
            let now = Instant::ORIGIN + self.world.elapsed();
            assert!(
                self.world.elapsed() < deadline,
                "{trace:#?}\n{}",
                self.layout()
            );
            match operation.poll(now) {
                Action::Send(requests) => {
                    let mut responses = Vec::new();
                    for request in &requests {
                        responses.push(self.exchange(request));
                        let text = String::from_utf8_lossy(request.bytes());
                        if MUTATIONS.iter().any(|word| text.contains(word)) {
                            trace.mutations += 1;
                            if !proceed(self, trace.mutations) {
                                return trace;
                            }
                        }
                    }
                    operation.handle_responses(responses);
                }
                Action::Sleep(until) => self.advance(until.since(now)),
                Action::Confirm(plan) => {
                    assert_eq!(trace.mutations, 0, "a change preceded the confirmation");
                    trace.plan = plan;
                    if self.is_dry_run {
                        return trace;
                    }
                    if let Some(disturb) = self.before_confirmation.take() {
                        disturb(self);
                    }
                }
                Action::Probe(address) => operation.handle_probe(Ok(address.host.parse().unwrap())),
                Action::Notice(text) => trace.notices.push(text),
                Action::Begin(step) => trace.steps.push(step),
                Action::Finished(result) => {
                    trace.result = Some(result);
                    trace.last_plan = operation.last_plan();
                    return trace;
                }
                Action::Progress(text) => trace.reports.push(Report {
                    text,
                    counters: operation.counters().into(),
                }),
                _ => {}
            }
        }
    }

    /// Opens a connection as an operation does.
    pub fn connect(&mut self, host: HostId) -> Option<Connection> {
        let connection = self.world.connect(host)?;
        if let Some(password) = self.world.node_password(host).filter(|_| self.has_secret) {
            (self.world).request(connection, &["AUTH", "shoal-node", &password]);
        }
        Some(connection)
    }

    pub fn exchange(&mut self, request: &Request) -> Response {
        if let Some(mut intercept) = self.intercept.take() {
            let response = intercept(self, request);
            self.intercept = Some(intercept);
            if let Some(response) = response {
                return response;
            }
        }
        let name = &request.address().host;
        self.dialed.insert(name.clone());
        let host = HostId::from_ip(name).or_else(|| self.names.get(name).copied());
        let host = host.filter(|host| HOSTS.contains(host));
        let kept = self.lock_connection.filter(|_| request.holds_lock());
        let connection = kept.or_else(|| self.connect(host?));
        let connection = connection.ok_or("connection refused")?;
        self.world.send(connection, request.bytes());
        let (mut decoder, mut input) = (Decoder::new(Limits::default()), BytesMut::new());
        let mut frames = Vec::new();
        loop {
            input.extend(self.world.receive(connection));
            frames.extend(core::iter::from_fn(|| decoder.decode(&mut input).unwrap()));
            if frames.len() == request.command_count() {
                match request.holds_lock() {
                    true => self.lock_connection = Some(connection),
                    false => self.world.disconnect(connection),
                }
                return Ok(frames);
            }
            if !self.world.is_connected(connection) {
                return Err("connection closed".into());
            }
            self.advance(TICK);
        }
    }

    /// Describes the cluster as `A` sees it, such as `A:5461+D B:5461+E C:5462+F`: each primary with
    /// its number of slots and its replicas.
    pub fn layout(&mut self) -> String {
        let nodes = self.command(A, "CLUSTER NODES");
        let lines = nodes.lines().filter(|line| line.len() > 40);
        let lines = Vec::from_iter(lines.map(|line| Vec::from_iter(line.split(' '))));
        let letter = |line: &[&str]| {
            let host = HostId::from_ip(line[1].split(':').next().unwrap());
            host.map_or('?', |host| char::from(b"ABCDEFXY"[host.0 as usize]))
        };
        let shard = |primary: &Vec<&str>| {
            let slots: shoal_lifecycle::SlotSet =
                primary[8..].join(" ").parse().unwrap_or_default();
            let replicas = lines.iter().filter(|line| line[3] == primary[0]);
            let mut replicas = Vec::from_iter(replicas.map(|line| format!("+{}", letter(line))));
            replicas.sort();
            format!("{}:{}{}", letter(primary), slots.len(), replicas.concat())
        };
        let mut shards = Vec::from_iter(lines.iter().filter(|line| line[3] == "-").map(shard));
        shards.sort();
        shards.join(" ")
    }

    /// Asserts that the cluster has `layout`, that all its members agree on the number of nodes,
    /// that no slot is open, and that no acknowledged write is lost.
    #[track_caller]
    pub fn assert_layout(&mut self, layout: &str) {
        assert_eq!(self.layout(), layout);
        self.advance(Duration::from_millis(300));
        let letters = layout.chars().filter(char::is_ascii_uppercase);
        let members = Vec::from_iter(letters.map(|it| HOSTS["ABCDEFXY".find(it).unwrap()]));
        for host in HOSTS
            .into_iter()
            .filter(|it| self.world.is_running(*it))
            .collect::<Vec<_>>()
        {
            let nodes = self.command(host, "CLUSTER NODES");
            let count = nodes
                .lines()
                .filter(|it| it.len() > 40 && !it.contains("handshake"));
            let expected = if members.contains(&host) {
                members.len()
            } else {
                1
            };
            assert_eq!(count.count(), expected, "{host}: {nodes}");
            assert!(!nodes.contains('['), "{host}: {nodes}");
        }
        self.writer.verify(&mut self.world);
    }
}
