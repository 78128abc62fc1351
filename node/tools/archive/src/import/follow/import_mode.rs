//! Keeps the target's primaries in import mode, and detects any interruption.
//!
//! In import mode, a key expires only when the source's stream deletes it. Otherwise, a key could
//! expire before a delayed `PERSIST` or `INCR` reaches it. A Shoal primary grants a lease, which
//! ends with this process. On other primaries, the option `import-mode` is set.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::{Address, Instant};

use super::Stop;
use super::mirror::{check, lost};
use crate::connection::Connection;
use crate::import::target::Target;
use crate::io::Io;
use crate::link::{Link, LinkError};

/// The duration of a lease. It exceeds the timeout of a request to a source that has stopped.
const LEASE_MILLIS: &str = "120000";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const IMPORT_SOURCE: &[&str] = &["CLIENT", "IMPORT-SOURCE", "ON"];
const OPTION_ON: &[&str] = &["CONFIG", "SET", "import-mode", "yes"];
const OPTION_OFF: &[&str] = &["CONFIG", "SET", "import-mode", "no"];

pub(super) struct ImportMode {
    io: Io,
    name: String,
    /// The primaries that have granted a lease.
    leased: BTreeSet<Address>,
    /// The primaries on which the option is set instead.
    configured: BTreeSet<Address>,
    renewed: Instant,
}

impl ImportMode {
    /// Turns import mode on for all primaries, and adds them to `enabled`. `name` identifies this
    /// import.
    pub(super) async fn start(
        io: &Io,
        target: &mut Target,
        name: &str,
        enabled: &mut EnabledNodes,
    ) -> Result<Self, Stop> {
        let mut mode = Self {
            io: io.clone(),
            name: name.into(),
            leased: BTreeSet::new(),
            configured: BTreeSet::new(),
            renewed: io.now(),
        };
        let acquire = lease("ACQUIRE", name, LEASE_MILLIS).map(str::as_bytes);
        for (primary, reply) in target.query_primaries(&acquire).await.map_err(lost)? {
            let has_option = enabled.0.entry(primary.clone()).or_default();
            match check(&reply, "CLIENT IMPORT-LEASE") {
                Ok(()) => mode.leased.insert(primary),
                // The server lacks the command, or the user lacks the permission.
                Err(_) => {
                    *has_option = true;
                    mode.configured.insert(primary)
                }
            };
        }
        send(target, &mode.configured, OPTION_ON).await?;
        send(target, mode.leased.union(&mode.configured), IMPORT_SOURCE).await?;
        Ok(mode)
    }

    /// Renews the leases. Fails if a primary has left import mode, and may have deleted keys.
    pub(super) async fn renew(&mut self, target: &mut Target) -> Result<(), Stop> {
        self.renewed = self.io.now();
        let ended = |(Stop::Fail(why) | Stop::Restart(why))| {
            Stop::Restart(format!("Import mode was interrupted ({why})"))
        };
        let renew = lease("RENEW", &self.name, LEASE_MILLIS);
        send(target, &self.leased, &renew).await.map_err(ended)?;
        // This command fails unless the option is on.
        send(target, &self.configured, IMPORT_SOURCE)
            .await
            .map_err(ended)
    }

    /// Calls [`Self::renew`] if a renewal is due, for use during long operations.
    pub(super) async fn keep_alive(&mut self, target: &mut Target) -> Result<(), Stop> {
        match self.io.now() - self.renewed >= RENEWAL_INTERVAL {
            true => self.renew(target).await,
            false => Ok(()),
        }
    }

    /// Turns import mode off, including an option that an earlier import has left on.
    pub(super) async fn end(
        &self,
        target: &mut Target,
        enabled: &mut EnabledNodes,
    ) -> Result<(), Stop> {
        let release = lease("RENEW", &self.name, "0");
        send(target, &self.leased, &release).await?;
        send(target, self.leased.union(&self.configured), OPTION_OFF).await?;
        (enabled.0)
            .retain(|node, _| !self.leased.contains(node) && !self.configured.contains(node));
        Ok(())
    }
}

/// The nodes on which import mode must still be turned off, each with whether the option was set.
#[derive(Default)]
pub(super) struct EnabledNodes(BTreeMap<Address, bool>);

impl EnabledNodes {
    /// Turns import mode off for the import `name`. Returns a warning for each node on which the
    /// option may still be on. A lease needs none, because it ends by itself.
    pub(super) async fn end(&self, io: &Io, name: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        for (node, has_option) in &self.0 {
            if let (Err(failure), true) = (end_on_node(io, node, name).await, has_option) {
                warnings.push(format!(
                    "Cannot turn import-mode off on {node}: {failure}. If that node still runs, \
                     send it CONFIG SET import-mode no"
                ));
            }
        }
        warnings
    }
}

async fn end_on_node(io: &Io, node: &Address, name: &str) -> Result<(), LinkError> {
    let mut link = Connection::open(io, node);
    // A lease that this command does not end, ends with its connection.
    match link.request(&lease("RENEW", name, "0")).await {
        Ok(_) | Err(LinkError::Refused(_)) => link.request(OPTION_OFF).await.map(drop),
        Err(failure) => Err(failure),
    }
}

const fn lease<'a>(action: &'a str, name: &'a str, millis: &'a str) -> [&'a str; 5] {
    ["CLIENT", "IMPORT-LEASE", action, name, millis]
}

/// Sends a command to `nodes`, and checks the replies.
async fn send(
    target: &mut Target,
    nodes: impl IntoIterator<Item = &Address>,
    args: &[&str],
) -> Result<(), Stop> {
    let bytes = Vec::from_iter(args.iter().map(|arg| arg.as_bytes()));
    for node in nodes {
        let reply = target
            .run(async |it| it.call(node, 0, &bytes).await)
            .await?;
        check(&reply, &args[..3].join(" "))?;
    }
    Ok(())
}
