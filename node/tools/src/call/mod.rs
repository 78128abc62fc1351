//! `shoal call`: runs a command on the nodes of a cluster, and groups equal replies.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use clap::Parser;
use futures_util::future::join_all;
use serde_json::{Value, json};
use shoal_lifecycle::{Node, State};
use shoal_resp::Frame;

use crate::console::{Console, ConsoleOptions, PlanStep};
use crate::remote::{Access, Client, Endpoint, Failure, Login, encode, field, survey};
use crate::terminal::{interruptible, options, plural};

/// Run a command on all nodes of a cluster, and report the differences between their replies.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal call", bin_name = "shoal call", version)]
pub(crate) struct Options {
    /// Any member of the cluster.
    node: Endpoint,
    /// The command and its arguments. Put '--' before them if one begins with a hyphen.
    #[arg(required = true, allow_negative_numbers = true)]
    command: Vec<OsString>,
    /// Run the command only on the primaries.
    #[arg(long, conflicts_with = "replicas")]
    primaries: bool,
    /// Run the command only on the replicas.
    #[arg(long)]
    replicas: bool,
    /// Afterwards, write each node's configuration file, and its ACL file if it has one.
    #[arg(long)]
    save: bool,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

pub(crate) fn main() -> ExitCode {
    let options: Options = options();
    (options.console).run(async |console| call(&options, console).await)
}

async fn call(options: &Options, console: &Console) -> Result<String, String> {
    let access = options.login.prepare(&options.node)?;
    let cluster = survey(&access, &options.node.address).await?;
    let is_chosen = |node: &&Node| match node.primary {
        None if options.primaries && node.is_arbiter() => false,
        // A dead primary stays listed as one after a replica has replaced it.
        None if options.primaries => node.is_up() || !node.slots.is_empty(),
        None => !options.replicas,
        Some(_) => !options.primaries,
    };
    let nodes = Vec::from_iter(cluster.nodes().iter().filter(is_chosen));
    let args = Vec::from_iter(options.command.iter().map(|arg| arg.as_bytes()));
    let name = command_name(&args);
    let count = plural(nodes.len() as u64, "node", "nodes");
    let mut steps = vec![PlanStep::new("call", format!("Run {name} on {count}"))];
    steps.extend((options.save).then(|| PlanStep::new("save", "Save their configuration")));
    let silent = nodes.iter().filter(|node| !node.is_up());
    let warnings = silent.map(|node| format!("{} does not reply", node.address));
    if let Some(ending) = console.confirm(&steps, &Vec::from_iter(warnings))? {
        return Ok(ending);
    }

    let request = encode(&args);
    let calls = nodes
        .iter()
        .map(|it| call_node(&access, it, &request, options.save));
    let mut groups: Vec<(Result<Value, String>, Vec<String>)> = Vec::new();
    let stopped = "Stopped. Some nodes may have executed the command";
    let results = interruptible(stopped, async { Ok(join_all(calls).await) }).await?;
    for (node, result) in nodes.iter().zip(results) {
        let result = result.map(|reply| to_json(&reply));
        let (result, address) = (
            result.map_err(|it| it.to_string()),
            node.address.to_string(),
        );
        match groups.iter_mut().find(|group| group.0 == result) {
            Some((_, addresses)) => addresses.push(address),
            None => groups.push((result, vec![address])),
        }
    }
    groups.sort_by_key(|(_, addresses)| std::cmp::Reverse(addresses.len()));
    let mut failed = 0;
    for (result, addresses) in &groups {
        let (key, value, text) = match result {
            Ok(reply) => ("reply", reply.clone(), to_text(reply)),
            Err(error) => ("error", json!(error), format!("(error) {}", escape(error))),
        };
        failed += if result.is_err() { addresses.len() } else { 0 };
        let text = format!("{}\n  {}", addresses.join(" "), text.replace('\n', "\n  "));
        console.emit(
            json!({"event": "reply", "nodes": addresses, key: value}),
            &text,
        );
    }
    match (failed, groups.len()) {
        (0, 0 | 1) => Ok(format!("The same reply from {count}")),
        (0, groups) => Ok(format!("{groups} different replies from {count}")),
        _ => Err(format!("The command failed on {failed} of {count}")),
    }
}

/// Returns the command and its subcommand. The arguments are omitted, because they can contain a
/// password.
fn command_name(args: &[&[u8]]) -> String {
    const WITH_SUBCOMMANDS: [&str; 8] = [
        "ACL", "CLIENT", "CLUSTER", "CONFIG", "FUNCTION", "MEMORY", "SCRIPT", "SLOWLOG",
    ];
    let upper = |arg: &&[u8]| arg.escape_ascii().to_string().to_uppercase();
    let len = 1 + usize::from(WITH_SUBCOMMANDS.contains(&upper(&args[0]).as_str()));
    Vec::from_iter(args.iter().take(len).map(upper)).join(" ")
}

async fn call_node(
    access: &Access,
    node: &Node,
    request: &[u8],
    save: bool,
) -> Result<Frame, Failure> {
    // Another node may have taken over the address of a member that did not reply.
    match &node.state {
        State::Up => {}
        State::Unreachable(error) => return Err(Failure::Unreachable(error.to_string())),
        State::Down => return Err(Failure::Unreachable("the node is down".into())),
        _ => return Err(Failure::Unreachable("the node has left the cluster".into())),
    }
    let mut client = Client::connect(access, &(&node.address).into()).await?;
    let reply = client.exchange(request, 1).await?.remove(0);
    Failure::check(&reply)?;
    if save {
        let saved = save_configuration(&mut client).await;
        saved.map_err(|it| Failure::Refused(format!("executed, but not saved: {it}")))?;
    }
    Ok(reply)
}

async fn save_configuration(client: &mut Client) -> Result<(), Failure> {
    let option = client.query_frame(&["CONFIG", "GET", "aclfile"]).await?;
    let acl_file = field(&option, "aclfile").and_then(Frame::as_bytes);
    if acl_file.is_some_and(|path| !path.is_empty()) {
        client.query(&["ACL", "SAVE"]).await?;
    }
    client.query(&["CONFIG", "REWRITE"]).await.map(drop)
}

/// Converts a RESP2 reply. Bytes that are not UTF-8 are escaped, so different replies stay different.
fn to_json(reply: &Frame) -> Value {
    if let Some(items) = reply.as_items() {
        return items.iter().map(to_json).collect();
    }
    let text = |bytes: &[u8]| match str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => json!(bytes.escape_ascii().to_string()),
    };
    let bytes = reply.as_bytes().or(reply.as_error());
    bytes.map_or_else(|| json!(reply.as_integer()), text)
}

fn to_text(reply: &Value) -> String {
    match reply {
        Value::Null => "(nil)".into(),
        Value::String(text) => escape(text.replace("\r\n", "\n").trim_end_matches('\n')),
        Value::Array(items) if items.is_empty() => "(empty array)".into(),
        Value::Array(items) => {
            let item = |(item, number): (&Value, u32)| {
                format!("{number}) {}", to_text(item).replace('\n', "\n   "))
            };
            Vec::from_iter(items.iter().zip(1..).map(item)).join("\n")
        }
        other => other.to_string(),
    }
}

/// Escapes the control characters other than newlines, which could otherwise control the terminal.
fn escape(text: &str) -> String {
    let escape = |it: char| match it.is_control() && it != '\n' {
        true => it.escape_default().to_string(),
        false => it.to_string(),
    };
    text.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_reply_is_indented_and_cannot_control_the_terminal() {
        let inner = Frame::array([Frame::Integer(7), Frame::Null, Frame::bulk(&b"\xff"[..])]);
        let reply = Frame::array([Frame::bulk("a\r\n\x1b[2J"), inner]);
        let expected = "1) a\n   \\u{1b}[2J\n2) 1) 7\n   2) (nil)\n   3) \\xff";
        assert_eq!(to_text(&to_json(&reply)), expected);
    }
}
