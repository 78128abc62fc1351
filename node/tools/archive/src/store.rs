//! Store requests with retries.

use core::time::Duration;

use bytes::Bytes;

use crate::action::{Action, Request, RequestId, Response, StoreError};
use crate::error::{Error, Result};
use crate::io::{Io, suspend};

/// The time for which a task that a person waits for repeats a failing request.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(crate) struct Store {
    io: Io,
    action: fn(RequestId, Request) -> Action,
    retry_timeout: Duration,
}

impl Store {
    pub(crate) fn new(io: &Io) -> Self {
        Self {
            io: io.clone(),
            action: Action::Store,
            retry_timeout: RETRY_TIMEOUT,
        }
    }

    /// Returns the archive's store, with retries that outlast any outage, and any refusal, such as
    /// that of an expired token.
    pub(crate) fn retrying_forever(io: &Io) -> Self {
        Self {
            retry_timeout: Duration::MAX,
            ..Self::new(io)
        }
    }

    pub(crate) fn scratch(io: &Io) -> Self {
        Self {
            io: io.clone(),
            action: Action::Scratch,
            retry_timeout: Duration::ZERO,
        }
    }

    /// Empties the temporary storage, which otherwise lasts as long as the task.
    pub(crate) async fn clear_scratch(io: &Io) -> Result<()> {
        let names = core::mem::take(&mut io.mailbox().scratch);
        for name in names {
            Self::scratch(io).delete(name).await?;
        }
        Ok(())
    }

    /// Creates an object. Fails with [`Error::Superseded`] if the name has other content.
    pub(crate) async fn put(self, name: String, data: Bytes) -> Result<()> {
        let request = Request::Put {
            name: name.clone(),
            data: data.clone(),
        };
        // An attempt that was reported as failed may have created the object.
        if self.call(request).await? == Response::Done || self.get(name).await? == data {
            return Ok(());
        }
        Err(Error::Superseded)
    }

    pub(crate) async fn get(self, name: String) -> Result<Bytes> {
        match self.call(Request::Get { name: name.clone() }).await? {
            Response::Data(data) => Ok(data),
            _ => Err(Error::Missing(name)),
        }
    }

    pub(crate) async fn delete(self, name: String) -> Result<()> {
        self.call(Request::Delete { name }).await.map(drop)
    }

    /// Deletes an object without waiting for the result.
    pub(crate) fn discard(&self, name: String) {
        let id = RequestId(self.io.random());
        self.io.act((self.action)(id, Request::Delete { name }));
    }

    pub(crate) async fn list(
        &self,
        prefix: &str,
        after: Option<String>,
        limit: usize,
    ) -> Result<Vec<String>> {
        let prefix = prefix.into();
        match self
            .call(Request::List {
                prefix,
                after,
                limit,
            })
            .await?
        {
            Response::Names(names) => Ok(names),
            _ => Err(Error::Store(
                "the response to a listing has no names".into(),
            )),
        }
    }

    pub(crate) async fn call(&self, request: Request) -> Result<Response> {
        let (io, start, mut backoff) = (&self.io, self.io.now(), BACKOFF_MIN);
        loop {
            let error = match self.attempt(request.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            io.mailbox().store_errors += 1;
            let is_final =
                matches!(error, StoreError::Permanent(_)) && self.retry_timeout < Duration::MAX;
            if is_final || io.now() - start >= self.retry_timeout {
                return Err(Error::Store(error.to_string()));
            }
            if backoff == BACKOFF_MIN {
                io.notice(format!("Retrying a request to the store: {error}"));
            }
            io.sleep(backoff).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
    }

    async fn attempt(&self, request: Request) -> Result<Response, StoreError> {
        let id = RequestId(self.io.random());
        let _awaited = Awaited(&self.io, id);
        self.io.mailbox().responses.insert(id, None);
        self.io.act((self.action)(id, request));
        loop {
            suspend().await;
            if let Some(result) = self
                .io
                .mailbox()
                .responses
                .get_mut(&id)
                .and_then(Option::take)
            {
                return result;
            }
        }
    }
}

/// Removes a request from the mailbox, also if its future is dropped early.
struct Awaited<'a>(&'a Io, RequestId);

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        self.0.mailbox().responses.remove(&self.1);
    }
}
