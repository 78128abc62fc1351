//! Processes of a group on a simulated network. The fuzz target `group` and the benchmark use this
//! module too.

mod history;
mod process;

use std::net::SocketAddr;
use std::time::Duration;

use shoal_group::{Bytes, Config, Event, Group, Instant, Now};
use shoal_simnet::{Faults, HostId, Network};

use history::History;
use process::Process;

/// The timeout of every process.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);
/// The time after which a wait fails.
const PATIENCE: Duration = Duration::from_secs(120);
const PORT: u16 = 7000;
const UNIX_START: u64 = 1_800_000_000_000_000;

pub(crate) fn address(host: usize) -> SocketAddr {
    SocketAddr::new(HostId(host as u32).ip().into(), PORT)
}

/// The behavior of the wall clocks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Clocks {
    Correct,
    /// The clocks cannot hide a repeated token, such as the first one of a second group.
    Stopped,
}

/// A host's process, and what outlasts it.
pub(crate) struct Host {
    pub(crate) config: Config,
    pub(crate) disk: Option<Bytes>,
    /// Whether the process crashes instead of performing its next save.
    pub(crate) fails_at_save: bool,
    /// Whether the process has become a voter since the disk was wiped.
    pub(crate) has_voted: bool,
    pub(crate) saves: usize,
    /// The events since the last start.
    pub(crate) events: Vec<Event>,
    process: Option<Process>,
}

pub(crate) struct World {
    pub(crate) network: Network<Bytes>,
    pub(crate) hosts: Vec<Host>,
    pub(crate) history: History,
    clocks: Clocks,
    now: Instant,
    seed: u64,
}

impl World {
    /// Creates the hosts of one group, without starting their processes.
    pub(crate) fn new(size: usize, clocks: Clocks, seed: u64) -> Self {
        let mut world = Self {
            network: Network::new(seed, Faults::default()),
            hosts: Vec::new(),
            history: History::default(),
            clocks,
            now: Instant::ORIGIN,
            seed,
        };
        for _ in 0..size {
            world.add_host(0..size);
        }
        world
    }

    /// Returns a group that has [settled](Self::settle).
    pub(crate) fn settled(size: usize, clocks: Clocks, seed: u64) -> Self {
        let mut world = Self::new(size, clocks, seed);
        world.recover();
        world
    }

    pub(crate) fn add_host(&mut self, members: impl IntoIterator<Item = usize>) {
        let mut config = Config::new(address(self.hosts.len()), members.into_iter().map(address));
        config.timeout = TIMEOUT;
        config.trusts_network = true;
        self.hosts.push(Host {
            config,
            disk: None,
            fails_at_save: false,
            has_voted: false,
            saves: 0,
            events: Vec::new(),
            process: None,
        });
    }

    /// Starts the process of `host` from its disk, unless it runs.
    pub(crate) fn start(&mut self, host: usize) {
        if self.hosts[host].process.is_some() {
            return;
        }
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let Host { config, disk, .. } = &self.hosts[host];
        let group = Group::new(config.clone(), disk.as_deref(), self.seed, self.clock());
        let process = Process::new(HostId(host as u32), group.expect("a valid state"));
        self.hosts[host].process = Some(process);
        self.hosts[host].events.clear();
        self.network.listen(HostId(host as u32), PORT);
        self.drain(host);
    }

    pub(crate) fn crash(&mut self, host: usize) {
        self.hosts[host].process = None;
        self.hosts[host].fails_at_save = false;
        self.network.crash(self.now, HostId(host as u32));
    }

    /// Crashes the process of `host`, and deletes its state.
    pub(crate) fn wipe(&mut self, host: usize) {
        self.crash(host);
        self.hosts[host].disk = None;
        self.hosts[host].has_voted = false;
    }

    /// Returns whether the state of `host` can be deleted without losing the majority.
    pub(crate) fn may_wipe(&self, host: usize) -> bool {
        let mut hosts = self.hosts.iter().enumerate();
        hosts.all(|(other, state)| other == host || state.has_voted)
    }

    /// Suspends a process. Its connections stay open, and it receives their input after the thaw.
    pub(crate) fn freeze(&mut self, host: usize) {
        if let Some(process) = &mut self.hosts[host].process {
            process.backlog.get_or_insert_default();
        }
    }

    pub(crate) fn thaw(&mut self, host: usize) {
        let process = self.hosts[host].process.as_mut();
        let backlog = process.and_then(|process| process.backlog.take());
        for arrival in backlog.unwrap_or_default() {
            self.call(host, |process, now| process.handle_arrival(now, arrival));
        }
    }

    pub(crate) fn isolate(&mut self, host: usize) {
        let everyone = (0..self.hosts.len() as u32).map(HostId);
        self.network.isolate(HostId(host as u32), everyone);
    }

    /// Passes `bytes` to a running process, on its `index`th connection.
    pub(crate) fn inject(&mut self, host: usize, index: usize, bytes: &[u8]) {
        self.call(host, |process, now| process.inject(now, index, bytes));
    }

    /// Ends all faults, starts every process, and waits until the group has settled.
    pub(crate) fn recover(&mut self) -> usize {
        self.network.heal();
        *self.network.faults_mut() = Faults::default();
        let everyone: Vec<usize> = (0..self.hosts.len()).collect();
        for &host in &everyone {
            self.hosts[host].fails_at_save = false;
            self.start(host);
            self.thaw(host);
        }
        self.settle(&everyone)
    }

    /// Waits until `hosts` are voters with one leader among them, who has the greatest token so
    /// far, and until that has lasted for two timeouts. Returns the leader.
    pub(crate) fn settle(&mut self, hosts: &[usize]) -> usize {
        let mut stable = (None, self.now);
        self.wait_for("one leader", |world| {
            let agreed = world.agreed_leader(hosts);
            let (last, since) = &mut stable;
            if std::mem::replace(last, agreed) != agreed {
                *since = world.now;
            }
            agreed.is_some() && world.now - *since > 2 * TIMEOUT
        });
        let (leader, _) = self.agreed_leader(hosts).expect("the wait has ended");
        leader
    }

    fn agreed_leader(&self, hosts: &[usize]) -> Option<(usize, u64)> {
        let mut leaders = hosts
            .iter()
            .filter_map(|&host| Some((host, self.token(host)?)));
        let (leader, token) = leaders.next()?;
        let member = self.group(leader)?.myself();
        let agrees = |&host: &usize| {
            let known = self.group(host).and_then(Group::leader);
            self.hosts[host].has_voted
                && known.is_some_and(|known| (known.member, known.token) == (member, token))
        };
        let is_agreed = leaders.next().is_none() && hosts.iter().all(agrees);
        (is_agreed && Some(token) == self.history.last_token()).then_some((leader, token))
    }

    /// Returns the token with which the process of `host` leads.
    pub(crate) fn token(&self, host: usize) -> Option<u64> {
        self.hosts[host].process.as_ref()?.observer.token
    }

    pub(crate) fn group(&self, host: usize) -> Option<&Group> {
        Some(&self.hosts[host].process.as_ref()?.group)
    }

    pub(crate) fn wait_for(&mut self, what: &str, condition: impl FnMut(&Self) -> bool) {
        self.poll_until(what, Duration::from_millis(20), condition);
    }

    /// Runs until `condition` holds, and checks it once per `interval`.
    pub(crate) fn poll_until(
        &mut self,
        what: &str,
        interval: Duration,
        mut condition: impl FnMut(&Self) -> bool,
    ) {
        let deadline = self.now + PATIENCE;
        while !condition(self) {
            let events = self.hosts.iter().map(|host| &host.events);
            assert!(
                self.now < deadline,
                "gave up waiting for {what}: {:#?}",
                Vec::from_iter(events)
            );
            self.run(interval);
        }
    }

    pub(crate) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some((at, timed_out)) = self.next_step().filter(|(at, _)| *at <= end) {
            self.now = self.now.max(at);
            if let Some(host) = timed_out {
                self.call(host, Process::handle_timeout);
            } else if let Some(arrival) = self.network.poll(self.now) {
                let HostId(host) = arrival.host();
                self.call(host as usize, |process, now| {
                    process.handle_arrival(now, arrival);
                });
            }
        }
        self.now = end;
    }

    /// Returns the time of the next arrival, or of the next timeout and its host.
    fn next_step(&self) -> Option<(Instant, Option<usize>)> {
        let timeouts = self.hosts.iter().enumerate().filter_map(|(index, host)| {
            let process = host.process.as_ref()?;
            let is_awake = process.backlog.is_none();
            is_awake.then(|| (process.group.poll_timeout(), Some(index)))
        });
        let arrival = self.network.next_arrival().map(|at| (at, None));
        timeouts.chain(arrival).min()
    }

    fn call(&mut self, host: usize, input: impl FnOnce(&mut Process, Now)) {
        let now = self.clock();
        if let Some(process) = &mut self.hosts[host].process {
            input(process, now);
            self.drain(host);
        }
    }

    fn drain(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some(process) = &mut host.process else {
            return;
        };
        while let Some(output) = process.poll(self.now, &mut self.network) {
            match output {
                process::Output::Save(_) if host.fails_at_save => return self.crash(index),
                process::Output::Save(state) => {
                    self.history.record_save(&state);
                    host.disk = Some(state);
                    host.saves += 1;
                }
                process::Output::Event(event) => {
                    self.history.record_event(process.group.myself(), &event);
                    process.observer.record_event(&event);
                    host.has_voted |= event == Event::BecameVoter;
                    host.has_voted &= event != Event::MajorityLost;
                    host.events.push(event);
                }
            }
        }
        process.observer.check(&process.group);
    }

    pub(crate) fn clock(&self) -> Now {
        let elapsed = match self.clocks {
            Clocks::Correct => self.now.as_micros(),
            Clocks::Stopped => 0,
        };
        Now {
            instant: self.now,
            unix_micros: UNIX_START + elapsed,
        }
    }
}
