//! A client that alternates between one write and a random pause, and follows redirections.

use core::time::Duration;

use bytes::Bytes;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_resp::Frame;
use shoal_simnet::{ConnId, HostId, Network};
use shoal_slots::Instant;

use super::connection::Connection;
use super::write::{Command, Kind};

/// How long a client waits for a connection or a reply before it closes the connection.
const REPLY_MAX: Duration = Duration::from_millis(1500);
/// The timeout argument of `WAIT`, in milliseconds.
const CONFIRM_MAX: &str = "700";

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Operation {
    /// A write of the given kind, with the sequence number that it stores.
    Write(Kind, u64),
    /// `FLUSHALL`.
    Flush,
}

#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) writer: usize,
    pub(crate) operation: Operation,
    pub(crate) sent: Instant,
    /// Whether the command succeeded. `false` if the node replied with an error.
    pub(crate) done: bool,
    /// The node that replied.
    pub(crate) by: HostId,
    pub(crate) confirmed_by: Vec<HostId>,
}

#[derive(Debug)]
struct Pending {
    operation: Operation,
    sent: Instant,
    replies: Vec<Frame>,
    expected: usize,
    confirm: bool,
}

pub(crate) struct Writer {
    number: usize,
    host: HostId,
    rng: Pcg64Mcg,
    connection: Option<Connection>,
    pending: Option<Pending>,
    target: HostId,
    /// The kind of write (such as `SET` or `MSET`) to retry on the node `target` after an `ASK`
    /// redirection. The retry must be of the same kind, because each kind uses its own keys, and
    /// the other keys may not have been migrated yet.
    asked: Option<Kind>,
    think: Duration,
    next: Instant,
}

pub(crate) struct ClientContext<'a> {
    pub(crate) network: &'a mut Network<Bytes>,
    pub(crate) now: Instant,
    /// The number of cluster nodes. Their host numbers are `0..nodes`.
    pub(crate) nodes: u32,
}

impl Writer {
    pub(crate) fn new(number: usize, host: HostId, seed: u64, think: Duration) -> Self {
        Self {
            number,
            host,
            rng: Pcg64Mcg::seed_from_u64(seed),
            connection: None,
            pending: None,
            target: HostId(0),
            asked: None,
            think,
            next: Instant::ORIGIN,
        }
    }

    pub(crate) const fn host(&self) -> HostId {
        self.host
    }

    /// Returns the kind of write to retry after an `ASK` redirection.
    pub(crate) const fn asked(&self) -> Option<Kind> {
        self.asked
    }

    pub(crate) fn next_timeout(&self) -> Instant {
        let answer = self
            .pending
            .as_ref()
            .map(|pending| pending.sent + REPLY_MAX);
        answer.unwrap_or(self.next)
    }

    /// Returns whether the client can send its next write: it is connected, awaits no reply, and
    /// its pause has elapsed.
    pub(crate) fn wants_to_write(&self, now: Instant) -> bool {
        let ready = self
            .connection
            .as_ref()
            .is_some_and(Connection::is_established);
        ready && self.pending.is_none() && self.next <= now
    }

    pub(crate) fn handle_timeout(&mut self, context: &mut ClientContext<'_>) {
        let late = |pending: &Pending| pending.sent + REPLY_MAX <= context.now;
        if self.pending.as_ref().is_some_and(late) {
            self.disconnect(context);
        }
        if self.next > context.now || self.pending.is_some() {
            return;
        }
        match &self.connection {
            None => {
                let dialled =
                    Connection::dial(context.network, context.now, self.host, self.target);
                self.connection = Some(dialled);
                self.next = context.now + REPLY_MAX;
            }
            Some(connection) if !connection.is_established() => self.disconnect(context),
            Some(_) => {}
        }
    }

    pub(crate) fn begin(
        &mut self,
        context: &mut ClientContext<'_>,
        operation: Operation,
        confirm: bool,
    ) {
        let mut commands = match operation {
            Operation::Write(kind, number) => kind.write(self.number, number),
            Operation::Flush => vec![vec!["FLUSHALL".to_owned()]],
        };
        if self.asked.take().is_some() {
            commands.insert(0, vec!["ASKING".to_owned()]);
        }
        if confirm {
            commands.extend(confirmation());
        }
        if let Some(connection) = &self.connection {
            connection.send(context.network, context.now, self.host, &commands);
        }
        self.pending = Some(Pending {
            operation,
            sent: context.now,
            replies: Vec::new(),
            expected: commands.len(),
            confirm,
        });
    }

    pub(crate) fn connected(&mut self, conn: ConnId, now: Instant) {
        if let Some(connection) = self.connection.as_mut().filter(|it| it.is(conn)) {
            connection.connected();
            self.next = now;
        }
    }

    /// Handles a connection that the node closed or refused.
    pub(crate) fn closed(&mut self, context: &mut ClientContext<'_>, conn: ConnId) {
        if self.connection.as_ref().is_some_and(|it| it.is(conn)) {
            self.disconnect(context);
        }
    }

    /// Closes the connection if it leads to the crashed `host`, discarding replies in flight.
    pub(crate) fn lose(&mut self, context: &mut ClientContext<'_>, host: HostId) {
        if self.connection.as_ref().is_some_and(|it| it.to == host) {
            self.disconnect(context);
        }
    }

    pub(crate) fn delivered(
        &mut self,
        context: &mut ClientContext<'_>,
        conn: ConnId,
        bytes: &[u8],
    ) -> Option<Report> {
        let connection = self.connection.as_mut().filter(|it| it.is(conn))?;
        connection.receive(bytes);
        while let Some(frame) = connection.reply() {
            self.pending.as_mut()?.replies.push(frame);
        }
        self.pending
            .take_if(|pending| pending.replies.len() >= pending.expected)
            .and_then(|pending| self.answered(context, pending))
    }

    fn answered(&mut self, context: &mut ClientContext<'_>, pending: Pending) -> Option<Report> {
        let spread = u64::try_from(self.think.as_micros()).unwrap_or(1).max(1);
        self.next = context.now + Duration::from_micros(self.rng.next_u64() % spread);
        let by = self.connection.as_ref()?.to;
        let extra = if pending.confirm { 3 } else { 0 };
        let (replies, rest) = pending.replies.split_at_checked(pending.expected - extra)?;
        let error = replies.iter().find_map(refusal);
        if let Some(error) = &error {
            self.refused(context, pending.operation, error);
        }
        Some(Report {
            writer: self.number,
            operation: pending.operation,
            sent: pending.sent,
            done: error.is_none(),
            by,
            confirmed_by: confirmed_by(rest),
        })
    }

    /// Handles an error reply by following its redirection or backing off.
    fn refused(&mut self, context: &mut ClientContext<'_>, operation: Operation, error: &str) {
        let redirect = |word: &str| {
            let rest = error.strip_prefix(word)?;
            HostId::from_ip(rest.split([' ', ':']).nth(1)?)
        };
        // Transactions do not follow `ASK`. The client retries until the slot has moved.
        let asked = match operation {
            Operation::Write(kind, _) if kind != Kind::Multi => {
                redirect("ASK ").map(|to| (to, kind))
            }
            _ => None,
        };
        if let Some(to) = redirect("MOVED ").or(asked.map(|(to, _)| to)) {
            self.disconnect(context);
            self.target = to;
            self.asked = asked.map(|(_, kind)| kind);
            self.next = context.now;
        } else {
            // The error may be temporary or specific to this node: back off, and sometimes switch
            // nodes.
            self.next = context.now + Duration::from_millis(20);
            if self.rng.next_u32().is_multiple_of(4) {
                self.disconnect(context);
            }
        }
    }

    fn disconnect(&mut self, context: &mut ClientContext<'_>) {
        if let Some(connection) = self.connection.take() {
            connection.close(context.network, context.now, self.host);
        }
        self.pending = None;
        self.asked = None;
        self.target = HostId(self.rng.next_u32() % context.nodes);
        self.next = context.now + Duration::from_millis(u64::from(5 + self.rng.next_u32() % 50));
    }
}

/// Returns the first error in a reply, including nested ones.
pub(super) fn refusal(frame: &Frame) -> Option<String> {
    let inner = || frame.as_items()?.iter().find_map(refusal);
    let text = |error: &[u8]| String::from_utf8_lossy(error).into_owned();
    frame.as_error().map(text).or_else(inner)
}

/// Returns the commands that a client sends after a write to learn which replicas have it.
///
/// The first `ROLE` returns the primary's replication offset after the write. `WAIT` waits for one
/// replica. The second `ROLE` returns the offset that each replica has acknowledged.
fn confirmation() -> [Command; 3] {
    [&["ROLE"][..], &["WAIT", "1", CONFIRM_MAX], &["ROLE"]]
        .map(|words| words.iter().map(ToString::to_string).collect())
}

/// Returns the replicas that had acknowledged the write when `WAIT` returned.
fn confirmed_by(replies: &[Frame]) -> Vec<HostId> {
    let [before, waited, after] = replies else {
        return Vec::new();
    };
    let offset = before
        .as_items()
        .and_then(|items| items.get(1)?.as_integer());
    let replicas = after.as_items().and_then(|items| items.get(2)?.as_items());
    let (Some(offset), Some(replicas)) = (offset, replicas) else {
        return Vec::new();
    };
    if waited.as_integer().unwrap_or(0) < 1 {
        return Vec::new();
    }
    let confirmed = |replica: &Frame| {
        let fields = replica.as_items()?;
        let text = |at: usize| core::str::from_utf8(fields.get(at)?.as_bytes()?).ok();
        let acked: i64 = text(2)?.parse().ok()?;
        let host = HostId::from_ip(text(0)?)?;
        (acked >= offset).then_some(host)
    };
    replicas.iter().filter_map(confirmed).collect()
}
