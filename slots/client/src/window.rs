//! The requests between submission and delivery, and the limits on their number and size.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use shoal_resp::Frame;
use shoal_slots::{Address, Instant};

use crate::{Cause, Config, ConnectionId, Error, Full, Request};

/// The identifier of a request. Later requests have greater identifiers.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct RequestId(u64);

/// The final result of a request.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Reply {
    /// The identifier that [`submit`](crate::ClusterClient::submit) returned.
    pub id: RequestId,
    /// The node's reply, which may be an error reply, or the reason why there is none.
    pub result: Result<Frame, Error>,
    /// The connection that a successful [WATCH](Request::watch) or another
    /// [reserving](Request::reserving) request has reserved.
    pub connection: Option<ConnectionId>,
}

pub(crate) struct Window {
    pending: HashMap<RequestId, Pending, FixedState>,
    /// The pending requests of each account. An *account* is a group of requests with common
    /// limits: those for one node, or all requests.
    loads: HashMap<u64, Load, FixedState>,
    /// The replies that can be polled.
    ready: VecDeque<Reply>,
    /// The replies that wait for earlier ones, or `None` if replies are not ordered.
    early: Option<HashMap<RequestId, Reply, FixedState>>,
    submitted: u64,
    /// The number of replies that have entered `ready`.
    released: u64,
}

#[derive(Default)]
struct Load {
    requests: usize,
    bytes: usize,
}

/// An unfinished request and its retry state.
pub(crate) struct Pending {
    pub(crate) request: Request,
    /// The time after which the request is not retried.
    pub(crate) deadline: Instant,
    pub(crate) failed_attempts: u32,
    /// The redirection that ended the last attempt, if any.
    pub(crate) redirection: Option<Box<Redirection>>,
    /// The reason why the last attempt failed, unless it was redirected.
    pub(crate) last_failure: Option<Box<Cause>>,
    /// The attempt in progress, if any.
    pub(crate) attempt: Option<Attempt>,
    /// The reply to a write that waits for its confirmation, and the connection of its WAIT.
    pub(crate) unconfirmed: Option<(Box<Frame>, ConnectionId)>,
    /// Whether the request was canceled. Its reply is then out already, and the request remains
    /// only until its lane and its connection no longer refer to it.
    pub(crate) is_canceled: bool,
    account: u64,
    /// The number of bytes that the account was charged.
    charge: usize,
}

#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    pub(crate) connection: ConnectionId,
    /// The offset of the request in the connection's outbox.
    pub(crate) start: u64,
    pub(crate) began: Instant,
}

pub(crate) struct Redirection {
    pub(crate) address: Address,
    pub(crate) asking: bool,
    /// The number of consecutive redirections, including this one.
    pub(crate) hops: u32,
}

impl Pending {
    /// Returns the result of a write that waits for its confirmation, given that of its WAIT.
    pub(crate) fn confirm(&mut self, count: &Result<i64, String>) -> Option<Result<Frame, Error>> {
        let (reply, _) = self.unconfirmed.take()?;
        Some(self.request.confirmation?.judge(*reply, count))
    }

    /// Returns whether the last attempt ended with an ASK redirection.
    pub(crate) fn is_asking(&self) -> bool {
        self.redirection.as_ref().is_some_and(|it| it.asking)
    }
}

impl Window {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            pending: HashMap::default(),
            loads: HashMap::default(),
            ready: VecDeque::new(),
            early: config.ordered_replies.then(HashMap::default),
            submitted: 0,
            released: 0,
        }
    }

    pub(crate) fn push(
        &mut self,
        now: Instant,
        request: Request,
        account: u64,
        config: &Config,
    ) -> Result<(RequestId, &mut Pending), Full> {
        let unpolled = self.ready.len() + self.early.as_ref().map_or(0, HashMap::len);
        let (load, charge) = (
            self.loads.entry(account).or_default(),
            request.encoded_len(),
        );
        let (requests, bytes) = (load.requests + unpolled, load.bytes + charge);
        // An empty account accepts any request, so that no limit can block the caller forever.
        if requests > 0 && (requests >= config.max_requests || bytes > config.max_request_bytes) {
            return Err(Full(request));
        }
        (load.requests, load.bytes) = (load.requests + 1, bytes);
        let id = RequestId(self.submitted);
        self.submitted += 1;
        let entry = self.pending.entry(id).insert(Pending {
            request,
            deadline: now + config.retry_timeout,
            failed_attempts: 0,
            redirection: None,
            last_failure: None,
            attempt: None,
            unconfirmed: None,
            is_canceled: false,
            account,
            charge,
        });
        Ok((id, entry.into_mut()))
    }

    /// Returns the request `id`, unless it has finished.
    pub(crate) fn pending(&mut self, id: RequestId) -> Option<&mut Pending> {
        self.pending.get_mut(&id)
    }

    /// Removes a request, and returns `reply` to the caller unless the request was canceled.
    pub(crate) fn finish(&mut self, reply: Reply) {
        let Some(pending) = self.pending.remove(&reply.id) else {
            return;
        };
        if let Entry::Occupied(mut entry) = self.loads.entry(pending.account) {
            let load = entry.get_mut();
            (load.requests, load.bytes) = (load.requests - 1, load.bytes - pending.charge);
            if load.requests == 0 {
                entry.remove();
            }
        }
        if !pending.is_canceled {
            self.deliver(reply);
        }
    }

    /// Finishes a request that has had no effect.
    pub(crate) fn fail(&mut self, id: RequestId, cause: Cause) {
        self.finish(Reply::new(id, Err(Error::NotApplied(cause))));
    }

    /// Returns `reply` to the caller. Must be called once for each request.
    pub(crate) fn deliver(&mut self, reply: Reply) {
        if let Some(early) = &mut self.early
            && reply.id.0 != self.released
        {
            early.insert(reply.id, reply);
            return;
        }
        let mut next = Some(reply);
        while let Some(reply) = next {
            self.ready.push_back(reply);
            self.released += 1;
            let id = RequestId(self.released);
            next = self.early.as_mut().and_then(|early| early.remove(&id));
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Reply> {
        self.ready.pop_front()
    }

    /// Returns the number of requests whose replies have not been polled.
    pub(crate) fn outstanding(&self) -> usize {
        (self.submitted - self.released) as usize + self.ready.len()
    }
}

impl Reply {
    pub(crate) const fn new(id: RequestId, result: Result<Frame, Error>) -> Self {
        Self {
            id,
            result,
            connection: None,
        }
    }
}
