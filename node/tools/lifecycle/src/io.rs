//! The mailbox through which a procedure passes effects to its driver.

use core::fmt;
use core::future::poll_fn;
use core::net::IpAddr;
use core::task::Poll;
use core::time::Duration;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use shoal_resp::{Frame, write_command};
use shoal_slots::{Address, Instant};

use crate::change::{Change, Failure};
use crate::cluster::Cluster;
use crate::create::Summary;
use crate::error::Error;
use crate::step::{Plan, Step};

/// The default interval between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of characters that an error quotes from a reply.
const QUOTE_LEN_MAX: usize = 600;

/// A pipeline of commands for one node.
///
/// A request leaves the connection as it found it, so the driver may reuse or replace connections,
/// unless the request [holds the lock](Self::holds_lock). The driver must not resend a request after
/// a failure.
#[derive(Clone, Eq, PartialEq)]
pub struct Request {
    address: Address,
    /// The name of each command, for error messages.
    names: Vec<&'static str>,
    bytes: Vec<u8>,
    is_slow: bool,
    holds_lock: bool,
}

/// One reply per command of a [`Request`], including error replies, or the reason why the
/// connection failed.
pub type Response = Result<Vec<Frame>, String>;

impl Request {
    /// Returns the address of the node.
    #[must_use]
    pub const fn address(&self) -> &Address {
        &self.address
    }

    /// Returns the commands in RESP encoding.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the number of commands, and therefore of replies.
    #[must_use]
    pub const fn command_count(&self) -> usize {
        self.names.len()
    }

    /// Returns `true` if the replies can take long, as for `MIGRATE`. For other requests, a timeout
    /// of a few seconds is appropriate.
    #[must_use]
    pub const fn is_slow(&self) -> bool {
        self.is_slow
    }

    /// Returns `true` if the request takes or releases the topology lock, which ends with its
    /// connection. Send all such requests on one connection that carries no others, keep it open, and
    /// close it when the operation ends or is dropped.
    ///
    /// Only an operation with [`Config::lock`](crate::Config::lock) has such requests.
    #[must_use]
    pub const fn holds_lock(&self) -> bool {
        self.holds_lock
    }

    pub(crate) fn to(address: &Address) -> Self {
        Self {
            address: address.clone(),
            names: Vec::new(),
            bytes: Vec::new(),
            is_slow: false,
            holds_lock: false,
        }
    }

    /// Appends a command without variable arguments, such as `"CLUSTER NODES"`.
    pub(crate) fn with(self, name: &'static str) -> Self {
        self.with_args(name, [""; 0])
    }

    /// Appends the command that consists of the words of `name` and of `args`.
    pub(crate) fn with_args(
        mut self,
        name: &'static str,
        args: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Self {
        let args = Vec::from_iter(args);
        let words = name.split(' ').map(str::as_bytes);
        let words = Vec::from_iter(words.chain(args.iter().map(AsRef::as_ref)));
        write_command(&mut self.bytes, &words);
        self.names.push(name);
        self
    }

    pub(crate) const fn slow(mut self) -> Self {
        self.is_slow = true;
        self
    }

    pub(crate) const fn on_lock_connection(mut self) -> Self {
        self.holds_lock = true;
        self
    }

    /// Returns the request between two commands `name`: one with the argument `value`, and one that
    /// restores the connection's default of 0.
    fn within(self, name: &'static str, value: u64) -> Self {
        let mut wrapped = Self::to(&self.address).with_args(name, [value.to_string()]);
        wrapped.names.extend(self.names);
        wrapped.bytes.extend(self.bytes);
        wrapped.is_slow = self.is_slow;
        wrapped.with_args(name, ["0"])
    }

    /// Returns one result per command, or an error if the connection failed.
    fn pair(&self, response: Option<Response>) -> Result<Vec<Result<Frame, Error>>, Error> {
        let address = || self.address.clone();
        let frames = match response {
            Some(Ok(frames)) if frames.len() == self.names.len() => frames,
            other => {
                let reason = other.and_then(Result::err);
                let reason = reason.unwrap_or_else(|| "replies are missing".into());
                let address = address();
                return Err(Error::Unreachable { address, reason });
            }
        };
        let check = |(frame, name): (Frame, &&str)| match frame.as_error() {
            None => Ok(frame),
            Some(text) => Err(Error::Reply {
                address: address(),
                command: (*name).into(),
                reply: printable(text),
            }),
        };
        Ok(frames.into_iter().zip(&self.names).map(check).collect())
    }
}

impl fmt::Debug for Request {
    /// Omits the arguments, which can contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Request({}, {:?})", self.address, self.names)
    }
}

/// Converts a node's text to one line of bounded length, which is safe to print on a terminal.
pub(crate) fn printable(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let replace = |it: char| if it.is_control() { ' ' } else { it };
    text.chars().take(QUOTE_LEN_MAX).map(replace).collect()
}

/// The named amounts in a progress report.
pub(crate) type Counters = Vec<(&'static str, u64)>;

pub(crate) enum Effect {
    Send(Vec<Request>),
    Sleep(Instant),
    Confirm(Plan),
    Begin(Step),
    Progress(String, Counters),
    Probe(Address),
    Notice(String),
    Created(Summary),
    Surveyed(Arc<Cluster>),
    Changed(Vec<Result<(), Failure>>),
    /// Ends the operation, wherever the procedure is.
    Abort(Error),
}

#[derive(Default)]
struct Mailbox {
    now: Instant,
    effect: Option<Effect>,
    responses: Vec<Response>,
    probe: Option<io::Result<IpAddr>>,
    changes: Vec<Change>,
    poll_interval: Option<Duration>,
    /// The token of the topology lock, and the addresses whose requests carry it.
    token: (u64, BTreeSet<Address>),
    last_plan: Option<Plan>,
}

/// A handle to the mailbox. The lock is never contended; it only makes an operation `Send`.
#[derive(Clone, Default)]
pub(crate) struct Io(Arc<Mutex<Mailbox>>);

impl Io {
    pub(crate) fn now(&self) -> Instant {
        self.mailbox().now
    }

    pub(crate) fn set_now(&self, now: Instant) {
        self.mailbox().now = now;
    }

    pub(crate) fn last_plan(&self) -> Option<Plan> {
        self.mailbox().last_plan.clone()
    }

    pub(crate) fn set_last_plan(&self, plan: Plan) {
        self.mailbox().last_plan = Some(plan);
    }

    pub(crate) fn take_effect(&self) -> Option<Effect> {
        self.mailbox().effect.take()
    }

    pub(crate) fn set_responses(&self, responses: Vec<Response>) {
        self.mailbox().responses = responses;
    }

    pub(crate) fn set_probe(&self, result: io::Result<IpAddr>) {
        self.mailbox().probe = Some(result);
    }

    pub(crate) fn set_changes(&self, changes: Vec<Change>) {
        self.mailbox().changes = changes;
    }

    pub(crate) fn set_poll_interval(&self, interval: Duration) {
        self.mailbox().poll_interval = Some(interval);
    }

    /// Makes all further requests to `members` carry `token`.
    pub(crate) fn set_token(&self, token: u64, members: BTreeSet<Address>) {
        self.mailbox().token = (token, members);
    }

    /// Returns the IP address that accepts a TCP connection to `address`.
    pub(crate) async fn probe(&self, address: &Address) -> io::Result<IpAddr> {
        self.perform(Effect::Probe(address.clone())).await;
        let result = self.mailbox().probe.take();
        result.unwrap_or_else(|| Err(io::ErrorKind::Unsupported.into()))
    }

    /// Returns the changes that the driver chooses for `cluster`.
    pub(crate) async fn ask_for_changes(&self, cluster: Arc<Cluster>) -> Vec<Change> {
        self.set_changes(Vec::new());
        self.perform(Effect::Surveyed(cluster)).await;
        core::mem::take(&mut self.mailbox().changes)
    }

    /// Suspends the procedure until the driver has performed `effect` and polls again.
    pub(crate) async fn perform(&self, effect: Effect) {
        self.mailbox().effect = Some(effect);
        let mut is_done = false;
        poll_fn(|_| match core::mem::replace(&mut is_done, true) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        let until = self.now() + duration;
        while self.now() < until {
            self.perform(Effect::Sleep(until)).await;
        }
    }

    /// Sends requests concurrently. Returns, for each request, the result of each of its commands.
    /// Never returns if a node reports that the operation's lock has ended.
    pub(crate) async fn exchange(
        &self,
        requests: Vec<Request>,
    ) -> Vec<Result<Vec<Result<Frame, Error>>, Error>> {
        let (token, members) = self.mailbox().token.clone();
        let wrap = |request: Request| match members.contains(&request.address) {
            true => request.within("CLUSTER LOCK USE", token),
            false => request,
        };
        let requests = Vec::from_iter(requests.into_iter().map(wrap));
        self.set_responses(Vec::new());
        self.perform(Effect::Send(requests.clone())).await;
        let responses = core::mem::take(&mut self.mailbox().responses);
        let frames = responses.iter().flatten().flatten();
        let is_stale = |text: &[u8]| token != 0 && text.starts_with(b"STALELOCK ");
        if frames.filter_map(Frame::as_error).any(is_stale) {
            self.perform(Effect::Abort(Error::LockLost)).await;
        }
        let mut responses = responses.into_iter();
        let pair = |request: &Request| {
            let mut results = request.pair(responses.next())?;
            // After any other failure of `USE`, the node itself refuses the changes that follow.
            if members.contains(&request.address) {
                results.pop();
                drop(results.remove(0));
            }
            Ok(results)
        };
        requests.iter().map(pair).collect()
    }

    /// Sends a request, and returns its replies. Fails if any of them is an error.
    pub(crate) async fn query(&self, request: Request) -> Result<Vec<Frame>, Error> {
        let results = self.exchange(vec![request]).await.remove(0)?;
        results.into_iter().collect()
    }

    /// Like [`Self::query`], but with database `db` selected.
    ///
    /// `SELECT` is omitted for database 0, so that a user without the right to it can use that one.
    pub(crate) async fn query_in(&self, db: u32, request: Request) -> Result<Vec<Frame>, Error> {
        match db {
            0 => self.query(request).await,
            _ => self.query_selecting(db, request).await,
        }
    }

    /// Like [`Self::query_in`], but sends `SELECT` for database 0 too.
    pub(crate) async fn query_selecting(
        &self,
        db: u32,
        request: Request,
    ) -> Result<Vec<Frame>, Error> {
        let mut replies = self.query(request.within("SELECT", db.into())).await?;
        replies.pop();
        replies.remove(0);
        Ok(replies)
    }

    fn mailbox(&self) -> MutexGuard<'_, Mailbox> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Paces the checks of a condition, and fails once the description of the wait stops changing.
pub(crate) struct Wait<'a> {
    io: &'a Io,
    timeout: Duration,
    /// The recent descriptions. Alternating between them is not progress.
    seen: Vec<String>,
    changed: Instant,
}

impl<'a> Wait<'a> {
    /// The number of descriptions that are remembered.
    const SEEN_MAX: usize = 16;

    pub(crate) fn new(io: &'a Io, timeout: Duration) -> Self {
        Self {
            io,
            timeout,
            seen: Vec::new(),
            changed: io.now(),
        }
    }

    /// Reports `text` if it is new, and sleeps until the next check is due.
    pub(crate) async fn pause(&mut self, text: String) -> Result<(), Error> {
        self.pause_counting(text, Counters::new()).await
    }

    /// Like [`Self::pause`], and reports the amounts in `text` as numbers too.
    pub(crate) async fn pause_counting(
        &mut self,
        text: String,
        counters: Counters,
    ) -> Result<(), Error> {
        if !self.seen.contains(&text) {
            self.seen.insert(0, text.clone());
            self.seen.truncate(Self::SEEN_MAX);
            self.changed = self.io.now();
            self.io.perform(Effect::Progress(text, counters)).await;
        } else if self.io.now().since(self.changed) >= self.timeout {
            return Err(Error::Timeout {
                seconds: self.timeout.as_secs(),
                waiting_for: text,
            });
        }
        let interval = self.io.mailbox().poll_interval;
        self.io.sleep(interval.unwrap_or(POLL_INTERVAL)).await;
        Ok(())
    }
}
