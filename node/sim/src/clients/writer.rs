//! One client: it writes, waits for the answer, thinks, and writes again, to the node that owns its keys.

use core::time::Duration;

use bytes::Bytes;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_resp::Frame;
use shoal_simnet::{ConnId, HostId, Network};
use shoal_slots::Instant;

use super::connection::Connection;
use super::write::{Command, Kind};

/// How long an answer may take before the client gives the connection up.
const REPLY_MAX: Duration = Duration::from_millis(1500);
/// How long a client waits for a replica to confirm.
const CONFIRM_MAX: &str = "700";

/// What a client does.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Deed {
    /// A write of a kind, with this number.
    Write(Kind, u64),
    /// `FLUSHALL`.
    Flush,
}

/// What became of it.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) writer: usize,
    pub(crate) deed: Deed,
    pub(crate) sent: Instant,
    /// Whether it was done; otherwise it was refused.
    pub(crate) done: bool,
    /// Who answered.
    pub(crate) by: HostId,
    /// Which replicas had it when `WAIT` returned.
    pub(crate) confirmed_by: Vec<HostId>,
}

#[derive(Debug)]
struct Pending {
    deed: Deed,
    sent: Instant,
    replies: Vec<Frame>,
    expected: usize,
    confirm: bool,
}

/// See the module.
pub(crate) struct Writer {
    number: usize,
    host: HostId,
    rng: Pcg64Mcg,
    connection: Option<Connection>,
    pending: Option<Pending>,
    target: HostId,
    /// What it was sent to `target` for by `ASK`: only a write of that kind may say `ASKING` there.
    asked: Option<Kind>,
    think: Duration,
    next: Instant,
}

/// What a writer may use of the world.
pub(crate) struct Reach<'a> {
    pub(crate) network: &'a mut Network<Bytes>,
    pub(crate) now: Instant,
    /// How many nodes there are, the first being host 0.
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

    /// What it has to do next, if it was sent elsewhere for it.
    pub(crate) const fn asked(&self) -> Option<Kind> {
        self.asked
    }

    /// When it is to be woken.
    pub(crate) fn next_timeout(&self) -> Instant {
        let answer = self
            .pending
            .as_ref()
            .map(|pending| pending.sent + REPLY_MAX);
        answer.unwrap_or(self.next)
    }

    /// Whether it is about to write: a deed is to be given to it.
    pub(crate) fn wants_to_write(&self, now: Instant) -> bool {
        let ready = self
            .connection
            .as_ref()
            .is_some_and(Connection::is_established);
        ready && self.pending.is_none() && self.next <= now
    }

    /// Time has passed.
    pub(crate) fn handle_timeout(&mut self, reach: &mut Reach<'_>) {
        let late = |pending: &Pending| pending.sent + REPLY_MAX <= reach.now;
        if self.pending.as_ref().is_some_and(late) {
            self.hang_up(reach);
        }
        if self.next > reach.now || self.pending.is_some() {
            return;
        }
        match &self.connection {
            None => {
                let dialled = Connection::dial(reach.network, reach.now, self.host, self.target);
                self.connection = Some(dialled);
                self.next = reach.now + REPLY_MAX;
            }
            Some(connection) if !connection.is_established() => self.hang_up(reach),
            Some(_) => {}
        }
    }

    pub(crate) fn begin(&mut self, reach: &mut Reach<'_>, deed: Deed, confirm: bool) {
        let mut commands = match deed {
            Deed::Write(kind, number) => kind.write(self.number, number),
            Deed::Flush => vec![vec!["FLUSHALL".to_owned()]],
        };
        if self.asked.take().is_some() {
            commands.insert(0, vec!["ASKING".to_owned()]);
        }
        if confirm {
            commands.extend(confirmation());
        }
        if let Some(connection) = &self.connection {
            connection.send(reach.network, reach.now, self.host, &commands);
        }
        self.pending = Some(Pending {
            deed,
            sent: reach.now,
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

    /// The other side closed, or refused.
    pub(crate) fn closed(&mut self, reach: &mut Reach<'_>, conn: ConnId) {
        if self.connection.as_ref().is_some_and(|it| it.is(conn)) {
            self.hang_up(reach);
        }
    }

    /// The process at the other end is gone, and what it said last is not waited for.
    pub(crate) fn lose(&mut self, reach: &mut Reach<'_>, host: HostId) {
        if self.connection.as_ref().is_some_and(|it| it.to == host) {
            self.hang_up(reach);
        }
    }

    pub(crate) fn delivered(
        &mut self,
        reach: &mut Reach<'_>,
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
            .and_then(|pending| self.answered(reach, pending))
    }

    fn answered(&mut self, reach: &mut Reach<'_>, pending: Pending) -> Option<Report> {
        let spread = u64::try_from(self.think.as_micros()).unwrap_or(1).max(1);
        self.next = reach.now + Duration::from_micros(self.rng.next_u64() % spread);
        let by = self.connection.as_ref()?.to;
        let extra = if pending.confirm { 3 } else { 0 };
        let (replies, rest) = pending.replies.split_at_checked(pending.expected - extra)?;
        let error = replies.iter().find_map(refusal);
        if let Some(error) = &error {
            self.refused(reach, pending.deed, error);
        }
        Some(Report {
            writer: self.number,
            deed: pending.deed,
            sent: pending.sent,
            done: error.is_none(),
            by,
            confirmed_by: confirmed_by(rest),
        })
    }

    /// Another node may know better.
    fn refused(&mut self, reach: &mut Reach<'_>, deed: Deed, error: &str) {
        let redirect = |word: &str| {
            let rest = error.strip_prefix(word)?;
            HostId::from_ip(rest.split([' ', ':']).nth(1)?)
        };
        // A transaction cannot be asked for elsewhere: its client waits until the slot has arrived.
        let asked = match deed {
            Deed::Write(kind, _) if kind != Kind::Multi => redirect("ASK ").map(|to| (to, kind)),
            _ => None,
        };
        if let Some(to) = redirect("MOVED ").or(asked.map(|(to, _)| to)) {
            self.hang_up(reach);
            self.target = to;
            self.asked = asked.map(|(_, kind)| kind);
            self.next = reach.now;
        } else {
            // Not everything that is refused gets better elsewhere, or at once.
            self.next = reach.now + Duration::from_millis(20);
            if self.rng.next_u32().is_multiple_of(4) {
                self.hang_up(reach);
            }
        }
    }

    fn hang_up(&mut self, reach: &mut Reach<'_>) {
        if let Some(connection) = self.connection.take() {
            connection.close(reach.network, reach.now, self.host);
        }
        self.pending = None;
        self.asked = None;
        self.target = HostId(self.rng.next_u32() % reach.nodes);
        self.next = reach.now + Duration::from_millis(u64::from(5 + self.rng.next_u32() % 50));
    }
}

/// The error of a reply, or of what is in it.
fn refusal(frame: &Frame) -> Option<String> {
    let inner = || frame.as_items()?.iter().find_map(refusal);
    let text = |error: &[u8]| String::from_utf8_lossy(error).into_owned();
    frame.as_error().map(text).or_else(inner)
}

/// Where the stream stands after the write, whether a replica confirms that, and who had confirmed how much by then.
fn confirmation() -> [Command; 3] {
    [&["ROLE"][..], &["WAIT", "1", CONFIRM_MAX], &["ROLE"]]
        .map(|words| words.iter().map(ToString::to_string).collect())
}

/// The replicas that had confirmed the write when `WAIT` returned.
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
