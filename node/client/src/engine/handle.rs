//! The callers' side of the engine: requests with timeouts and cancellation.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand_core::Rng;
use shoal_client::{
    Cause, ClusterClient, Config, ConnectionId, Error, Instant, Request, RequestId, SlotMap,
    Version,
};
use shoal_commands::Catalog;
use tokio::sync::{broadcast, oneshot};
use tokio::{runtime, time};

use super::calls::Single;
use super::subscriptions::Subscriptions;
use super::{Answer, ConnectionEvent, Engine, Family, TimerTask};
use crate::connector::Connector;
use crate::effect::Effect;

/// The most requests and bytes of one caller in a batch. A longer pipeline is sent in parts,
/// so that it neither exceeds the client's limits nor delays other callers for long.
const BATCH_MAX: (usize, usize) = (16_384, 16 << 20);

/// The time limit that stands for any longer one, which could overflow a deadline.
const TIMEOUT_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);

/// A reference to an engine, and the time limit for the requests that are sent through it.
#[derive(Clone)]
pub(crate) struct Handle {
    owner: Arc<Owner>,
    limit: Limit,
    /// The number of replicas that must confirm each write, and the time that they may take.
    confirmation: Option<(u32, Duration)>,
}

/// Stops the engine when the last handle is dropped. The engine's tasks do not count.
struct Owner(Arc<Engine>);

#[derive(Clone, Copy)]
enum Limit {
    None,
    PerCall(Duration),
    Until(time::Instant),
}

impl Handle {
    /// Starts an engine, and waits for its first slot map.
    pub(crate) async fn connect(
        config: Config,
        catalog: Catalog,
        connector: Connector,
        seed: u64,
    ) -> Result<Self, Cause> {
        let runtime = runtime::Handle::current();
        let family = Arc::new(Family::new());
        let engine = Engine::new(config, catalog, connector, seed, family, runtime);
        let (sender, loaded) = oneshot::channel();
        engine.lock().refreshes.push(sender);
        let handle = Self::start(engine, Limit::None);
        loaded.await.unwrap_or_else(|_| Err(handle.stopped()))?;
        Ok(handle)
    }

    fn start(engine: Engine, limit: Limit) -> Self {
        let engine = Arc::new(engine);
        engine.family.add(&engine);
        engine.runtime.spawn(TimerTask(engine.clone()).run());
        Self {
            owner: Arc::new(Owner(engine)),
            limit,
            confirmation: None,
        }
    }

    /// Starts a second engine for the same cluster, with the settings that subscriptions need.
    pub(crate) fn for_subscriptions(&self) -> Self {
        let (engine, mut config) = (self.engine(), self.config().clone());
        (config.protocol, config.read_from_replicas) = (Version::Resp3, false);
        if !config.standalone {
            let map = self.slot_map();
            config.extra_seed_nodes.extend(map.primaries().cloned());
        }
        let (connector, runtime) = (engine.connector.clone(), engine.runtime.clone());
        let engine = Engine::new(
            config,
            engine.catalog.clone(),
            connector,
            engine.seed,
            engine.family.clone(),
            runtime,
        );
        Self::start(engine, self.limit)
    }

    /// Starts a second engine with the same settings and slot map, whose connections use `protocol`.
    #[cfg(feature = "redis")]
    pub(crate) fn with_protocol(&self, protocol: Version) -> Self {
        let (first, mut config) = (self.engine(), self.config().clone());
        config.protocol = protocol;
        let second = Engine::new(
            config,
            first.catalog.clone(),
            first.connector.clone(),
            first.seed,
            first.family.clone(),
            first.runtime.clone(),
        );
        second.lock().machine =
            (first.lock().machine).with_protocol(protocol, first.seed, first.now());
        Self::start(second, Limit::None)
    }

    /// Returns a handle with the time limit and the confirmation of this one, for the engine of `other`.
    #[cfg(feature = "redis")]
    pub(crate) fn on_engine_of(&self, other: &Self) -> Self {
        Self {
            owner: other.owner.clone(),
            limit: self.limit,
            confirmation: self.confirmation,
        }
    }

    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            limit: Limit::PerCall(timeout),
            ..self.clone()
        }
    }

    pub(crate) fn with_confirmation(&self, replicas: u32, timeout: Duration) -> Self {
        Self {
            confirmation: Some((replicas, timeout)),
            ..self.clone()
        }
    }

    /// Returns whether replicas must confirm a command with this effect.
    pub(crate) fn confirms(&self, effect: Effect) -> bool {
        self.confirmation.is_some() && effect != Effect::Read
    }

    /// Adds the wait for replicas that a command with this effect needs, if any.
    pub(crate) fn confirmed(&self, request: Request, effect: Effect) -> Request {
        match self.confirmation.filter(|_| effect != Effect::Read) {
            Some((replicas, timeout)) => request.confirmed(replicas, timeout),
            None => request,
        }
    }

    /// Returns a value for [`Request::in_sequence`] that no other caller has. It is far from the
    /// small numbers that a caller of [`Client::send`](crate::Client::send) might choose.
    pub(crate) fn new_sequence(&self) -> u64 {
        !self.engine().sequence.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn connection_events(&self) -> broadcast::Receiver<ConnectionEvent> {
        self.engine().family.events.subscribe()
    }

    /// Replaces the connections of the client and of all its subscribers.
    pub(crate) fn reconnect(&self) {
        for engine in self.engine().family.engines() {
            engine.with(|state, _| state.machine.reconnect());
        }
    }

    /// Returns a handle whose calls share one timeout, which starts now.
    pub(crate) fn with_deadline(&self) -> Self {
        let limit = self.deadline().map_or(Limit::None, Limit::Until);
        Self {
            limit,
            ..self.clone()
        }
    }

    fn deadline(&self) -> Option<time::Instant> {
        match self.limit {
            Limit::None => None,
            Limit::PerCall(timeout) => time::Instant::now().checked_add(timeout.min(TIMEOUT_MAX)),
            Limit::Until(deadline) => Some(deadline),
        }
    }

    /// Sleeps for a random time. Returns `false` if the time limit has been reached.
    pub(crate) async fn pause_up_to(&self, longest: Duration) -> bool {
        let (deadline, random) = (self.deadline(), self.engine().lock().random.next_u32());
        let pause = time::sleep(longest.mul_f64(f64::from(random) / f64::from(u32::MAX)));
        within(deadline, pause).await.is_some() && time_left(deadline) != Some(Duration::ZERO)
    }

    fn engine(&self) -> &Arc<Engine> {
        &self.owner.0
    }

    pub(crate) fn config(&self) -> &Config {
        &self.engine().config
    }

    pub(crate) fn catalog(&self) -> &Catalog {
        &self.engine().catalog
    }

    pub(crate) fn slot_map(&self) -> SlotMap {
        self.engine().lock().machine.slot_map().clone()
    }

    /// Waits for a refresh of the slot map that starts after this call.
    pub(crate) async fn refresh(&self) -> Result<(), crate::Error> {
        let (sender, receiver) = oneshot::channel();
        self.engine().with(|state, now| {
            match state.machine.is_refreshing() {
                true => state.later_refreshes.push(sender),
                false => state.refreshes.push(sender),
            }
            state.machine.refresh(now);
        });
        self.wait_for_refresh(receiver).await
    }

    /// Waits for the first slot map. Until then, all requests would go to the seed node.
    pub(crate) async fn load_slot_map(&self) -> Result<(), crate::Error> {
        let receiver = self.engine().with(|state, now| {
            let is_empty = state.machine.slot_map().primaries().next().is_none();
            let (sender, receiver) = is_empty.then(oneshot::channel)?;
            state.refreshes.push(sender);
            if !state.machine.is_refreshing() {
                state.machine.refresh(now);
            }
            Some(receiver)
        });
        match receiver {
            Some(receiver) => self.wait_for_refresh(receiver).await,
            None => Ok(()),
        }
    }

    async fn wait_for_refresh(
        &self,
        receiver: oneshot::Receiver<Result<(), Cause>>,
    ) -> Result<(), crate::Error> {
        match within(self.deadline(), receiver).await {
            Some(Ok(result)) => result.map_err(|cause| crate::Error::unreachable(&cause)),
            Some(Err(_)) => Err(crate::Error::unreachable(&self.stopped())),
            None => Err(crate::Error::from_failure(&Error::NotApplied(
                Cause::Canceled,
            ))),
        }
    }

    /// Sends one request.
    pub(crate) async fn call(&self, request: Request) -> Single {
        let (deadline, (sender, receiver)) = (self.deadline(), oneshot::channel());
        let request = match time_left(deadline) {
            None => request,
            Some(Duration::ZERO) => return (Err(Error::NotApplied(Cause::Canceled)), None),
            Some(left) => request.response_timeout(left),
        };
        let id = self.engine().submit(|state, now| {
            let machine = &mut state.machine;
            (!state.is_stopped).then(|| state.calls.submit(now, request, sender, machine))
        });
        let Some(id) = id else {
            return (Err(Error::NotApplied(self.stopped())), None);
        };
        let mut call = Call {
            handle: self,
            requests: id.as_slice(),
            receiver,
            reserved: |single: Single| single.1,
        };
        let result = call.wait(deadline).await;
        result.unwrap_or_else(|| (Err(Error::OutcomeUnknown(self.stopped())), None))
    }

    /// Sends requests concurrently, and returns one answer for each, in order.
    pub(crate) async fn call_all(
        &self,
        requests: impl IntoIterator<Item = Request>,
    ) -> Vec<Answer> {
        let (deadline, config) = (self.deadline(), self.config());
        let max_len = BATCH_MAX.0.min(config.max_requests);
        let max_bytes = BATCH_MAX.1.min(config.max_request_bytes);
        let (mut requests, mut answers) = (requests.into_iter().peekable(), Vec::new());
        while let Some(first) = requests.next() {
            let mut bytes = first.encoded_len();
            let mut batch = Vec::with_capacity(max_len.min(requests.size_hint().0 + 1));
            batch.push(first);
            while batch.len() < max_len
                && let Some(next) = requests.next_if(|it| bytes + it.encoded_len() <= max_bytes)
            {
                bytes += next.encoded_len();
                batch.push(next);
            }
            match self.call_batch(batch, deadline).await {
                first if answers.is_empty() => answers = first,
                more => answers.extend(more),
            }
        }
        answers
    }

    async fn call_batch(
        &self,
        batch: Vec<Request>,
        deadline: Option<time::Instant>,
    ) -> Vec<Answer> {
        let (len, (sender, receiver)) = (batch.len(), oneshot::channel());
        let batch = match time_left(deadline) {
            None => batch,
            Some(Duration::ZERO) => return vec![Err(Error::NotApplied(Cause::Canceled)); len],
            Some(left) => batch
                .into_iter()
                .map(|it| it.response_timeout(left))
                .collect(),
        };
        let ids = self.engine().submit(|state, now| {
            let machine = &mut state.machine;
            (!state.is_stopped).then(|| state.calls.submit_batch(now, batch, sender, machine))
        });
        let Some(ids) = ids else {
            return vec![Err(Error::NotApplied(self.stopped())); len];
        };
        let mut call = Call {
            handle: self,
            requests: &ids,
            receiver,
            reserved: |_| None,
        };
        let answers = call.wait(deadline).await;
        answers.unwrap_or_else(|| vec![Err(Error::OutcomeUnknown(self.stopped())); len])
    }

    /// Ends the reservation of a connection.
    pub(crate) fn release(&self, connection: ConnectionId) {
        self.engine()
            .with(|state, now| state.machine.release(now, connection));
    }

    pub(crate) fn subscriptions<T>(
        &self,
        change: impl FnOnce(&mut Subscriptions, &mut ClusterClient, Instant) -> T,
    ) -> T {
        self.engine()
            .with(|state, now| change(&mut state.subscriptions, &mut state.machine, now))
    }

    fn stopped(&self) -> Cause {
        let reason = "the runtime of the client has shut down";
        Cause::Disconnected(self.config().seed_node.clone(), reason.into())
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.lock().stop();
    }
}

/// Submitted requests. They are canceled if the caller stops waiting.
struct Call<'a, T> {
    handle: &'a Handle,
    /// The requests that may still be unfinished.
    requests: &'a [RequestId],
    receiver: oneshot::Receiver<T>,
    /// Returns the connection that a result has reserved.
    reserved: fn(T) -> Option<ConnectionId>,
}

impl<T> Call<'_, T> {
    /// Returns the result, which reports a cancellation after `deadline`. Returns `None` if the
    /// engine has stopped.
    async fn wait(&mut self, deadline: Option<time::Instant>) -> Option<T> {
        let Some(result) = within(deadline, &mut self.receiver).await else {
            return self.cancel();
        };
        self.requests = &[];
        result.ok()
    }

    /// Finishes the requests immediately, and returns their result.
    fn cancel(&mut self) -> Option<T> {
        let requests = std::mem::take(&mut self.requests);
        self.handle.engine().with(|state, now| {
            // In reverse, so that no canceled request makes room for the next one to be queued.
            for &id in requests.iter().rev() {
                state.machine.cancel(now, id);
            }
        });
        self.receiver.try_recv().ok()
    }
}

impl<T> Drop for Call<'_, T> {
    fn drop(&mut self) {
        if !self.requests.is_empty()
            && let Some(connection) = self.cancel().and_then(self.reserved)
        {
            self.handle.release(connection);
        }
    }
}

/// Returns the output of `future`, or `None` if `deadline` comes first.
async fn within<F: Future>(deadline: Option<time::Instant>, future: F) -> Option<F::Output> {
    match deadline {
        Some(deadline) => time::timeout_at(deadline, future).await.ok(),
        None => Some(future.await),
    }
}

fn time_left(deadline: Option<time::Instant>) -> Option<Duration> {
    deadline.map(|deadline| deadline.saturating_duration_since(time::Instant::now()))
}
