//! The Sentinels of a source, which may be the Sentinel ports of Shoal nodes.

mod login;
mod lookup;
mod tally;

use std::time::Duration;

use shoal_observer::shell_word;
use shoal_resp::Frame;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::remote::{Access, Address, Client, Failure, field, text_of};
pub(crate) use login::SentinelOptions;
pub(crate) use lookup::Lookup;
use tally::{Report, Tally};

/// The maximum number of Sentinel addresses that are queried.
const SENTINELS_MAX: usize = 32;
/// The time for which the other Sentinels are awaited after a majority has replied. The leader of a
/// failover may be the only one that reports it.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(1);

/// The Sentinels that monitor one primary.
#[derive(Clone)]
pub(crate) struct Sentinels {
    access: Access,
    /// Whether `access` has a password from the user, and not a stand-in for none.
    has_password: bool,
    /// The master name.
    pub(crate) name: String,
    addresses: Vec<Address>,
    tally: Tally,
    /// The number of Sentinels that replied to the last poll.
    replies: usize,
    /// The error of a Sentinel that did not reply to the last poll.
    last_failure: Option<String>,
}

impl Sentinels {
    async fn new(access: Access, has_password: bool, name: String, seed: &Address) -> Self {
        let mut sentinels = Self {
            access,
            has_password,
            name,
            addresses: vec![seed.clone()],
            tally: Tally::default(),
            replies: 0,
            last_failure: None,
        };
        sentinels.poll(Duration::ZERO).await;
        sentinels
    }

    /// Returns the newest primary that any Sentinel has reported, even during a failover.
    pub(crate) async fn newest_primary(&mut self) -> Option<Address> {
        self.poll(Duration::ZERO).await;
        self.tally.primary.clone()
    }

    /// Returns the primary. Fails unless a majority reports it and no failover is in progress.
    pub(crate) async fn confirmed_primary(&mut self) -> Result<Address, String> {
        let reports = self.poll(STRAGGLER_TIMEOUT).await;
        (self.tally.confirm(&reports)).map_err(|why| self.unconfirmed(&why))
    }

    /// Returns an error message if no majority replied to the last poll.
    pub(crate) fn missing_majority(&self) -> Option<String> {
        (self.replies < self.tally.majority())
            .then(|| self.unconfirmed("no majority of the Sentinels replies"))
    }

    fn unconfirmed(&self, why: &str) -> String {
        let failure = self.last_failure.as_ref().map(|it| format!(" ({it})"));
        let (name, failure) = (self.name.escape_debug(), failure.unwrap_or_default());
        format!("Cannot confirm the primary of '{name}': {why}{failure}")
    }

    /// Returns the commands that remove an import from the Sentinels that list it as a replica, if
    /// there are any, and from those that cannot be queried. An import has the port 0.
    pub(crate) async fn reset_advice(&self) -> Option<String> {
        let (mut commands, name) = (String::new(), shell_word(&self.name));
        let tls = if self.access.has_tls() { " --tls" } else { "" };
        let login = match self.access.user() {
            _ if !self.has_password => String::new(),
            "default" => " --pass PASSWORD".into(),
            user => format!(" --user {} --pass PASSWORD", shell_word(user)),
        };
        let mut is_listed = false;
        for address @ Address { host, port } in &self.addresses {
            let replicas = async {
                let mut client = Client::connect(&self.access, address).await?;
                client
                    .query_frame(&["SENTINEL", "REPLICAS", &self.name])
                    .await
            };
            let host = shell_word(host);
            let command =
                format!("\n  redis-cli{tls} -h {host} -p {port}{login} SENTINEL RESET {name}");
            let Ok(replicas) = replicas.await else {
                // A Sentinel keeps its replicas across a restart.
                commands += &command;
                continue;
            };
            let mut ports = replicas
                .as_items()
                .into_iter()
                .flatten()
                .filter_map(|it| field(it, "port"));
            if ports.any(|port| text_of(port) == "0") {
                commands += &command;
                is_listed = true;
            }
        }
        is_listed.then(|| {
            format!(
                "Sentinels list an import as a replica with port 0. If they stay in use, run these \
                 commands 30 seconds apart:{commands}"
            )
        })
    }

    /// Queries all Sentinels at once. Returns `patience` after a majority has replied.
    async fn poll(&mut self, patience: Duration) -> Vec<Report> {
        let mut queries = JoinSet::new();
        for address in self.addresses.clone() {
            let (access, name) = (self.access.clone(), self.name.clone());
            queries.spawn(async move { (read_report(&access, &address, &name).await, address) });
        }
        let (mut reports, mut addresses) = (Vec::<Report>::new(), Vec::new());
        let mut deadline = None;
        self.last_failure = None;
        while let Some(Ok((result, address))) = match deadline {
            Some(deadline) => timeout_at(deadline, queries.join_next())
                .await
                .unwrap_or(None),
            None => queries.join_next().await,
        } {
            match result {
                Ok(report) if reports.iter().any(|it| it.id == report.id) => {}
                Ok(report) => {
                    addresses.push(address);
                    reports.push(report);
                }
                Err(failure) => self.last_failure = Some(format!("{address}: {failure}")),
            }
            if reports.len() >= self.tally.majority() {
                deadline.get_or_insert(Instant::now() + patience);
            }
        }
        // Keep the earlier addresses too, because a Sentinel that was reset lists no others.
        let peers = reports.iter().flat_map(|report| &report.peers);
        for address in peers.chain(&self.addresses) {
            if addresses.len() < SENTINELS_MAX && !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        (self.addresses, self.replies) = (addresses, reports.len());
        self.tally.update(&reports);
        reports
    }
}

/// Returns the names of the monitored primaries, or `None` if the server is not a Sentinel.
pub(crate) async fn master_names(client: &mut Client) -> Result<Option<Vec<String>>, Failure> {
    Ok(match client.query_frame(&["ROLE"]).await?.as_items() {
        Some([role, names]) if text_of(role) == "sentinel" => names
            .as_items()
            .map(|names| names.iter().map(text_of).collect()),
        _ => None,
    })
}

/// Returns the address that a Sentinel gives to its clients.
pub(crate) async fn primary_of(
    client: &mut Client,
    name: &str,
) -> Result<Option<Address>, Failure> {
    let reply = client
        .query_frame(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])
        .await?;
    Ok(match reply.as_items() {
        Some([host, port]) => parse_address(host, port),
        _ => None,
    })
}

fn choose_name(
    seed: &Address,
    requested: Option<&String>,
    names: &[String],
) -> Result<String, String> {
    match (requested, names) {
        (_, []) => Err(format!("The Sentinel {seed} monitors no primary")),
        (None, [name]) => Ok(name.clone()),
        (Some(name), _) if names.contains(name) => Ok(name.clone()),
        _ => Err(format!(
            "Choose one of the primaries of the Sentinel {seed} with --master-name: {}",
            names.join(", ").escape_debug()
        )),
    }
}

async fn read_report(access: &Access, address: &Address, name: &str) -> Result<Report, Failure> {
    let mut client = Client::connect(access, address).await?;
    let id = match client.query(&["SENTINEL", "MYID"]).await {
        // Sentinels before Redis 6.2 lack the command.
        Err(Failure::Refused(_)) => address.to_string(),
        id => id?,
    };
    // Read the epoch first, so that a new epoch is never combined with the old primary.
    let master = client.query_frame(&["SENTINEL", "MASTER", name]).await?;
    let primary = primary_of(&mut client, name).await?;
    let peers = client.query_frame(&["SENTINEL", "SENTINELS", name]).await?;
    let unexpected = || Failure::Refused("unexpected reply to SENTINEL".into());
    let peers = peers.as_items().ok_or_else(unexpected)?.iter();
    let flags = text_of(field(&master, "flags").ok_or_else(unexpected)?);
    let has_flag = |flag| flags.split(',').any(|it| it == flag);
    // The Sentinel port of some Shoal releases reports no epoch.
    let epoch = field(&master, "config-epoch").and_then(|it| text_of(it).parse().ok());
    Ok(Report {
        id,
        primary,
        epoch: epoch.unwrap_or(0),
        is_down: has_flag("s_down") || has_flag("o_down"),
        is_failing_over: has_flag("failover_in_progress"),
        peers: peers
            .filter_map(|it| parse_address(field(it, "ip")?, field(it, "port")?))
            .collect(),
    })
}

fn parse_address(host: &Frame, port: &Frame) -> Option<Address> {
    let (host, port) = (text_of(host), text_of(port).parse().ok()?);
    let is_valid = port != 0 && !host.is_empty() && !host.contains(char::is_control);
    is_valid.then_some(Address { host, port })
}
