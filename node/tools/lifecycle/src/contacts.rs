//! The members through which an operation talks to a cluster that the autopilot is changing.

use core::time::Duration;

use shoal_config::info_fields::CLUSTER_MEMBERSHIP;
use shoal_observer::reply::field;
use shoal_resp::Frame;
use shoal_slots::{Address, Instant, NodeId};

use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};
use crate::io::{Counters, Effect, Io, Request, printable};
use crate::survey::Surveyor;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The running members that stay in the cluster. The first is asked until it fails.
pub(crate) struct Contacts<'a> {
    pub(crate) io: &'a Io,
    addresses: Vec<Address>,
}

impl<'a> Contacts<'a> {
    pub(crate) fn new(
        io: &'a Io,
        cluster: &Cluster,
        stays: impl Fn(&Node) -> bool,
    ) -> Result<Self, Error> {
        let mut staying = Vec::from_iter(cluster.up().filter(|it| stays(it)));
        staying.sort_by_key(|it| it.id != cluster.root);
        if staying.is_empty() {
            refuse!("No running member would stay. Drain fewer nodes");
        }
        let addresses = staying.iter().map(|it| it.address.clone()).collect();
        Ok(Self { io, addresses })
    }

    pub(crate) fn current(&self) -> &Address {
        &self.addresses[0]
    }

    pub(crate) async fn survey(&mut self) -> Result<Cluster, Error> {
        let mut surveyor = Surveyor::new(self.io.clone(), self.current().clone(), Vec::new());
        let result = match surveyor.survey().await {
            Ok(cluster) if matches!(cluster.nodes(), [node] if !is_member(node)) => {
                Err(in_no_cluster(self.current()))
            }
            result => result,
        };
        result.inspect_err(|_| self.addresses.rotate_left(1))
    }

    /// Sends one command. After a failure, the next one goes to another member.
    pub(crate) async fn send(
        &mut self,
        name: &'static str,
        args: &[impl AsRef<[u8]>],
    ) -> Result<Frame, Error> {
        let request = Request::to(self.current()).with_args(name, args);
        let result = self.io.query(request).await.map(|mut it| it.remove(0));
        result.inspect_err(|_| self.addresses.rotate_left(1))
    }

    /// Sends a subcommand of `CLUSTER AUTOPILOT` to one member after another, until it succeeds.
    pub(crate) async fn ask_autopilot(&mut self, args: &[&str]) -> Result<Frame, Error> {
        let mut result = self.send("CLUSTER AUTOPILOT", args).await;
        for _ in 1..self.addresses.len() {
            if result.is_err() {
                result = self.send("CLUSTER AUTOPILOT", args).await;
            }
        }
        result
    }

    pub(crate) async fn autopilot(&mut self) -> Result<AutopilotStatus, Error> {
        self.ask_autopilot(&["STATUS"]).await.map(AutopilotStatus)
    }
}

/// Returns whether `node` is in a managed cluster. After a reset of the voters, it may be the only
/// member.
fn is_member(node: &Node) -> bool {
    node.cluster_info(CLUSTER_MEMBERSHIP) == Some("member")
}

pub(crate) fn in_no_cluster(address: &Address) -> Error {
    Error::Failed(format!(
        "{address} is in no cluster, and may have been drained. Connect to a member that stays"
    ))
}

/// The reply to `CLUSTER AUTOPILOT STATUS`.
pub(crate) struct AutopilotStatus(Frame);

impl AutopilotStatus {
    fn text(&self, name: &str) -> String {
        printable(
            field(&self.0, name)
                .and_then(Frame::as_bytes)
                .unwrap_or_default(),
        )
    }

    pub(crate) fn is_working(&self) -> bool {
        self.text("state") == "working"
    }

    pub(crate) fn is_draining(&self, id: NodeId) -> bool {
        let marked = field(&self.0, "draining").and_then(Frame::as_items);
        let mut marked = marked.unwrap_or_default().iter();
        marked.any(|it| it.as_bytes() == Some(id.as_str().as_bytes()))
    }

    pub(crate) fn check_on(&self) -> Result<(), Error> {
        if self.text("state") == "off" {
            refuse!("The autopilot is off. {}", self.text("detail"));
        }
        Ok(())
    }
}

/// A node's ID, primary, number of slots and vote, and its keys while it loads them.
type Role = (NodeId, Option<NodeId>, usize, bool, Option<u64>);

/// Follows the autopilot's work, and fails once there has been none for a timeout.
pub(crate) struct AutopilotWatch {
    timeout: Duration,
    worked_at: Instant,
    roles: Vec<Role>,
    /// The last progress report.
    reported: String,
}

impl AutopilotWatch {
    pub(crate) fn new(io: &Io, timeout: Duration) -> Self {
        Self {
            timeout,
            worked_at: io.now(),
            roles: Vec::new(),
            reported: String::new(),
        }
    }

    /// Returns `true` if `is_done` accepts the cluster's state. Otherwise reports the autopilot's
    /// activity with `remark` if that has changed, and sleeps until the next check is due.
    pub(crate) async fn poll(
        &mut self,
        contacts: &mut Contacts<'_>,
        remark: &str,
        is_done: impl FnOnce(&Cluster, &AutopilotStatus) -> bool,
    ) -> Result<bool, Error> {
        let io = contacts.io;
        let polled = match contacts.autopilot().await {
            Ok(status) => contacts.survey().await.map(|it| (it, status)),
            Err(error) => Err(error),
        };
        let reason = match polled {
            Ok((cluster, status)) => {
                if is_done(&cluster, &status) {
                    return Ok(true);
                }
                status.check_on()?;
                // A goal can begin and end between two polls, and a full resync is no goal.
                let roles = Vec::from_iter(cluster.nodes().iter().map(|it| {
                    let loaded = (it.primary.is_some() && !it.is_synced()).then(|| it.keys());
                    (it.id, it.primary, it.slots.len(), it.is_voter(), loaded)
                }));
                if status.is_working() || roles != self.roles {
                    (self.worked_at, self.roles) = (io.now(), roles);
                }
                status.text("detail") + remark
            }
            Err(error) => error.to_string(),
        };
        if io.now().since(self.worked_at) >= self.timeout {
            let seconds = self.timeout.as_secs();
            refuse!("The autopilot has done no work for {seconds} s: {reason}");
        }
        if reason != self.reported {
            self.reported.clone_from(&reason);
            io.perform(Effect::Progress(reason, Counters::new())).await;
        }
        io.sleep(POLL_INTERVAL).await;
        Ok(false)
    }
}
