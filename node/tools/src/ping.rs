//! `shoal ping`: a readiness check for scripts and probes, reported through the exit code.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use serde_json::json;
use shoal_observer::{Frame, Info, readiness};
use tokio::time::{Instant, timeout};

use crate::console::ConsoleOptions;
use crate::remote::{Access, Address, Client, Endpoints, Failure, Login, may_retry};
use crate::terminal::{options, print, print_error, run};

const POLL: Duration = Duration::from_millis(100);
/// The longest wait for a second node, which is below the default timeout of a Kubernetes probe.
const WITNESS_TIMEOUT: Duration = Duration::from_millis(700);

/// Check that nodes are ready. The exit code is 0 if all are.
///
/// A node is ready when it serves clients and, if it is a replica, is synchronized with its
/// primary. A new cluster node that knows of no assigned slot also passes, so that scripts can wait
/// for it before `shoal create`. With the autopilot, a member must also have been given a role.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal ping", bin_name = "shoal ping", version)]
pub(crate) struct Options {
    /// The nodes [default: 127.0.0.1:6379].
    #[arg(
        value_name = "HOST:PORT",
        default_value = ":6379",
        hide_default_value = true
    )]
    nodes: Vec<Endpoints>,
    /// Accept any reply, even from a node that is loading or requires a password.
    #[arg(long, conflicts_with = "cluster")]
    alive: bool,
    /// Require cluster_state:ok from every node, including new ones, and that the cluster has not
    /// forgotten it.
    #[arg(long)]
    cluster: bool,
    /// Keep retrying for up to this many seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
    /// Print one JSON object per line instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    login: Login,
}

/// The condition that a node must meet.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Depth {
    Alive,
    Ready,
    /// Ready, and a member of a working cluster.
    Member,
}

impl Options {
    const fn depth(&self) -> Depth {
        match (self.alive, self.cluster) {
            (true, _) => Depth::Alive,
            (false, false) => Depth::Ready,
            (false, true) => Depth::Member,
        }
    }
}

/// Runs `shoal ping` with the arguments of the process.
pub fn main() -> ExitCode {
    let options: Options = options();
    match options.json {
        true => ConsoleOptions::without_plan(true).run(async |_| {
            ping(&options).await?;
            Ok("All nodes have passed the check".into())
        }),
        false => run(ping(&options)),
    }
}

async fn ping(options: &Options) -> Result<(), String> {
    let deadline = Instant::now() + Duration::from_secs(options.wait.into());
    let mut errors = Vec::new();
    for endpoint in options.nodes.iter().flat_map(Endpoints::iter) {
        let (access, node) = (options.login.prepare(endpoint)?, &endpoint.address);
        let mut result = query(options, &access, node).await;
        while result.is_err() && may_retry(deadline, POLL).await {
            result = query(options, &access, node).await;
        }
        if options.json {
            let (Ok(text) | Err(text)) = &result;
            let (node, ok) = (node.to_string(), result.is_ok());
            print(&json!({"event": "node", "node": node, "ok": ok, "text": text}).to_string());
        }
        match result {
            Ok(_) if options.json => {}
            Ok(answer) => print(&format!("{node} {answer}")),
            Err(why) => errors.push(format!("{node} {why}")),
        }
    }
    if errors.is_empty() {
        Ok(())
    } else {
        Err(errors.join("\n"))
    }
}

/// Checks one node. Returns the text to print for it, as an error if it is not ready.
async fn query(options: &Options, access: &Access, node: &Address) -> Result<String, String> {
    match check(options.depth(), access, node).await {
        Ok(result) => result,
        Err(Failure::Refused(text)) if options.alive => Ok(text),
        Err(failure) if failure.is("NOAUTH") => {
            let advice = access.missing_password_advice();
            Err(format!("requires authentication: {advice}"))
        }
        Err(failure) => Err(failure.to_string()),
    }
}

/// Checks one node as `shoal ping --cluster` does. Returns the reason why it is not ready.
pub(crate) async fn check_member(access: &Access, node: &Address) -> Result<(), String> {
    let result = check(Depth::Member, access, node).await;
    result.map_err(|failure| failure.to_string())?.map(drop)
}

async fn check(
    depth: Depth,
    access: &Access,
    node: &Address,
) -> Result<Result<String, String>, Failure> {
    let mut client = Client::connect(access, node).await?;
    let mut answer = client.query(&["PING"]).await?;
    if depth == Depth::Alive {
        return Ok(Ok(answer));
    }
    let mut cluster = Ok(());
    if depth == Depth::Member {
        let state = client.info(&["CLUSTER", "INFO"]).await?;
        cluster = check_cluster(&mut client, &state).await?;
        cluster = check_membership(access, &mut client).await.and(cluster);
        answer = "cluster_state:ok".into();
    } else if let Some(info) = query_if_allowed(&mut client, node, &["INFO", "cluster"]).await? {
        if readiness::is_cluster_node(&info)
            && let Some(state) = query_if_allowed(&mut client, node, &["CLUSTER", "INFO"]).await?
            && !readiness::awaits_creation(&state)
        {
            cluster = check_cluster(&mut client, &state).await?;
        }
    } else {
        return Ok(Ok(answer));
    }
    let info = query_if_allowed(&mut client, node, &["INFO"]).await?;
    let replication = info.map_or(Ok(()), |info| readiness::check_node(&info));
    Ok(cluster.and(replication).map(|()| answer))
}

/// Checks `state`, the node's reply to `CLUSTER INFO`, and the node's role if it needs one.
async fn check_cluster(client: &mut Client, state: &Info) -> Result<Result<(), String>, Failure> {
    let result = readiness::check_cluster(state);
    if result.is_err() || !readiness::needs_role(state) {
        return Ok(result);
    }
    let nodes = client.query(&["CLUSTER", "NODES"]).await?;
    // Only an arbiter needs this reply, so the other nodes pass for a user who may not request it.
    let voters = client.query_frame(&["CLUSTER", "VOTERS"]).await;
    Ok(readiness::check_role(
        &nodes,
        &voters.unwrap_or(Frame::Null),
    ))
}

/// Asks a primary whether it lists the node of `client`. Passes if that cannot be determined,
/// because a probe may be able to reach only its own node.
async fn check_membership(access: &Access, client: &mut Client) -> Result<(), String> {
    const NODES: &[&str] = &["CLUSTER", "NODES"];
    let nodes = client.query(NODES).await.unwrap_or_default();
    let Some(witness) = readiness::witness(&nodes) else {
        return Ok(());
    };
    let ask = async {
        let mut witness = Client::connect(access, &(&witness).into()).await?;
        witness.query(NODES).await
    };
    match timeout(WITNESS_TIMEOUT, ask).await {
        Ok(Ok(listed)) => readiness::check_membership(&nodes, &listed),
        _ => Ok(()),
    }
}

/// Sends a command and parses its reply as `INFO` fields.
///
/// If an ACL or `rename-command` forbids the command, prints a warning and returns `None` instead
/// of failing. This lets the readiness check pass for an ACL user that may only send `PING`.
async fn query_if_allowed(
    client: &mut Client,
    node: &Address,
    command: &[&str],
) -> Result<Option<Info>, Failure> {
    match client.info(command).await {
        Err(Failure::Refused(text))
            if text.starts_with("NOPERM ") || text.starts_with("ERR unknown command") =>
        {
            let _ = print_error(&format!(
                "{node} readiness is not fully checked, because {} is not allowed: {text}",
                command.join(" ")
            ));
            Ok(None)
        }
        reply => reply.map(Some),
    }
}
