//! Plans, executes and cancels the operator's actions, with the plans of the command line.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::Serialize;
use shoal_lifecycle::{Action as Stage, Config, Goal, Name, Operation, Step};
use shoal_observer::{Health, Kind, Node};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::action::{Action, Task, find, parse};
use super::feed::Feed;
use crate::remote::{Access, Address, Client, OperationDriver, Watcher};

const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for the nodes to agree before a plan is made, during which the browser awaits
/// its response.
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which a plan can be confirmed.
const PLAN_LIFETIME: Duration = Duration::from_secs(300);
/// The longest wait for the previous operation to end. Most operations are short.
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest wait for the result in [`Runner::run`].
const RESULT_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest wait for a canceled migration to reach a point at which no slot is half moved.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(30);
const BUSY: &str = "Another operation is in progress. Try again when it has finished";

/// A plan that awaits the operator's confirmation.
#[derive(Debug, Serialize)]
pub(super) struct Proposal {
    id: u64,
    title: String,
    steps: Vec<String>,
    warnings: Vec<String>,
}

/// The state of the latest operation, as a message for the browsers.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(tag = "what", rename = "operation")]
pub(super) struct Status {
    id: u64,
    title: String,
    state: State,
    steps_planned: usize,
    steps_begun: usize,
    /// The description of the current step.
    step: String,
    /// The progress of the current step, or the result if the operation has ended.
    detail: String,
    /// The source node, if the current step is a slot migration.
    #[serde(skip)]
    migration_source: Option<Name>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    /// No operation has been started yet.
    #[default]
    Idle,
    Running,
    Canceling,
    Done,
    Failed,
    Canceled,
}

impl Status {
    const fn is_active(&self) -> bool {
        matches!(self.state, State::Running | State::Canceling)
    }
}

/// An operation that has made its plan, and has changed nothing so far.
struct Pending {
    id: u64,
    task: Task,
    steps: usize,
    driver: OperationDriver,
}

/// Executes the operator's actions, one at a time.
pub(super) struct Runner {
    access: Access,
    /// The addresses from the command line.
    seeds: Vec<Address>,
    feed: Feed,
    status: watch::Sender<Status>,
    next_id: AtomicU64,
    /// The latest plan. A newer plan replaces it.
    pending: Mutex<Option<Pending>>,
}

impl Runner {
    pub(super) fn new(
        access: Access,
        seeds: Vec<Address>,
        feed: Feed,
        status: watch::Sender<Status>,
    ) -> Arc<Self> {
        Arc::new(Self {
            access,
            seeds,
            feed,
            status,
            next_id: AtomicU64::new(1),
            pending: Mutex::default(),
        })
    }

    /// Makes the plan for `action`, without changing the cluster.
    ///
    /// # Errors
    /// Returns a message for the operator if the action is invalid or unnecessary, or if another
    /// operation is running.
    pub(super) async fn plan(self: &Arc<Self>, action: &Action) -> Result<Proposal, String> {
        self.await_end(BUSY_TIMEOUT).await.ok_or(BUSY)?;
        // The previous plan has the topology lock.
        *self.pending.lock().await = None;
        let nodes = self.nodes().await?;
        let task = action.resolve(&nodes)?;
        let member = parse(&action.entry_point(&nodes)?.address)?;
        let mut config = Config::default();
        config.migrate_auth = self.access.auth_args();
        // The page shows expected evictions as a warning, which the operator confirms with the plan.
        config.allow_eviction = true;
        config.lock = Some("shoal dashboard".into());
        let operation = Operation::new(member, task.goal.clone(), config);
        let mut driver = OperationDriver::new(self.access.clone(), operation);
        // A rebalance measures every slot, which can take longer in a large cluster.
        let is_slow = matches!(task.goal, Goal::Rebalance(_));
        let deadline = Instant::now() + if is_slow { PLAN_LIFETIME } else { PLAN_TIMEOUT };
        let (mut obstacle, mut warnings) = (String::new(), Vec::new());
        let plan = loop {
            let Ok(stage) = timeout_at(deadline, driver.next()).await else {
                return Err(format!(
                    "The cluster is not ready for this change. {obstacle}"
                ));
            };
            match stage {
                Stage::Confirm(plan) if plan.steps.is_empty() => return Err(task.unneeded),
                Stage::Confirm(plan) => break plan,
                Stage::Progress(text) => obstacle = text,
                Stage::Notice(text) => warnings.push(text),
                Stage::Finished(result) => {
                    return Err(result.map_or_else(|error| error.to_string(), |()| task.unneeded));
                }
                _ => {}
            }
        };
        let (id, title) = (
            self.next_id.fetch_add(1, Ordering::Relaxed),
            task.title.clone(),
        );
        *self.pending.lock().await = Some(Pending {
            id,
            task,
            steps: plan.steps.len(),
            driver,
        });
        let runner = Arc::clone(self);
        tokio::spawn(async move {
            sleep(PLAN_LIFETIME).await;
            runner.discard(id).await;
        });
        warnings.extend(plan.warnings);
        Ok(Proposal {
            id,
            title,
            steps: plan.steps.iter().map(ToString::to_string).collect(),
            warnings,
        })
    }

    /// Drops the plan `id`, and with it the topology lock. A plan that has started is unaffected.
    pub(super) async fn discard(&self, id: u64) {
        self.pending.lock().await.take_if(|it| it.id == id);
    }

    /// Starts to execute the plan `id` in the background.
    ///
    /// # Errors
    /// Fails if the plan has expired or was replaced, or if another operation is running.
    pub(super) async fn start(self: &Arc<Self>, id: u64) -> Result<String, String> {
        // The lock also keeps two operations from starting at once.
        let mut slot = self.pending.lock().await;
        if self.status.borrow().is_active() {
            return Err(BUSY.into());
        }
        let pending = slot.take_if(|it| it.id == id);
        let pending = pending.ok_or("This plan is out of date. Request a new plan")?;
        let title = pending.task.title.clone();
        self.status.send_replace(Status {
            id,
            title: title.clone(),
            state: State::Running,
            steps_planned: pending.steps,
            ..Status::default()
        });
        tokio::spawn(self.clone().execute(pending.task, pending.driver));
        Ok(format!("Started: {title}"))
    }

    /// Plans and starts `action` without confirmation. Returns the result if the operation is
    /// short, and otherwise leaves the operation running.
    pub(super) async fn run(self: &Arc<Self>, action: &Action) -> Result<String, String> {
        let started = self.start(self.plan(action).await?.id).await?;
        if matches!(action, Action::MoveSlots { .. }) {
            return Ok(started);
        }
        match self.await_end(RESULT_TIMEOUT).await {
            Some(status) if status.state == State::Done => Ok(status.detail),
            Some(status) => Err(status.detail),
            None => Ok(started),
        }
    }

    /// Requests that the operation `id` stops. Completed steps are not undone.
    pub(super) fn cancel(&self, id: u64) -> Result<String, String> {
        match self.cancel_if(|status| status.id == id) {
            true => Ok("Canceling the operation".into()),
            false => Err("The operation is no longer running".into()),
        }
    }

    /// Cancels the atomic slot migrations from the node `source`, and the operation that is
    /// waiting for one of them.
    pub(super) async fn cancel_migrations(&self, source: &str) -> Result<String, String> {
        let nodes = self.nodes().await?;
        let address = &find(&nodes, source)?.address;
        let text = format!("Canceled the slot migrations from {address}");
        let is_source = |name: &Name| name.id.as_str() == source;
        if !self.cancel_if(|status| status.migration_source.as_ref().is_some_and(is_source)) {
            self.send_cancel(&address.parse()?).await?;
            (self.feed.publish(Kind::Done, Vec::new(), text.clone())).await;
        }
        Ok(text)
    }

    fn cancel_if(&self, applies: impl FnOnce(&Status) -> bool) -> bool {
        self.status.send_if_modified(|status| {
            let is_canceled = status.is_active() && applies(status);
            if is_canceled {
                status.state = State::Canceling;
            }
            is_canceled
        })
    }

    async fn send_cancel(&self, source: &Address) -> Result<(), String> {
        let send = async {
            let mut client = Client::connect(&self.access, source).await?;
            client.query(&["CLUSTER", "CANCELSLOTMIGRATIONS"]).await
        };
        match send.await.map_err(|failure| failure.to_string()) {
            // Valkey replies with an error if the migration has already ended.
            Err(text) if !text.contains("No migrations ongoing") => {
                Err(format!("Cannot cancel the migration on {source}: {text}"))
            }
            _ => Ok(()),
        }
    }

    /// Waits until no operation is active. Returns `None` if `limit` passes first.
    async fn await_end(&self, limit: Duration) -> Option<Status> {
        let mut status = self.status.subscribe();
        let ended = timeout(limit, status.wait_for(|status| !status.is_active())).await;
        Some(ended.ok()?.ok()?.clone())
    }

    /// Queries all nodes and returns their current state. The feed's state may be stale, so it
    /// provides only the addresses.
    async fn nodes(&self) -> Result<Vec<Node>, String> {
        let known = self.feed.nodes().await;
        let healthy = known.iter().filter(|node| node.health == Health::Well);
        let addresses = healthy.filter_map(|node| node.address.parse().ok());
        // A seed comes last, because it may have been removed from the cluster.
        let addresses: Vec<Address> = addresses.chain(self.seeds.iter().cloned()).collect();
        let watcher = Watcher::discover(self.access.clone(), &addresses, DISCOVERY_TIMEOUT).await?;
        Ok(watcher.nodes().nodes)
    }

    /// Runs a confirmed operation to its end, and publishes the result.
    async fn execute(self: Arc<Self>, task: Task, driver: OperationDriver) {
        let title = &task.title;
        let (state, detail, event) = match self.drive(driver).await {
            Ok(State::Done) => (State::Done, task.done.clone(), task.done),
            Ok(state) => {
                let detail = "Completed steps remain in effect. Repeat the action to continue";
                (state, detail.into(), format!("Canceled: {title}"))
            }
            Err(reason) => (State::Failed, reason.clone(), format!("{title}: {reason}")),
        };
        let (kind, nodes) = match state {
            State::Done => (Kind::Done, task.nodes),
            State::Failed => (Kind::Refused, Vec::new()),
            _ => (Kind::Done, Vec::new()),
        };
        (self.status).send_modify(|status| (status.state, status.detail) = (state, detail));
        self.feed.publish(kind, nodes, event).await;
    }

    /// Executes the steps, and returns [`State::Done`] or [`State::Canceled`].
    async fn drive(&self, mut driver: OperationDriver) -> Result<State, String> {
        let mut status = self.status.subscribe();
        let mut canceled = pin!(async move {
            let _ = status.wait_for(|it| it.state == State::Canceling).await;
        });
        let mut is_atomic = false;
        loop {
            let mut next = pin!(driver.next());
            let stage = tokio::select! {
                biased;
                () = &mut canceled => return self.stop(next, is_atomic).await,
                stage = &mut next => stage,
            };
            match stage {
                Stage::Begin(step) => self.status.send_modify(|status| {
                    status.steps_begun += 1;
                    (status.step, status.detail) = (step.to_string(), String::new());
                    (status.migration_source, is_atomic) = match step {
                        Step::Migrate {
                            source, is_atomic, ..
                        } => (Some(source), is_atomic),
                        _ => (None, false),
                    };
                }),
                Stage::Progress(text) => self.status.send_modify(|status| status.detail = text),
                Stage::Finished(Ok(())) => return Ok(State::Done),
                Stage::Finished(Err(error)) => return Err(error.to_string()),
                _ => {}
            }
        }
    }

    /// Ends a canceled operation, whose driver is working toward the stage `next`.
    async fn stop(
        &self,
        next: impl Future<Output = Stage>,
        is_atomic: bool,
    ) -> Result<State, String> {
        let status = self.status.borrow().clone();
        let Some(source) = status.migration_source else {
            return Ok(State::Canceled);
        };
        // Wait for a progress report. A migration key by key sends one between two slots. An atomic
        // migration sends its first one when the source has accepted it, and can thus cancel it.
        if (!is_atomic || status.detail.is_empty())
            && let Ok(Stage::Finished(Ok(()))) = timeout(CANCEL_TIMEOUT, next).await
        {
            return Ok(State::Done);
        }
        if is_atomic {
            self.send_cancel(&(&source.address).into()).await?;
        }
        Ok(State::Canceled)
    }
}
