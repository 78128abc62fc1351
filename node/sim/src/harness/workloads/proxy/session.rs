//! One connection of a client, and the checks of its replies and pushes.

use core::cell::RefCell;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use bytes::BytesMut;
use shoal_proxy::Order;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_simnet::HostId;
use shoal_simworld::World;
use shoal_slots::UnixMillis;

use super::history::{History, Message, stamps, static_keys};
use super::request::{LISTS, Request, Stamp, list_key, mark_key, tag_of};
use super::{Phase, SimError, TAGS};
use crate::harness::cluster::Cluster;
use crate::harness::known::Excuse;
use crate::harness::layout::Place;
use crate::harness::workloads::{Args, decode, describe, encode, number};
use crate::proxy::{Pipe, ProxyHost};

/// With `cluster-allow-reads-when-down`, a script starts and fails at its first write. The proxy
/// cannot hold it, because the error is the script's.
const SCRIPT_REFUSED: &str = "ERR Script attempted to execute a write command while the cluster";

/// A failover or a migration has interrupted a streamed request.
const NOT_KEPT: &str = "TRYAGAIN The request was not executed, and is too large";

/// The codes of the errors that a proxy may return once its hold timeout has passed.
const TIMEOUT_CODES: [&str; 8] = [
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "NOSYNCREPLICAS",
    "PARTIAL",
    "TRYAGAIN",
];

/// The codes of the errors that are meant only for a proxy.
const REDIRECTION_CODES: [&str; 3] = ["ASK", "MOVED", "SKIPPED"];

/// The time within which a proxy that can reach the nodes has their slot map.
const MAP_DELAY: Duration = Duration::from_millis(1500);

/// A key that the connection has written, and that `WAIT` must cover.
struct Mark {
    key: String,
    sent: Duration,
    is_acknowledged: bool,
    /// The nodes that have had the key at any time.
    holders: BTreeSet<HostId>,
}

pub(super) struct Session {
    proxy: HostId,
    /// Whether all commands execute in the order sent.
    is_strict: bool,
    idle_timeout: Option<Duration>,
    last_sent: Duration,
    /// Whether the client has sent nothing for the idle timeout, at any time.
    was_idle: bool,
    pipe: Rc<RefCell<Pipe>>,
    input: BytesMut,
    decoder: Decoder,
    /// The requests without a reply, and the times at which they were sent.
    pending: VecDeque<(Request, Duration)>,
    last_stamp: Stamp,
    /// Whether a command on which later ones rely has failed.
    has_failed: bool,
    /// The last acknowledged entry of each list.
    appended: [Option<Stamp>; LISTS],
    /// For each hash tag, the latest time in microseconds at which a command is known to have run.
    executed_at: [u64; TAGS.len()],
    /// The value of the connection's own keys, if they are known to be equal.
    own_value: Option<Stamp>,
    /// The value of the counter, once it is watched and read.
    pub(super) counter: Option<u64>,
    pub(super) cursor: u64,
    /// The start of the current scan, and the keys that it has returned.
    scan: Option<(Duration, BTreeSet<Vec<u8>>)>,
    marks: BTreeMap<Stamp, Mark>,
    /// The channel, and the times at which the subscription was requested and confirmed.
    subscription: Option<(usize, [Duration; 2])>,
    messages: BTreeSet<Stamp>,
    /// The cached length of each list, and the times of its request and its reply.
    pub(super) cache: BTreeMap<usize, (i64, [Duration; 2])>,
}

impl Session {
    /// Returns `None` if the proxy is down.
    pub(super) fn open(
        proxy: &mut ProxyHost,
        history: &mut History,
        now: Duration,
    ) -> Option<Self> {
        let pipe = proxy.connect()?;
        history.connections += 1;
        Some(Self {
            proxy: proxy.host,
            is_strict: proxy.config().order == Order::Strict || history.rules.is_unsharded,
            idle_timeout: proxy.config().idle_timeout,
            last_sent: now,
            was_idle: false,
            pipe,
            input: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
            pending: VecDeque::new(),
            last_stamp: Stamp::first(history.connections),
            has_failed: false,
            appended: [None; LISTS],
            executed_at: [0; TAGS.len()],
            own_value: None,
            counter: None,
            cursor: 0,
            scan: None,
            marks: BTreeMap::new(),
            subscription: None,
            messages: BTreeSet::new(),
            cache: BTreeMap::new(),
        })
    }

    pub(super) const fn number(&self) -> u64 {
        self.last_stamp.connection()
    }

    pub(super) const fn stamp(&mut self) -> Stamp {
        self.last_stamp.0 += 1;
        self.last_stamp
    }

    pub(super) fn outstanding(&self) -> usize {
        self.pending.len()
    }

    /// Sends a pipeline. Each request comes with the words of its command.
    pub(super) fn send(
        &mut self,
        world: &mut World,
        history: &mut History,
        pipeline: Vec<(Request, Args)>,
    ) {
        let (now, mut text) = (world.elapsed(), String::new());
        for (request, words) in pipeline {
            let bytes = encode(core::slice::from_ref(&words));
            self.pipe.borrow_mut().requests.extend(bytes);
            text.extend([&describe(&words), "; "]);
            history.note_sent(&request, now);
            if let Request::Mark(stamp) = request {
                let mark = Mark {
                    key: mark_key(stamp),
                    sent: now,
                    is_acknowledged: false,
                    holders: BTreeSet::new(),
                };
                self.marks.insert(stamp, mark);
            }
            if !matches!(request, Request::Muted(_)) {
                self.pending.push_back((request, now));
            }
        }
        self.last_sent = now;
        world.note(self.proxy, format_args!("client {}: {text}", self.number()));
    }

    /// Records which nodes have the connection's marks.
    pub(super) fn observe_marks(&mut self, cluster: &Cluster, db: usize) {
        // An eviction can delete a mark within the tick in which a node has received it.
        let is_evictable = |it: &Mark| {
            cluster.setup.evicts
                && cluster
                    .losses
                    .may_have_evicted(Place::of(db, &it.key), it.sent)
        };
        self.marks.retain(|_, it| !is_evictable(it));
        let world = &cluster.world;
        for mark in self.marks.values_mut() {
            let has_key = |host: &HostId| {
                let keyspace = world.data(*host).map(|it| it.keyspace());
                keyspace.is_some_and(|it| it.contains(db, mark.key.as_bytes(), UnixMillis(0)))
            };
            mark.holders.extend(world.running_hosts().filter(has_key));
        }
    }

    /// Checks everything that has arrived. Returns whether the connection is still usable.
    pub(super) fn receive(
        &mut self,
        world: &mut World,
        history: &mut History,
    ) -> Result<bool, SimError> {
        let (number, mut pipe) = (self.number(), self.pipe.borrow_mut());
        let (bytes, is_closed) = (core::mem::take(&mut pipe.replies), pipe.is_closed);
        let is_stopping = pipe.is_stopping;
        drop(pipe);
        self.input.extend_from_slice(&bytes);
        let now = world.elapsed();
        self.was_idle |= self
            .idle_timeout
            .is_some_and(|it| now >= self.last_sent + it);
        while !bytes.is_empty()
            && !self.has_failed
            && let Some(frame) = decode(&mut self.decoder, &mut self.input)?
        {
            if !self.handle_push(&frame, history)? {
                self.handle_reply(&frame, world, history)?;
            }
        }
        if is_closed {
            let text = format!("client {number} closed at {:?}", self.pending.front());
            world.note(self.proxy, format_args!("{text}"));
            history.closed += u64::from(!is_stopping);
            // A subscriber is closed if the owner of its shard channel or of its home slot changes.
            let is_expected = match self.subscription {
                Some((1, _)) => true,
                Some(_) => !history.is_stable_since(now.saturating_sub(MAP_DELAY)),
                None => self.was_idle,
            };
            // A paused primary that the autopilot demotes confirms no synchronous write.
            let has_paused_replica = history
                .paused_at
                .is_some_and(|it| !history.is_stable_since(it));
            let has_other_cause = is_expected
                || has_paused_replica
                || history.killed.contains_key(&number)
                || history.tolerates(Excuse::ProxyCloses);
            if is_expected && !self.was_idle || has_paused_replica {
                history.excuses.insert(Excuse::ProxyCloses);
            }
            ensure!(
                is_stopping || has_other_cause,
                "client {number} was closed without a fault"
            );
            if !has_other_cause && !self.has_failed {
                self.expect_no_pops(history);
            }
        }
        Ok(!is_closed && !self.has_failed)
    }

    /// Records that the unanswered pops have taken no element, because the proxy has stopped
    /// gracefully.
    fn expect_no_pops(&self, history: &mut History) {
        history.count("check: client of a stopping proxy");
        for (request, _) in &self.pending {
            if let Request::Pop = request {
                history.note_popped(None);
            }
        }
    }

    /// Returns `false` if `frame` is a reply.
    fn handle_push(&mut self, frame: &Frame, history: &mut History) -> Result<bool, SimError> {
        let Some([kind, .., content]) = frame.as_items() else {
            return Ok(false);
        };
        match kind.as_bytes() {
            Some(b"message" | b"smessage") => {
                let stamp = number(content).map(Stamp);
                ensure!(
                    stamp.is_some_and(|it| self.messages.insert(it)),
                    "client {} has received {frame:?} twice",
                    self.number()
                );
                history.seen.extend(stamp);
                self.check_order(stamp.unwrap_or(Stamp(0)), history)?;
            }
            Some(b"invalidate") => self.cache.retain(|list, _| {
                let key = list_key(*list);
                let is_other = |it: &Frame| it.as_bytes() != Some(key.as_bytes());
                (content.as_items()).is_some_and(|keys| keys.iter().all(is_other))
            }),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Checks that no later message of the same publisher has arrived before `stamp`.
    fn check_order(&self, stamp: Stamp, history: &mut History) -> Result<(), SimError> {
        // The cluster bus brings the messages of a former primary, with any delay.
        let is_stable = |(_, [sent, _]): (_, [Duration; 2])| history.is_stable_since(sent);
        if history.rules.has_outages && !self.subscription.is_some_and(is_stable) {
            return Ok(());
        }
        history.count("check: order of a message");
        let later = self
            .messages
            .range(stamp..Stamp::first(stamp.connection() + 1))
            .nth(1);
        ensure!(
            later.is_none(),
            "client {} has received the message {later:?} before {stamp:?}",
            self.number()
        );
        Ok(())
    }

    /// Checks that `count` replicas have had each earlier write of the connection.
    fn check_wait(
        &mut self,
        count: i64,
        wanted: i64,
        history: &mut History,
    ) -> Result<(), SimError> {
        for mark in self
            .marks
            .values()
            .filter(|it| it.is_acknowledged && count > 0)
        {
            history.count("check: write confirmed by WAIT");
            ensure!(
                mark.holders.len() as i64 > count,
                "WAIT has returned {count}, but only {:?} have had {}",
                mark.holders,
                mark.key
            );
        }
        if count < wanted {
            // A proxy reports only once that it cannot ask about the writes of a lost link or of a
            // former primary.
            let lost_at = history.link_closed_at.max(history.map_changed_at);
            self.marks
                .retain(|_, it| !it.is_acknowledged || lost_at < Some(it.sent));
        }
        Ok(())
    }

    /// Checks that every push has arrived whose cause was acknowledged before a `PING` was `sent`.
    /// A former primary can answer too, so this holds only while the slot map is stable, except for
    /// a cache with synchronous replication.
    fn check_ping(&self, sent: Duration, history: &mut History) -> Result<(), SimError> {
        let number = self.number();
        let is_confirmed = history.rules.is_synchronous && history.rules.has_ordered;
        for (list, (_, [requested, cached])) in &self.cache {
            if is_confirmed || history.is_stable_since(*requested) {
                history.count("check: cache after PING");
                let mut appends = history.appends.iter().filter(|it| it.0 == *list);
                ensure!(
                    !appends.any(|(_, [start, end], _)| start >= cached && *end <= sent),
                    "client {number} gets PONG, but has missed the invalidation of {}",
                    list_key(*list)
                );
            }
        }
        if let Some((_, [requested, _])) = self.subscription
            && history.is_stable_since(requested.saturating_sub(MAP_DELAY))
        {
            history.count("check: messages after PING");
            let missed = self
                .missed_messages(history)
                .find(|it| it.acknowledged <= sent && !it.may_be_lost);
            ensure!(
                missed.is_none(),
                "client {number} gets PONG, but has missed {missed:?}"
            );
        }
        Ok(())
    }

    pub(super) fn missed_messages<'a>(
        &'a self,
        history: &'a History,
    ) -> impl Iterator<Item = &'a Message> {
        history.published.iter().filter(|it| {
            let is_due = |(channel, [_, since]): (_, [Duration; 2])| {
                it.channel == channel && it.sent >= since
            };
            self.subscription.is_some_and(is_due) && !self.messages.contains(&it.stamp)
        })
    }

    fn handle_reply(
        &mut self,
        reply: &Frame,
        world: &mut World,
        history: &mut History,
    ) -> Result<(), SimError> {
        let number = self.number();
        let Some((request, sent)) = self.pending.pop_front() else {
            let text = format!("client {number} gets {reply:?} without a request");
            return Err(SimError::Wrong(text));
        };
        let own_error = match request {
            Request::Append { forgery, .. } => forgery.map(str::as_bytes),
            // The error is the command's own, and is compared with the model's.
            Request::Mirrored(_) => reply.as_error().filter(|error| !is_refusal(error)),
            _ => None,
        };
        let is_valid = match reply.as_error() {
            Some(error) if Some(error) != own_error => {
                let error = String::from_utf8_lossy(error);
                let proxy = self.proxy;
                world.note(proxy, format_args!("client {number}: {request:?}: {error}"));
                self.handle_error(&request, &error, sent, history)
            }
            error if error != own_error => false,
            _ => self.handle_result(&request, reply, [sent, world.elapsed()], history)?,
        };
        ensure!(is_valid, "client {number} gets {reply:?} for {request:?}");
        Ok(())
    }

    /// Returns whether the error is allowed.
    fn handle_error(
        &mut self,
        request: &Request,
        error: &str,
        sent: Duration,
        history: &mut History,
    ) -> bool {
        match request {
            Request::Append { entries, .. } if error.starts_with("PARTIAL") => {
                history.count("proxy: partial transaction");
                let is_split = entries
                    .iter()
                    .any(|it| tag_of(it.0) != tag_of(entries[0].0));
                return is_split
                    && !history.rules.is_unsharded
                    && history.tolerates(Excuse::ProxyRefuses);
            }
            _ => history.note_refused(request),
        }
        match request {
            Request::Prepare
            | Request::Unmuted
            | Request::ReadCounter
            | Request::Subscribe(_)
            | Request::Mirrored(_) => {
                self.has_failed = true;
            }
            Request::SetOwn(_) if error.starts_with("PARTIAL") => self.own_value = None,
            _ => {}
        }
        let cause = error.trim_start_matches("EXECABORT Transaction discarded because of: ");
        if cause.starts_with(NOT_KEPT) {
            history.count("proxy: streamed request interrupted");
            history.excuses.insert(Excuse::ProxyRefuses);
            return history.rules.phase != Phase::Faultless
                || !history.is_stable_since(sent.saturating_sub(MAP_DELAY));
        }
        let code = cause.split(' ').next().unwrap_or_default();
        let is_full = history.rules.may_be_full && code == "OOM";
        let is_expected =
            is_full || TIMEOUT_CODES.contains(&code) || error.starts_with(SCRIPT_REFUSED);
        is_expected && history.tolerates(Excuse::ProxyRefuses)
    }

    /// Checks the reply of a request that has executed. Returns `false` if it has the wrong form.
    fn handle_result(
        &mut self,
        request: &Request,
        reply: &Frame,
        times: [Duration; 2],
        history: &mut History,
    ) -> Result<bool, SimError> {
        match request {
            Request::Append {
                entries,
                message,
                forgery,
                selects,
            } => {
                let items = reply.as_items().unwrap_or_default();
                let count = entries.len() + usize::from(message.is_some()) + usize::from(*selects);
                if forgery.is_none() && reply.as_integer().is_none() && items.len() != count + 1 {
                    return Ok(false);
                }
                if *selects {
                    if items[count - 1].as_bytes() != Some(b"OK") {
                        return Ok(false);
                    }
                    history.count("proxy: SELECT in a transaction");
                }
                // The message can fail on its own.
                if let Some(stamp) = message.filter(|_| items[entries.len()].as_error().is_none()) {
                    history.note_published(0, stamp, times);
                    history.count("proxy: message in a transaction");
                }
                if entries
                    .iter()
                    .any(|it| tag_of(it.0) != tag_of(entries[0].0))
                {
                    history.count(match history.rules.is_unsharded {
                        false => "proxy: split transaction",
                        true => "proxy: transaction in an unsharded database",
                    });
                }
                for &(list, stamp) in entries {
                    history.note_appended(list, stamp, times);
                    self.appended[list] = Some(stamp);
                }
                self.check_time(entries[0], reply)?;
            }
            &Request::Read(list, stamp) => {
                let Some(entries) = stamps(reply) else {
                    return Ok(false);
                };
                history.note_read(list, &entries, times)?;
                // The read must have the connection's earlier appends, and none of its later ones.
                let last = entries.iter().rfind(|it| it.connection() == self.number());
                ensure!(
                    last.is_none_or(|it| *it < stamp),
                    "the write of {last:?} has overtaken the read {stamp:?}"
                );
                if history.rules.is_synchronous && last.copied() < self.appended[list] {
                    history.note_loss(
                        [list_key(list)],
                        format!("the read {stamp:?} has missed its client's write"),
                    );
                }
            }
            &Request::Wait(wanted) => match reply.as_integer() {
                Some(count) => self.check_wait(count, wanted, history)?,
                None => return Ok(false),
            },
            Request::Ping => self.check_ping(times[0], history)?,
            _ => return Ok(self.record(request, reply, times, history).is_some()),
        }
        Ok(true)
    }

    /// Checks the order of a command whose reply ends with that of `TIME`.
    fn check_time(&mut self, (list, stamp): (usize, Stamp), reply: &Frame) -> Result<(), SimError> {
        let time = reply.as_items().and_then(<[Frame]>::last).and_then(stamps);
        if let Some([seconds, micros]) = time.as_deref() {
            let tag = if self.is_strict { 0 } else { tag_of(list) };
            let at = seconds.0 * 1_000_000 + micros.0;
            ensure!(
                core::mem::replace(&mut self.executed_at[tag], at) <= at,
                "the write of {stamp:?} has overtaken an earlier command of its client"
            );
        }
        Ok(())
    }

    /// Records the reply to any other request. Returns `None` if it has the wrong form.
    fn record(
        &mut self,
        request: &Request,
        reply: &Frame,
        [sent, now]: [Duration; 2],
        history: &mut History,
    ) -> Option<()> {
        match *request {
            Request::Prepare
            | Request::Append { .. }
            | Request::Read(..)
            | Request::Muted(_)
            | Request::Wait(_)
            | Request::Ping => {}
            Request::Unmuted => {
                (reply.as_bytes()? == b"OK").then(|| history.count("check: CLIENT REPLY"))?;
            }
            Request::Mark(stamp) => {
                if let Some(mark) = self.marks.get_mut(&stamp) {
                    mark.is_acknowledged = true;
                }
            }
            Request::ListClients => {
                let text = String::from_utf8_lossy(reply.as_bytes()?);
                let own = text
                    .matches(&format!(" name=client{} ", self.number()))
                    .count();
                (own == 1).then(|| history.count("check: CLIENT LIST"))?;
            }
            Request::Kill(number) => match reply.as_integer()? {
                0 => {}
                1 if history.killed.insert(number, true) == Some(false) => {
                    history.count("check: CLIENT KILL");
                }
                _ => return None,
            },
            Request::Push(job) => _ = history.pushed.insert(job),
            Request::Pop => history.note_popped(match reply.as_items() {
                Some(items) => Some(Stamp(number(items.get(1)?)?)),
                None => None,
            }),
            Request::SetOwn(stamp) => self.own_value = Some(stamp),
            Request::GetOwn => {
                let expected = self.own_value.filter(|_| history.rules.is_synchronous);
                if expected.is_some_and(|it| stamps(reply) != Some(vec![it; TAGS.len()])) {
                    history.note_loss(
                        TAGS,
                        format!("MGET returns {reply:?}, and not {expected:?}"),
                    );
                }
            }
            Request::ReadCounter => self.counter = Some(number(reply).unwrap_or(0)),
            Request::Commit(value) => history.note_commit(reply.as_items().map(|_| value)),
            Request::Scan => {
                let [cursor, keys] = reply.as_items()? else {
                    return None;
                };
                self.cursor = number(cursor)?;
                let scan = self.scan.get_or_insert((sent, BTreeSet::new()));
                scan.1.extend(key_set(keys)?);
                if let Some((start, keys)) = self.scan.take_if(|_| self.cursor == 0) {
                    check_keys("SCAN", &keys, start, history);
                }
            }
            Request::Keys => check_keys("KEYS", &key_set(reply)?, sent, history),
            Request::AtLeast(minimum) => {
                if reply.as_integer()? < minimum {
                    history.note_loss(
                        static_keys(),
                        format!("a count is {reply:?}, and below {minimum}"),
                    );
                }
            }
            Request::Publish(channel, stamp) => history.note_published(channel, stamp, [sent, now]),
            Request::Subscribe(channel) => self.subscription = Some((channel, [sent, now])),
            Request::Mirrored(ref expected) => {
                if expected.as_ref().is_some_and(|it| it != reply) {
                    let number = self.number();
                    history.note_loss(
                        [TAGS[number as usize % TAGS.len()]],
                        format!("client {number} gets {reply:?}, and not {expected:?}"),
                    );
                }
            }
            Request::Cache(list) => _ = self.cache.insert(list, (reply.as_integer()?, [sent, now])),
        }
        Some(())
    }

    /// Describes the oldest request without a reply.
    pub(super) fn find_unanswered(&self) -> Option<String> {
        let (number, request) = (self.number(), self.pending.front()?);
        Some(format!("client {number} gets no reply to {request:?}"))
    }

    /// Describes a message or an invalidation that has not arrived, or a kill without effect. Call
    /// this after [`History::verify`].
    pub(super) fn find_missing_push(&self, history: &History) -> Option<String> {
        let number = self.number();
        if history.killed.get(&number) == Some(&true) {
            return Some(format!("client {number} has survived CLIENT KILL"));
        }
        let mut cached = self.cache.iter();
        if let Some(entry) = cached.find(|it| history.lengths[*it.0] as i64 != it.1.0) {
            return Some(format!("client {number} has the stale entry {entry:?}"));
        }
        let message = self.missed_messages(history).find(|it| !it.may_be_lost)?;
        Some(format!("client {number} has missed {message:?}"))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.pipe.borrow_mut().is_closed = true;
    }
}

/// Returns whether an error means that a command has not executed.
fn is_refusal(error: &[u8]) -> bool {
    let code = error.split(|it| *it == b' ').next().unwrap_or_default();
    let mut codes = TIMEOUT_CODES.iter().chain(&REDIRECTION_CODES);
    code == b"OOM" || codes.any(|it| it.as_bytes() == code)
}

fn key_set(keys: &Frame) -> Option<BTreeSet<Vec<u8>>> {
    let keys = keys.as_items()?.iter();
    keys.map(|it| it.as_bytes().map(Vec::from)).collect()
}

/// Checks the result of a listing that began at `start`.
fn check_keys(command: &str, keys: &BTreeSet<Vec<u8>>, start: Duration, history: &mut History) {
    if start >= history.listable_since
        && let Some(key) = static_keys().find(|it| !keys.contains(it.as_bytes()))
    {
        history.note_loss([&key], format!("{command} has missed {key}"));
    }
}
