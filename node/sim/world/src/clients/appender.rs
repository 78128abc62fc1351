//! A client that appends unique entries to one list and reads it, with pipelining.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use shoal_resp::Frame;
use shoal_simnet::{Arrival, HostId};
use shoal_slots::Instant;

use super::connection::Connection;
use super::list::List;
use super::write::command;
use super::writer::{ClientContext, refusal};
use crate::draw::Draw;

/// The maximum number of operations that await their replies on one connection.
const PIPELINE_DEPTH: usize = 3;
const SCRIPT: &str = "return redis.call('RPUSH', KEYS[1], ARGV[1])";
const READ_SCRIPT: &str = "return redis.call('LRANGE', KEYS[1], 0, -1)";

/// The user and the password of [`Workload::LoggedIn`].
#[doc(hidden)]
pub const LOGIN: [&str; 2] = ["app", "app-password"];

/// The commands that an [`Appender`] sends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[doc(hidden)]
pub enum Workload {
    /// Only `RPUSH`. The client stays connected to a node until that fails.
    Appends,
    /// Appends, transactions, scripts and reads.
    Mixed,
    /// Like `Mixed`, after `CLIENT SYNC-REPLICATION ON`.
    OptedIn,
    /// Reads on the primary, also in transactions and scripts, after `CLIENT SYNC-REPLICATION ON`.
    Reads,
    /// `RPUSH` and `WAIT`, after `CLIENT SYNC-REPLICATION OFF`.
    OptedOut,
    /// Reads on any node of the shard, after `READONLY`.
    ReplicaReads,
    /// Like `ReplicaReads`, after `CLIENT SYNC-REPLICATION ON`.
    OptedInReplicaReads,
    /// Like `Mixed`, after `AUTH` with [`LOGIN`]. The login must never be rejected.
    LoggedIn,
}

impl Workload {
    const fn reads_replicas(self) -> bool {
        matches!(self, Self::ReplicaReads | Self::OptedInReplicaReads)
    }

    /// Returns the commands that configure a new connection. Only the first one can fail.
    const fn setup(self) -> &'static [&'static [&'static str]] {
        const OPT_IN: &[&str] = &["CLIENT", "SYNC-REPLICATION", "ON"];
        match self {
            Self::Appends | Self::Mixed => &[&["READWRITE"]],
            Self::OptedIn | Self::Reads => &[OPT_IN],
            Self::LoggedIn => &[&["AUTH", LOGIN[0], LOGIN[1]]],
            Self::OptedOut => &[&["CLIENT", "SYNC-REPLICATION", "OFF"]],
            Self::ReplicaReads => &[&["READONLY"]],
            Self::OptedInReplicaReads => &[OPT_IN, &["READONLY"]],
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    /// The commands that configure a new connection.
    Setup,
    Append(u64),
    Script(u64),
    /// An append and a read in one transaction.
    Transaction(u64),
    /// An append that counts as acknowledged only if `WAIT` confirms it.
    AppendAndWait(u64),
    Read,
    /// A transaction with only a read.
    ReadTransaction,
}

impl Operation {
    const fn entry(self) -> Option<u64> {
        match self {
            Self::Append(entry)
            | Self::Script(entry)
            | Self::Transaction(entry)
            | Self::AppendAndWait(entry) => Some(entry),
            Self::Setup | Self::Read | Self::ReadTransaction => None,
        }
    }
}

struct Request {
    operation: Operation,
    sent: Instant,
    replies: Vec<Frame>,
    expected: usize,
}

pub(crate) struct Appender {
    pub(super) host: HostId,
    /// The index of the client's list.
    pub(super) list: usize,
    workload: Workload,
    /// The maximum pause between two operations.
    think: Duration,
    draw: Draw,
    connection: Option<Connection>,
    /// The node that this client has dialed last.
    peer: HostId,
    /// Whether the connection is established and configured.
    is_ready: bool,
    pending: VecDeque<Request>,
    /// The target of the last redirection.
    redirect: Option<HostId>,
    /// How long the client waits for a reply on this connection.
    reply_timeout: Duration,
    pub(super) next: Instant,
}

impl Appender {
    pub(super) fn new(
        host: HostId,
        list: usize,
        workload: Workload,
        think: Duration,
        seed: u64,
    ) -> Self {
        Self {
            host,
            list,
            workload,
            think,
            draw: Draw::new(seed),
            connection: None,
            peer: HostId(0),
            is_ready: false,
            pending: VecDeque::new(),
            redirect: None,
            reply_timeout: Duration::ZERO,
            next: Instant::ORIGIN,
        }
    }

    pub(super) fn handle_timeout(&mut self, context: &mut ClientContext<'_>, list: &mut List) {
        if self.connection.is_none() {
            return self.dial(context, list);
        }
        if list
            .deposed
            .is_some_and(|it| (it == self.peer) != (self.workload == Workload::Reads))
        {
            return self.disconnect(context, list);
        }
        let is_late = |request: &Request| request.sent + self.reply_timeout <= context.now;
        // A client that moves to a random node can reach a deposed primary after its successor.
        let moves = self.workload != Workload::Appends
            && self.pending.is_empty()
            && self.draw.below(16) == 0;
        if !self.is_ready || moves || self.pending.front().is_some_and(is_late) {
            return self.disconnect(context, list);
        }
        if self.pending.len() < PIPELINE_DEPTH {
            self.send_operation(context, list);
        }
        let is_burst = self.pending.len() < PIPELINE_DEPTH && self.draw.below(4) == 0;
        self.pause(context.now, self.think / if is_burst { 50 } else { 1 });
    }

    fn dial(&mut self, context: &mut ClientContext<'_>, list: &List) {
        let random = HostId(self.draw.below(context.nodes));
        let pinned = list.deposed.filter(|_| self.workload == Workload::Reads);
        self.peer = pinned.or(self.redirect.take()).unwrap_or(random);
        self.connection = Some(Connection::dial(
            context.network,
            context.now,
            self.host,
            self.peer,
        ));
        // Long timeouts see replies that a node releases late. Short ones keep the load up.
        self.reply_timeout = Duration::from_millis(self.draw.pick(&[300, 300, 5000]));
        self.next = context.now + self.reply_timeout;
    }

    fn pause(&mut self, now: Instant, longest: Duration) {
        self.next = now + Duration::from_micros(1) + longest * self.draw.below(1000) / 1000;
    }

    fn send_operation(&mut self, context: &mut ClientContext<'_>, list: &mut List) {
        let entry = list.next_entry();
        let (key, text) = (list.key.as_str(), entry.to_string());
        let append: &[&str] = &["RPUSH", key, &text];
        let read: &[&str] = &["LRANGE", key, "0", "-1"];
        match (self.workload, self.draw.below(10)) {
            (Workload::OptedOut, _) => {
                let commands = [append, &["WAIT", "1", "200"]];
                self.send(context, Operation::AppendAndWait(entry), &commands);
            }
            (Workload::Appends, _)
            | (Workload::Mixed | Workload::OptedIn | Workload::LoggedIn, 0..4) => {
                self.send(context, Operation::Append(entry), &[append]);
            }
            (Workload::Reads, 0) => {
                self.send(
                    context,
                    Operation::Read,
                    &[&["EVAL", READ_SCRIPT, "1", key]],
                );
            }
            (Workload::Reads, 1) => {
                let commands = [&["MULTI"], read, &["EXEC"]];
                self.send(context, Operation::ReadTransaction, &commands);
            }
            (Workload::Reads | Workload::ReplicaReads | Workload::OptedInReplicaReads, _)
            | (_, 4..8) => self.send(context, Operation::Read, &[read]),
            (_, 8) => {
                let commands = [&["MULTI"], append, read, &["EXEC"]];
                self.send(context, Operation::Transaction(entry), &commands);
            }
            _ => {
                let script = ["EVAL", SCRIPT, "1", key, &text];
                self.send(context, Operation::Script(entry), &[&script]);
            }
        }
    }

    fn send(&mut self, context: &mut ClientContext<'_>, operation: Operation, all: &[&[&str]]) {
        let commands: Vec<_> = all.iter().map(|words| command(words)).collect();
        if let Some(connection) = &self.connection {
            connection.send(context.network, context.now, self.host, &commands);
        }
        self.pending.push_back(Request {
            operation,
            sent: context.now,
            replies: Vec::new(),
            expected: commands.len(),
        });
    }

    pub(super) fn handle(
        &mut self,
        context: &mut ClientContext<'_>,
        list: &mut List,
        arrival: Arrival<Bytes>,
    ) {
        let Some(connection) = self.connection.as_mut().filter(|it| it.is(arrival.conn())) else {
            return;
        };
        match arrival {
            Arrival::Connected { .. } => {
                self.send(context, Operation::Setup, self.workload.setup())
            }
            Arrival::Refused { .. } | Arrival::Closed { .. } => self.disconnect(context, list),
            Arrival::Delivered { payload, .. } => {
                connection.receive(&payload);
                self.read_replies(context, list);
            }
            Arrival::Accepted { .. } => {}
        }
    }

    fn read_replies(&mut self, context: &mut ClientContext<'_>, list: &mut List) {
        let mut error = None;
        while let Some(frame) = self.connection.as_mut().and_then(Connection::reply) {
            if let Some(request) = self.pending.front_mut() {
                request.replies.push(frame);
            }
            if let Some(request) = self
                .pending
                .pop_front_if(|it| it.replies.len() == it.expected)
            {
                error = self.record(context.now, list, &request).err().or(error);
            }
        }
        let Some(error) = error else { return };
        self.disconnect(context, list);
        match error.strip_prefix("MOVED ") {
            Some(rest) if !self.workload.reads_replicas() => {
                self.redirect = rest.split([' ', ':']).nth(1).and_then(HostId::from_ip);
            }
            _ => self.pause(context.now, self.think * 4),
        }
    }

    /// Adds a completed request to the history. Returns the error if the node refused it.
    ///
    /// A refused append is not recorded, so the history is invalid if it has taken effect.
    fn record(&mut self, now: Instant, list: &mut List, request: &Request) -> Result<(), String> {
        let (sent, answered) = (request.sent - Instant::ORIGIN, now - Instant::ORIGIN);
        let replies = request.replies.as_slice();
        let reply = match request.operation {
            Operation::Transaction(_) | Operation::ReadTransaction => &replies[replies.len() - 1],
            _ => &replies[0],
        };
        if let Some(error) = refusal(reply) {
            let codes = ["WRONGPASS", "NOAUTH", "NOPERM"];
            if self.workload == Workload::LoggedIn && codes.iter().any(|it| error.starts_with(it)) {
                list.reject(reply);
            }
            return Err(error);
        }
        match request.operation {
            Operation::Setup => (self.is_ready, self.next) = (true, now),
            Operation::AppendAndWait(entry) if replies[1].as_integer().unwrap_or(0) == 0 => {
                list.append_unknown(entry, sent);
            }
            Operation::Append(entry)
            | Operation::Script(entry)
            | Operation::AppendAndWait(entry) => list.append(entry, reply, sent, answered),
            Operation::Transaction(entry) => match reply.as_items() {
                Some([length, entries]) => {
                    list.append(entry, length, sent, answered);
                    list.read(entries, sent, answered);
                }
                _ => list.reject(reply),
            },
            Operation::ReadTransaction => match reply.as_items() {
                Some([entries]) => list.read(entries, sent, answered),
                _ => list.reject(reply),
            },
            Operation::Read if self.workload.reads_replicas() => {
                list.read_stale(reply, answered);
            }
            Operation::Read => list.read(reply, sent, answered),
        }
        Ok(())
    }

    /// Closes the connection. The outcome of the pending appends is unknown.
    pub(super) fn disconnect(&mut self, context: &mut ClientContext<'_>, list: &mut List) {
        if let Some(connection) = self.connection.take() {
            connection.close(context.network, context.now, self.host);
        }
        for request in self.pending.drain(..) {
            if let Some(entry) = request.operation.entry() {
                list.append_unknown(entry, request.sent - Instant::ORIGIN);
            }
        }
        self.is_ready = false;
        self.pause(context.now, self.think);
    }
}
