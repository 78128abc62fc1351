//! A load generator that writes continuously, follows redirections and records the results.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use shoal_resp::Frame;
use shoal_slots::Slot;

use super::netns::Host;
use super::{Client, WAIT_TIMEOUT, Worker, text_of};

/// The reply timeout of a load that may lose writes, after which it looks for a new primary. Other
/// clients wait for [`WAIT_TIMEOUT`], because a missing reply fails their test.
const FAILOVER_REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of attempts for a command that is redirected.
const REDIRECTIONS_MAX: usize = 5;
/// Delay after a failed command, which avoids a busy retry loop.
const RETRY: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(crate) enum Outcome {
    /// A successful reply, and the address of the node that sent it.
    Reply(Frame, String),
    /// An error reply that is not a redirection.
    Refused(String),
    /// The connection failed; the command may have been executed.
    Lost,
}

/// A cluster client that follows MOVED and ASK redirections.
pub(crate) struct ClusterClient {
    seeds: Vec<String>,
    timeout: Duration,
    next_seed: usize,
    owners: BTreeMap<Slot, String>,
    connections: BTreeMap<String, Client>,
    /// The address that failed most recently, which is skipped when choosing a seed.
    last_failed: Option<String>,
    /// The user and the password for new connections.
    login: Option<[&'static str; 2]>,
}

impl ClusterClient {
    /// Creates a client that starts from `seeds` and learns slot owners from redirections.
    pub(crate) fn new(seeds: Vec<String>) -> Self {
        Self {
            seeds,
            timeout: WAIT_TIMEOUT,
            next_seed: 0,
            owners: BTreeMap::new(),
            connections: BTreeMap::new(),
            last_failed: None,
            login: None,
        }
    }

    /// Makes the client log in on each connection. A failed login counts as the command's reply.
    pub(crate) const fn with_login(mut self, login: [&'static str; 2]) -> Self {
        self.login = Some(login);
        self
    }

    /// Sends a command to the node that owns `key`.
    pub(crate) fn ask(&mut self, key: &str, args: &[&str]) -> Outcome {
        let slot = Slot::of_key(key.as_bytes());
        let mut asking = None;
        for _ in 0..REDIRECTIONS_MAX {
            let address = match asking.clone().or_else(|| self.owners.get(&slot).cloned()) {
                Some(address) => address,
                None => self.some_seed(),
            };
            let Some(answer) = self.exchange(&address, asking.is_some(), args) else {
                self.forget_node(address);
                return Outcome::Lost;
            };
            asking = None;
            let text = text_of(&answer);
            if let Some(target) = text.strip_prefix("-MOVED ") {
                self.owners.insert(slot, address_in(target));
            } else if let Some(target) = text.strip_prefix("-ASK ") {
                asking = Some(address_in(target));
            } else if answer.as_error().is_some() {
                // Forget the owner, so that the next attempt asks a seed node.
                self.owners.remove(&slot);
                return Outcome::Refused(text);
            } else {
                self.owners.insert(slot, address.clone());
                return Outcome::Reply(answer, address);
            }
        }
        Outcome::Refused("-too many redirections".into())
    }

    /// Sends a command whose first argument is its key, and returns the reply. Panics on an error.
    pub(crate) fn text(&mut self, args: &[impl AsRef<str>]) -> String {
        let args: Vec<&str> = args.iter().map(AsRef::as_ref).collect();
        match self.ask(args[1], &args) {
            Outcome::Reply(reply, _) => text_of(&reply),
            other => panic!("{args:?}: {other:?}"),
        }
    }

    /// Drops the connection to a failed node and forgets its slots, which may fail over.
    fn forget_node(&mut self, address: String) {
        self.connections.remove(&address);
        self.owners.retain(|_, owner| *owner != address);
        self.last_failed = Some(address);
    }

    fn some_seed(&mut self) -> String {
        self.next_seed = (self.next_seed + 1) % self.seeds.len();
        if self.last_failed.as_ref() == Some(&self.seeds[self.next_seed]) {
            self.next_seed = (self.next_seed + 1) % self.seeds.len();
        }
        self.seeds[self.next_seed].clone()
    }

    fn exchange(&mut self, address: &str, asking: bool, args: &[&str]) -> Option<Frame> {
        if !self.connections.contains_key(address) {
            let mut client = Host::local().connect(address)?.with_timeout(self.timeout);
            if let Some([user, password]) = self.login {
                let reply = client.try_ask(&["AUTH", user, password])?;
                if reply.as_error().is_some() {
                    return Some(reply);
                }
            }
            self.connections.insert(address.to_owned(), client);
        }
        let client = self.connections.get_mut(address)?;
        if asking {
            client.try_ask(&["ASKING"])?;
        }
        client.try_ask(args)
    }
}

/// Extracts the address from the `<slot> <address>` part of a redirection.
fn address_in(target: &str) -> String {
    target.split(' ').next_back().unwrap_or_default().to_owned()
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    /// The last values sent and acknowledged for each key.
    pub(crate) keys: BTreeMap<String, Written>,
    /// Number of acknowledged writes, by node address.
    pub(crate) acknowledged: BTreeMap<String, u64>,
    /// Error replies other than redirections and CLUSTERDOWN.
    pub(crate) unexpected_errors: Vec<String>,
    /// Descriptions of replies with an impossible value.
    pub(crate) wrong: Vec<String>,
    /// Numbers of CLUSTERDOWN replies (`refused`) and of connection failures (`lost`).
    pub(crate) refused: u64,
    pub(crate) lost: u64,
}

impl Report {
    /// Asserts that no reply had an impossible value or was an unexpected error.
    #[track_caller]
    pub(crate) fn assert_only_expected_errors(&self) {
        assert_eq!(self.wrong, [""; 0]);
        assert_eq!(self.unexpected_errors, [""; 0]);
    }
}

/// The write history of one key, whose values only increase.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Written {
    pub(crate) sent: u64,
    pub(crate) acknowledged: u64,
}

impl Written {
    /// Returns `true` if `read` is a legal value: never above the last one sent and, with
    /// [`Kept::All`], never below the last one acknowledged.
    fn may_be_read(self, read: u64, kept: Kept) -> bool {
        let least = match kept {
            Kept::All => self.acknowledged,
            Kept::Most => 0,
        };
        (least..=self.sent).contains(&read)
    }
}

/// Whether all acknowledged writes must survive, or only most. Replication is asynchronous, so an
/// unplanned failover may lose the latest ones.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kept {
    All,
    Most,
}

/// A thread that reads, checks and rewrites each key in turn until it is stopped.
pub(crate) struct Load {
    report: Arc<Mutex<Report>>,
    worker: Worker,
}

impl Load {
    pub(crate) fn start(seeds: Vec<String>, keys: Vec<String>, kept: Kept) -> Self {
        Self::with_client(ClusterClient::new(seeds), keys, kept)
    }

    pub(crate) fn with_client(mut client: ClusterClient, keys: Vec<String>, kept: Kept) -> Self {
        let report = Arc::<Mutex<Report>>::default();
        let shared = report.clone();
        let worker = Worker::start(move |is_running| {
            if kept == Kept::Most {
                client.timeout = FAILOVER_REPLY_TIMEOUT;
            }
            for key in keys.iter().cycle().take_while(|_| is_running()) {
                read_and_write(&mut client, &shared, kept, key);
            }
        });
        Self { report, worker }
    }

    /// Returns a copy of the results so far.
    pub(crate) fn report(&self) -> Report {
        self.report
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns the number of writes that the node at `address` has acknowledged.
    pub(crate) fn acknowledged_by(&self, address: &str) -> u64 {
        let report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        report.acknowledged.get(address).copied().unwrap_or(0)
    }

    pub(crate) fn stop(self) -> Report {
        self.worker.stop();
        self.report.lock().unwrap().clone()
    }
}

fn read_and_write(client: &mut ClusterClient, report: &Mutex<Report>, kept: Kept, key: &str) {
    let lock = || report.lock().unwrap_or_else(PoisonError::into_inner);
    match client.ask(key, &["GET", key]) {
        Outcome::Reply(answer, address) => {
            let mut report = lock();
            let written = report.keys.get(key).copied().unwrap_or_default();
            let read = match text_of(&answer).as_str() {
                "(nil)" => Some(0),
                text => text.parse().ok(),
            };
            if !read.is_some_and(|read| written.may_be_read(read, kept)) {
                let text = format!("GET {key} at {address}: {answer:?}, {written:?}");
                report.wrong.push(text);
            }
        }
        other => note_failure(&mut lock(), other),
    }
    let number = {
        let mut report = lock();
        let written = report.keys.entry(key.to_owned()).or_default();
        written.sent += 1;
        written.sent
    };
    match client.ask(key, &["SET", key, &number.to_string()]) {
        Outcome::Reply(answer, address) => {
            let mut report = lock();
            if text_of(&answer) != "OK" {
                report.wrong.push(format!("SET {key}: {answer:?}"));
            }
            report.keys.entry(key.to_owned()).or_default().acknowledged = number;
            *report.acknowledged.entry(address).or_default() += 1;
        }
        other => note_failure(&mut lock(), other),
    }
}

fn note_failure(report: &mut Report, outcome: Outcome) {
    match outcome {
        Outcome::Refused(text) if text.starts_with("-CLUSTERDOWN ") => report.refused += 1,
        Outcome::Refused(text) => report.unexpected_errors.push(text),
        Outcome::Lost => report.lost += 1,
        Outcome::Reply(..) => {}
    }
    std::thread::sleep(RETRY);
}

/// Returns the first `count` keys of the form `prefix:<n>` that hash to one of `slots`.
pub(crate) fn keys_in(
    prefix: &str,
    slots: std::ops::RangeInclusive<u16>,
    count: usize,
) -> Vec<String> {
    (0..)
        .map(|n: u32| format!("{prefix}:{n}"))
        .filter(|key| slots.contains(&Slot::of_key(key.as_bytes()).get()))
        .take(count)
        .collect()
}
