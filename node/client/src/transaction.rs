//! MULTI and EXEC, with and without WATCH.

use std::fmt;
use std::time::Duration;

use shoal_client::{Cause, Destination, Frame, Request, Slot};
use tokio::time::Instant;

use crate::effect::{Effect, Tally};
use crate::engine::{Answer, Handle};
use crate::reservation::Reservation;
use crate::route::{Keys, Route, Scope};
use crate::{Applied, Command, Error, ErrorKind, FromReply, ToArgs};

/// The longest delay before the second attempt of a watch. The delay doubles with each attempt.
const MIN_BACKOFF: Duration = Duration::from_millis(1);
const CROSS_SLOT: &str = "the keys are in different slots; give them a common hash tag, as in \
                          {user:1}:cart";

/// Commands that execute atomically, between MULTI and EXEC. In a cluster, all their keys must be
/// in one slot.
#[must_use = "a transaction does nothing until `query` is called"]
pub struct Transaction {
    handle: Handle,
    commands: Vec<Command>,
    watch: Option<Watch>,
}

impl Transaction {
    pub(crate) const fn new(handle: Handle) -> Self {
        Self {
            handle,
            commands: Vec::new(),
            watch: None,
        }
    }

    /// Appends a command.
    #[expect(clippy::should_implement_trait, reason = "as in `Pipeline`")]
    pub fn add(mut self, command: impl ToArgs) -> Self {
        self.commands.push(Command::new(command));
        self
    }

    /// Runs the transaction, and converts the array of the replies, usually to a tuple.
    ///
    /// # Errors
    /// Returns the first error. A server does not roll back, so if one command fails during
    /// execution, the others are still applied.
    pub async fn query<T: FromReply>(self) -> Result<T, Error> {
        let mut tally = Tally::default();
        let (effects, replies) = self.execute(&mut tally).await?;
        tally.list(effects.into_iter().zip(replies.into_iter().map(Ok)))
    }

    /// Runs the transaction, and returns the array of the replies, which may contain errors.
    #[cfg(feature = "redis")]
    pub(crate) async fn replies(self) -> Result<Frame, Error> {
        let mut tally = Tally::default();
        let (_, replies) = self.execute(&mut tally).await?;
        tally.finish(Frame::array(replies))
    }

    /// Returns the effect and the reply of each command. Records the confirmation in `tally`.
    async fn execute(self, tally: &mut Tally) -> Result<(Vec<Effect>, Vec<Frame>), Error> {
        let routes = self
            .commands
            .iter()
            .map(|it| Route::of(self.handle.catalog(), it));
        let routes = routes.collect::<Result<Vec<_>, _>>()?;
        let request = self.request(&routes)?;
        let answer = tally.note_confirmation(match &self.watch {
            Some(watch) => watch.call(request).await?,
            None => self.handle.call(request).await.0,
        });
        // An error in place of the array means that the node has discarded the transaction.
        let replies = match Effect::Atomic.check(answer)? {
            Frame::Array(replies) if replies.len() == routes.len() => replies.into_vec(),
            reply if reply.is_null() => {
                let message = "a watched key has changed";
                let mut error = Error::new(ErrorKind::Conflict, Applied::No, message);
                error.restarts_watch = true;
                return Err(error);
            }
            _ => {
                let message = "the reply to EXEC does not match the transaction";
                return Err(Error::new(ErrorKind::Conversion, Applied::Maybe, message));
            }
        };
        Ok((routes.iter().map(|route| route.effect).collect(), replies))
    }

    fn request(&self, routes: &[Route<'_>]) -> Result<Request, Error> {
        let standalone = self.handle.config().standalone;
        let keys = routes.iter().map(Route::keys).fold(Keys::None, Keys::and);
        if !standalone {
            if let Some(route) = routes.iter().find(|route| route.scope() != Scope::One) {
                return Err(route.refuse("concerns all nodes, so it cannot be in a transaction"));
            }
            check_slot(keys, self.watch.as_ref().and_then(|watch| watch.slot))?;
        }
        let read_only = routes.iter().all(|route| route.effect == Effect::Read);
        let args = self
            .commands
            .iter()
            .map(|it| Vec::from_iter(it.args().iter()));
        let build = |destination| Request::transaction(destination, args);
        let request = match &self.watch {
            Some(watch) => build(Destination::connection(watch.reserved.connection)),
            None => keys.request(Effect::Partial, &self.handle, build),
        };
        Ok(if read_only {
            request.read_only()
        } else {
            self.handle.confirmed(request, Effect::Partial)
        })
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("len", &self.commands.len())
            .finish_non_exhaustive()
    }
}

/// A connection on which keys are watched, during one attempt of
/// [`Client::watch`](crate::Client::watch). Dropping it ends the watch.
pub struct Watch {
    reserved: Reservation,
    /// The slot of the watched keys, or `None` on a standalone server.
    slot: Option<Slot>,
}

impl Watch {
    async fn begin(handle: &Handle, keys: &Command) -> Result<Self, Error> {
        let standalone = handle.config().standalone;
        let names = Vec::from_iter(keys.args().iter());
        let keys = Keys::of(names.iter().copied());
        if !standalone {
            check_slot(keys, None)?;
        }
        let request = Request::watch(keys.destination(Effect::Read, standalone), &names);
        let (answer, connection) = handle.call(request).await;
        Effect::Read.check(answer)?;
        let closed = shoal_client::Error::NotApplied(Cause::Closed);
        let reserved = Reservation {
            connection: connection.ok_or_else(|| Error::from_failure(&closed))?,
            handle: handle.clone(),
        };
        Ok(Self {
            reserved,
            slot: keys.slot().filter(|_| !standalone),
        })
    }

    /// Sends a read-only command for keys in the slot of the watched keys.
    ///
    /// # Errors
    /// As for [`Client::query`](crate::Client::query). Also fails for any other command.
    pub async fn query<T: FromReply>(&self, command: impl ToArgs) -> Result<T, Error> {
        let command = Command::new(command);
        let route = Route::of(self.reserved.handle.catalog(), &command)?;
        if route.effect == Effect::Unknown {
            let advice = "is not known to be a read; check its arguments, pass its extension to \
                          `Builder::catalog`, or add it to `Watch::transaction`";
            return Err(route.refuse(advice));
        }
        if route.effect != Effect::Read || route.blocks_for().is_some() {
            return Err(route.refuse("may write or block; add it to `Watch::transaction`"));
        }
        if self.slot.is_some() {
            check_slot(route.keys(), self.slot)?;
        }
        let request = route.request_to(Destination::connection(self.reserved.connection));
        route.effect.convert(self.call(request).await?)
    }

    /// Returns an empty transaction, which executes only if no watched key has changed.
    pub fn transaction(self) -> Transaction {
        let mut transaction = Transaction::new(self.reserved.handle.clone());
        transaction.watch = Some(self);
        transaction
    }

    /// Sends a request. Returns an error if the attempt should start again.
    async fn call(&self, request: Request) -> Result<Answer, Error> {
        match self.reserved.handle.call(request).await.0 {
            Err(shoal_client::Error::NotApplied(cause))
                if !matches!(
                    cause,
                    Cause::Canceled | Cause::Limit(_) | Cause::Unsupported
                ) =>
            {
                let mut error = Error::from_failure(&shoal_client::Error::NotApplied(cause));
                error.restarts_watch = true;
                Err(error)
            }
            answer => Ok(answer),
        }
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("slot", &self.slot)
            .finish_non_exhaustive()
    }
}

/// Runs [`Client::watch`](crate::Client::watch).
pub(crate) async fn watch<T, F: Future<Output = Result<T, Error>>>(
    handle: &Handle,
    keys: Command,
    mut attempt: impl FnMut(Watch) -> F,
) -> Result<T, Error> {
    let (handle, start) = (handle.with_deadline(), Instant::now());
    let (config, mut backoff) = (handle.config(), MIN_BACKOFF);
    loop {
        let watch = Watch::begin(&handle, &keys).await?;
        let mut error = match attempt(watch).await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if !std::mem::take(&mut error.restarts_watch) || start.elapsed() >= config.retry_timeout {
            return Err(error);
        }
        // Of all tasks that watch the same key, only one succeeds. Random delays spread them out.
        if !handle.pause_up_to(backoff).await {
            return Err(error);
        }
        backoff = backoff.saturating_mul(2).min(config.max_backoff);
    }
}

/// Fails unless `keys` are in one slot, which must be `watched` if that is given. The nodes would
/// otherwise redirect the request back and forth.
fn check_slot(keys: Keys<'_>, watched: Option<Slot>) -> Result<(), Error> {
    match keys.and(watched.map_or(Keys::None, Keys::Slot)) {
        Keys::CrossSlot(_) => Err(Error::unsupported(CROSS_SLOT)),
        _ => Ok(()),
    }
}
