//! `shoal drain`: marks members for the autopilot to retire, and waits until they have left.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use shoal_lifecycle::{Cluster, Node, NodeId, NodeRef};
use shoal_resp::Frame;
use tokio::time::{Instant, sleep};

use crate::console::{Console, ConsoleOptions, PlanStep};
use crate::remote::{
    Access, Address, Client, Endpoint, Login, bypass_proxy, field, parse_member, survey, text_of,
};
use crate::terminal::{interruptible, options};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Have the autopilot move the data and the votes of members to other nodes, and wait until those
/// members have left the cluster.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal drain", bin_name = "shoal drain", version)]
pub(crate) struct Options {
    /// Any running member.
    node: Endpoint,
    /// The address or ID of a member to drain, its announced hostname, or that name's first label.
    #[arg(value_name = "MEMBER", required = true)]
    members: Vec<String>,
    /// Cancel the drain if the autopilot does no work for this long.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    timeout: u32,
    /// Fail if a name is not that of a member, instead of counting it as drained.
    #[arg(long)]
    require_member: bool,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

pub(crate) fn main() -> ExitCode {
    let options: Options = options();
    (options.console).run(async |console| run(&options, console).await)
}

async fn run(options: &Options, console: &Console) -> Result<String, String> {
    let access = options.login.prepare(&options.node)?;
    let address = &bypass_proxy(&access, &options.node.address).await?;
    let cluster = survey(&access, address).await?;
    let is_alone = cluster.nodes().len() == 1;
    let mut leaving = BTreeSet::new();
    for name in &options.members {
        let ids = resolve(&access, &cluster, name).await?;
        let absent = format!("{name} is not a member of this cluster");
        match (is_alone, ids.is_empty()) {
            (false, false) => leaving.extend(ids),
            (true, true) => return Err(in_no_cluster(address)),
            _ if options.require_member => return Err(absent),
            _ => console.warn(&absent),
        }
    }
    if leaving.is_empty() {
        return Ok("Nothing to do: no member has any of these names".into());
    }
    let (nodes, staying): (Vec<&Node>, Vec<&Node>) =
        (cluster.nodes().iter()).partition(|it| leaving.contains(&it.id));
    let contacts = staying.into_iter().filter(|it| it.is_up());
    let mut drain = Drain {
        access,
        contacts: contacts.map(|it| Address::from(&it.address)).collect(),
        leaving,
        unmarked: Vec::new(),
    };
    if drain.contacts.is_empty() {
        return Err("No running member would stay. Drain fewer nodes".into());
    }
    let status = drain.ask(&["STATUS"]).await?;
    check_on(&status)?;
    let steps = Vec::from_iter(nodes.iter().map(|it| {
        let text = format!(
            "Drain {} (ID {:.8}) {}",
            it.address,
            it.id.as_str(),
            it.hostname()
        );
        PlanStep::new("drain", text.trim_end()).with("node", &it.address)
    }));
    if let Some(ending) = console.confirm(&steps, &[])? {
        return Ok(ending);
    }
    steps.iter().for_each(|it| console.begin(it));

    let marked = field(&status, "draining").and_then(Frame::as_items);
    let marked = Vec::from_iter(marked.unwrap_or_default().iter().map(text_of));
    let own = (drain.leaving.iter().copied()).filter(|id| !marked.contains(&id.to_string()));
    let own = Vec::from_iter(own);
    drain.unmarked.clone_from(&own);
    let timeout = Duration::from_secs(options.timeout.into());
    let stopped = "Stopped. The autopilot keeps draining. To wait, run the same command again";
    let waiting = async { Ok(drain.wait(timeout, console).await) };
    let Err(mut reason) = interruptible(stopped, waiting).await? else {
        return Ok("The drained nodes have left the cluster, and can be stopped".into());
    };
    for id in drain.leaving.clone() {
        let is_canceled = own.contains(&id) && drain.ask(&["UNDRAIN", id.as_str()]).await.is_ok();
        reason += &match is_canceled {
            true => format!("\nThe drain of {id} is canceled"),
            false => format!("\nA mark remains. To remove it, send CLUSTER AUTOPILOT UNDRAIN {id}"),
        };
    }
    Err(reason)
}

struct Drain {
    access: Access,
    /// The running members that stay. The first is asked until it fails.
    contacts: Vec<Address>,
    /// The named nodes that are still members.
    leaving: BTreeSet<NodeId>,
    /// Those that have yet to be marked. The drain list may have room only after others have left.
    unmarked: Vec<NodeId>,
}

impl Drain {
    async fn wait(&mut self, timeout: Duration, console: &Console) -> Result<(), String> {
        let (mut worked_at, mut last_roles) = (Instant::now(), Vec::new());
        loop {
            let marking = self.mark().await;
            let reason = match self.poll().await {
                Ok(_) if self.leaving.is_empty() => return Ok(()),
                Ok((cluster, status)) => {
                    check_on(&status)?;
                    // A goal can begin and end between two polls, and a full resync is no goal.
                    let roles = Vec::from_iter(cluster.nodes().iter().map(|it| {
                        let loaded = (it.primary.is_some() && !it.is_synced()).then(|| it.keys());
                        (it.id, it.primary, it.slots.len(), it.is_voter(), loaded)
                    }));
                    if text(&status, "state") == "working" || roles != last_roles {
                        (worked_at, last_roles) = (Instant::now(), roles);
                    }
                    let refusal = marking.err().map(|it| format!(" ({it})"));
                    text(&status, "detail") + &refusal.unwrap_or_default()
                }
                Err(reason) => reason,
            };
            if worked_at.elapsed() >= timeout {
                let seconds = timeout.as_secs();
                return Err(format!(
                    "The autopilot has done no work for {seconds} s: {reason}"
                ));
            }
            console.progress(reason);
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn mark(&mut self) -> Result<(), String> {
        self.unmarked.retain(|id| self.leaving.contains(id));
        while let Some(id) = self.unmarked.last().copied() {
            self.ask(&["DRAIN", id.as_str()]).await?;
            self.unmarked.pop();
        }
        Ok(())
    }

    /// Notes the nodes that have left. Returns the cluster and the status of the autopilot.
    async fn poll(&mut self) -> Result<(Cluster, Frame), String> {
        let status = self.ask(&["STATUS"]).await?;
        let cluster = match survey(&self.access, &self.contacts[0]).await {
            Ok(cluster) if cluster.nodes().len() == 1 => Err(in_no_cluster(&self.contacts[0])),
            result => result,
        };
        let cluster = cluster.inspect_err(|_| self.contacts.rotate_left(1))?;
        self.leaving.retain(|id| cluster.node(*id).is_some());
        Ok((cluster, status))
    }

    /// Sends a subcommand of `CLUSTER AUTOPILOT` to one contact after another, until it succeeds.
    async fn ask(&mut self, args: &[&str]) -> Result<Frame, String> {
        let args = [&["CLUSTER", "AUTOPILOT"], args].concat();
        let mut reason = String::new();
        for _ in 0..self.contacts.len() {
            match query(&self.access, &self.contacts[0], &args).await {
                Ok(reply) => return Ok(reply),
                Err(text) => reason = text,
            }
            self.contacts.rotate_left(1);
        }
        Err(reason)
    }
}

/// Returns the members that `name` stands for. A failed member and its replacement share a hostname.
async fn resolve(access: &Access, cluster: &Cluster, name: &str) -> Result<Vec<NodeId>, String> {
    let parsed = parse_member(name).map_err(|why| format!("{}: {why}", name.escape_debug()))?;
    let (nodes, address) = (cluster.nodes(), parsed.address());
    let id = parsed.select(nodes.iter().map(|it| it.id));
    let id = id.map_err(|error| error.to_string())?;
    let found = Vec::from_iter(nodes.iter().filter(|it| {
        let (host, port) = (it.hostname(), it.announced().port);
        let label = host.split('.').next().unwrap_or_default();
        let with_port = format!("{host}:{port}");
        Some(it.id) == id
            || [Some(&it.address), Some(it.announced())].contains(&address.as_ref())
            || [host, label, &with_port]
                .iter()
                .any(|it| it.eq_ignore_ascii_case(name))
    }));
    if let Some(first) = found.first() {
        let ports = found
            .iter()
            .map(|it| it.announced().port)
            .filter(|it| *it != 0);
        if BTreeSet::from_iter(ports).len() > 1
            || found.iter().filter(|it| it.is_up()).count() > 1
            || found.iter().any(|it| it.hostname() != first.hostname())
        {
            return Err(format!("{name} stands for several members. Use a node ID"));
        }
        return Ok(found.iter().map(|it| it.id).collect());
    }
    // A former ID or pod name is also a valid host name, which must not receive the password.
    let is_prefix = name.bytes().all(|it| it.is_ascii_hexdigit());
    let may_be_host = matches!(parsed, NodeRef::Address(_))
        || !is_prefix && nodes.iter().any(|it| it.hostname().is_empty());
    let Some(address) = address.filter(|_| may_be_host) else {
        return Ok(Vec::new());
    };
    let is_nameless = |it: &Node| !it.is_up() && it.hostname().is_empty();
    match query(access, &Address::from(&address), &["CLUSTER", "MYID"]).await {
        Ok(reply) => {
            let ids = nodes.iter().map(|it| it.id);
            Ok(ids.filter(|id| id.as_str() == text_of(&reply)).collect())
        }
        Err(_) if address.host.parse::<IpAddr>().is_err() && nodes.iter().any(is_nameless) => Err(
            format!("{name} does not reply, and may be a member that is down. Use a node ID"),
        ),
        Err(_) => Ok(Vec::new()),
    }
}

async fn query(access: &Access, address: &Address, args: &[&str]) -> Result<Frame, String> {
    let failed = |failure| format!("{address}: {failure}");
    let mut client = Client::connect(access, address).await.map_err(failed)?;
    client.query_frame(args).await.map_err(failed)
}

fn check_on(status: &Frame) -> Result<(), String> {
    match text(status, "state").as_str() {
        "off" => Err(format!("The autopilot is off. {}", text(status, "detail"))),
        _ => Ok(()),
    }
}

/// Returns a field of the status, without the characters that could control a terminal.
fn text(status: &Frame, name: &str) -> String {
    let text = field(status, name).map(text_of).unwrap_or_default();
    text.replace(char::is_control, " ")
}

fn in_no_cluster(address: &Address) -> String {
    format!("{address} is in no cluster, and may have been drained. Connect to a member that stays")
}
