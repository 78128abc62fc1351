//! Batches of commands.

use std::fmt;

use shoal_client::Request;

use crate::effect::{Effect, Tally};
use crate::engine::{Answer, Handle};
use crate::route::{Order, Route, Scope};
use crate::{Command, Error, FromReply, ToArgs};

/// Commands that are sent together, each to the owner of its keys.
///
/// The commands execute in order. With several shards, that costs a round trip whenever the slot
/// changes, which [`Self::ordered_per_key`] avoids. A pipeline is not atomic: a command that fails
/// does not stop the others. Running the pipeline empties it, so that it can be used again.
pub struct Pipeline {
    handle: Handle,
    requests: Vec<Request>,
    effects: Vec<Effect>,
    /// The order that the commands need even if the pipeline is not strict.
    order: Order,
    is_strict: bool,
    /// The error for the first command that cannot be part of a pipeline.
    refusal: Option<Error>,
    scratch: Command,
}

impl Pipeline {
    pub(crate) fn new(handle: Handle) -> Self {
        Self {
            handle,
            requests: Vec::new(),
            effects: Vec::new(),
            order: Order::Shared,
            is_strict: true,
            refusal: None,
            scratch: Command::new(()),
        }
    }

    /// Lets the shards work in parallel. Only the commands for one key then execute in order, so
    /// another client can see the effect of a command before that of an earlier one.
    #[must_use]
    pub const fn ordered_per_key(mut self) -> Self {
        self.is_strict = false;
        self
    }

    /// Appends a command. A blocking command, or one for all nodes of a cluster, makes the whole
    /// pipeline fail without being sent.
    pub fn add(&mut self, command: impl ToArgs) -> &mut Self {
        self.scratch.clear().arg(command);
        if let Err(error) = self.add_scratch() {
            self.refusal.get_or_insert(error);
        }
        self
    }

    fn add_scratch(&mut self) -> Result<(), Error> {
        let (route, standalone) = (
            Route::of(self.handle.catalog(), &self.scratch)?,
            self.handle.config().standalone,
        );
        if route.blocks_for().is_some() || (!standalone && route.scope() != Scope::One) {
            return Err(route.refuse("cannot be part of a pipeline; use `Client::query`"));
        }
        let (request, order) = route.pipelined_request(standalone);
        self.requests.push(request);
        self.order = self.order.max(order);
        self.effects.push(route.effect);
        Ok(())
    }

    /// Runs the commands, and converts the array of their replies, usually to a tuple or a `Vec`.
    ///
    /// # Errors
    /// Returns the first error. [`Error::applied`] describes the pipeline as a whole.
    pub async fn query<T: FromReply>(&mut self) -> Result<T, Error> {
        Tally::default().list(self.run().await?)
    }

    /// Runs the commands, and returns a separate result for each.
    ///
    /// # Errors
    /// Fails if a command cannot be part of a pipeline.
    pub async fn results<T: FromReply>(&mut self) -> Result<Vec<Result<T, Error>>, Error> {
        let answers = self.run().await?;
        Ok(answers.map(|(effect, it)| effect.convert(it)).collect())
    }

    /// Runs the commands, and returns the array of their replies, which includes error replies.
    #[cfg(feature = "redis")]
    pub(crate) async fn replies(&mut self) -> Result<shoal_resp::Frame, Error> {
        Tally::default().list_with_error_replies(self.run().await?)
    }

    async fn run(&mut self) -> Result<impl Iterator<Item = (Effect, Answer)> + use<>, Error> {
        let requests = std::mem::take(&mut self.requests);
        let effects = std::mem::take(&mut self.effects);
        let order = match std::mem::take(&mut self.order) {
            _ if self.is_strict => Order::AcrossSlots,
            order => order,
        };
        let sequence = match order {
            Order::Shared => 0,
            Order::Own | Order::AcrossSlots => self.handle.new_sequence(),
        };
        self.refusal.take().map_or(Ok(()), Err)?;
        // To keep their order, the reads must use the connection of any confirmed writes.
        let write = effects.iter().copied().find(|it| *it != Effect::Read);
        let (handle, effect) = (&self.handle, write.unwrap_or(Effect::Read));
        let requests = requests.into_iter().map(|request| {
            let request = request.in_sequence(sequence);
            handle.confirmed(request.across_slots(order == Order::AcrossSlots), effect)
        });
        let answers = self.handle.call_all(requests).await;
        Ok(effects.into_iter().zip(answers))
    }
}

impl fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipeline")
            .field("len", &self.requests.len())
            .finish_non_exhaustive()
    }
}
