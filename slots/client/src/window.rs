//! The requests between submission and delivery. Replies leave the window in submission order.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use shoal_resp::Frame;
use shoal_slots::{Address, Instant};

use crate::{Cause, Config, Error, Full, Request};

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
}

#[derive(Default)]
pub(crate) struct Window {
    entries: VecDeque<Entry>,
    /// The number of delivered replies, which is also the ID of the first entry.
    delivered: u64,
    /// The total size of the pending requests.
    bytes: usize,
}

enum Entry {
    Pending(Pending),
    Finished(Result<Frame, Error>),
}

/// An unfinished request and its retry state.
pub(crate) struct Pending {
    pub(crate) request: Request,
    /// The time after which the request is not retried.
    pub(crate) deadline: Instant,
    pub(crate) failed_attempts: u32,
    /// The redirection that ended the last attempt, if any.
    pub(crate) redirection: Option<Box<Redirection>>,
}

pub(crate) struct Redirection {
    pub(crate) address: Address,
    pub(crate) asking: bool,
    /// The number of consecutive redirections, including this one.
    pub(crate) hops: u32,
}

impl Window {
    pub(crate) fn push(
        &mut self,
        now: Instant,
        request: Request,
        config: &Config,
    ) -> Result<RequestId, Full> {
        let bytes = self.bytes + request.bytes.len();
        // An empty window accepts any request, so that no limit can block the caller forever.
        if (self.entries.len() >= config.max_requests || bytes > config.max_request_bytes)
            && !self.entries.is_empty()
        {
            return Err(Full(request));
        }
        let id = RequestId(self.delivered + self.entries.len() as u64);
        self.bytes = bytes;
        self.entries.push_back(Entry::Pending(Pending {
            request,
            deadline: now + config.retry_timeout,
            failed_attempts: 0,
            redirection: None,
        }));
        Ok(id)
    }

    /// Returns the request `id`, unless it has finished.
    pub(crate) fn pending(&mut self, id: RequestId) -> Option<&mut Pending> {
        match self.entries.get_mut(self.index(id)?)? {
            Entry::Pending(pending) => Some(pending),
            Entry::Finished(_) => None,
        }
    }

    pub(crate) fn finish(&mut self, id: RequestId, result: Result<Frame, Error>) {
        if let Some(entry) = self.index(id).and_then(|index| self.entries.get_mut(index))
            && let Entry::Pending(pending) = entry
        {
            self.bytes -= pending.request.bytes.len();
            *entry = Entry::Finished(result);
        }
    }

    /// Finishes a request that has had no effect.
    pub(crate) fn fail(&mut self, id: RequestId, cause: Cause) {
        self.finish(id, Err(Error::NotApplied(cause)));
    }

    /// Removes the oldest request if it has finished.
    pub(crate) fn pop(&mut self) -> Option<Reply> {
        let is_finished = |entry: &mut Entry| matches!(entry, Entry::Finished(_));
        let Entry::Finished(result) = self.entries.pop_front_if(is_finished)? else {
            return None;
        };
        let id = RequestId(self.delivered);
        self.delivered += 1;
        Some(Reply { id, result })
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    fn index(&self, id: RequestId) -> Option<usize> {
        usize::try_from(id.0.checked_sub(self.delivered)?).ok()
    }
}
