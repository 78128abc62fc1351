//! `shoal call`: runs a command on the nodes of a cluster, and groups equal replies.

mod command;
mod rerun;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use clap::Parser;
use futures_util::future::join_all;
use serde_json::{Value, json};
use shoal_resp::Frame;

use crate::console::{Console, ConsoleOptions, PlanStep};
use crate::remote::{
    Access, Address, Client, Deployment, Endpoints, Failure, Login, OTHER_PASSWORD, Role, Server,
    encode, environment, field, parse_member,
};
use crate::terminal::{interruptible, options, plural};
use command::Command;

/// Run a command on all nodes, and report the differences between their replies.
#[derive(Clone, Parser)]
#[command(name = "shoal call", bin_name = "shoal call", version)]
pub(crate) struct Options {
    /// Any member of a cluster, or a standalone server, whose replicas are included.
    node: Endpoints,
    /// The command and its arguments. Put '--' before them if one begins with a hyphen.
    #[arg(required = true, allow_negative_numbers = true)]
    command: Vec<OsString>,
    /// Run the command only on the primaries.
    #[arg(long, conflicts_with = "replicas")]
    primaries: bool,
    /// Run the command only on the replicas.
    #[arg(long)]
    replicas: bool,
    /// Run the command only on this node: an address, a node ID, or a unique prefix of one. Can be
    /// repeated.
    #[arg(long = "node", value_name = "NODE", conflicts_with_all = ["primaries", "replicas"])]
    selected: Vec<String>,
    /// Password for nodes that refuse the first one, during a change of passwords. Prefer the
    /// SHOAL_OTHER_PASS environment variable.
    #[arg(long, value_name = "PASSWORD")]
    other_pass: Option<String>,
    /// Afterwards, write each node's configuration file, and its ACL file if it has one.
    #[arg(long)]
    save: bool,
    /// Like --save, but only warn if a node cannot write its files, as in most containers.
    #[arg(long, conflicts_with = "save")]
    try_save: bool,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

impl Options {
    const fn saves(&self) -> bool {
        self.save || self.try_save
    }

    fn other_password(&self) -> Option<String> {
        (self.other_pass.clone()).or_else(|| environment(OTHER_PASSWORD))
    }
}

pub(crate) fn main() -> ExitCode {
    let options: Options = options();
    (options.console).run(async |console| call(&options, console).await)
}

async fn call(options: &Options, console: &Console) -> Result<String, String> {
    let args = Vec::from_iter(options.command.iter().map(|arg| arg.as_bytes()));
    // The message omits the name, which may be a whole command with a password.
    if args.first().is_some_and(|name| name.contains(&b' ')) {
        return Err("The command name contains a space. Pass each word as its own argument".into());
    }
    let access = options
        .login
        .prepare(options.node.first())?
        .with_other_password(options.other_password());
    let address = options.node.choose(&access).await;
    let is_only_node = options.selected == [address.to_string()];
    let nodes = match Deployment::find(&access, address).await {
        Ok(deployment) => choose(options, &access, deployment.servers(&access).await).await?,
        // Such a node cannot list the others, but accepts commands such as `SCRIPT KILL`.
        Err(why) if is_only_node && (why.contains(": BUSY ") || why.contains(": LOADING ")) => {
            vec![Server {
                address: address.clone(),
                id: None,
                announced: None,
                role: Role::Primary,
                problem: None,
            }]
        }
        Err(why) => return Err(why),
    };
    let command = Command::new(&args);
    let count = plural(nodes.len() as u64, "node", "nodes");
    let mut steps = vec![PlanStep::new("call", format!("Run {command} on {count}"))];
    steps.extend(
        options
            .saves()
            .then(|| PlanStep::new("save", "Save their configuration")),
    );
    let skipped = Vec::from_iter(nodes.iter().filter(|node| node.problem.is_some()));
    let warning = |node: &&Server| {
        let problem = escape(node.problem.as_deref().unwrap_or_default());
        format!(
            "{} does not reply, and is skipped ({problem})",
            node.address
        )
    };
    let warnings = Vec::from_iter(skipped.iter().map(warning));
    let is_read_only = command.is_read_only() && !options.saves();
    let ending = match is_read_only {
        true => console.announce(&steps, &warnings),
        false => console.confirm(&steps, &warnings)?,
    };
    if let Some(ending) = ending {
        return Ok(ending);
    }

    let request = encode(&args);
    let calls = nodes
        .iter()
        .map(|it| call_node(&access, it, &request, options, console));
    let mut groups: Vec<(Result<Value, String>, Vec<String>)> = Vec::new();
    let stopped = "Stopped. Some nodes may have executed the command";
    let results = interruptible(stopped, async { Ok(join_all(calls).await) }).await?;
    let mut unreached = Vec::new();
    for (node, result) in nodes.iter().zip(results) {
        let result = result.unwrap_or_else(|failure| {
            unreached.push(node);
            Err(failure)
        });
        let result = result.map(|reply| to_json(&reply));
        let (result, address) = (
            result.map_err(|it| command.redact(&it.to_string())),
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
    if !is_read_only && !unreached.is_empty() {
        rerun::report(options, &access, &command, &unreached, console);
    }
    match (failed, groups.len()) {
        (0, 0 | 1) => Ok(format!("The same reply from {count}")),
        (0, groups) => Ok(format!("{groups} different replies from {count}")),
        _ => Err(format!("The command failed on {failed} of {count}")),
    }
}

/// Returns those of `nodes` that the options select.
async fn choose(
    options: &Options,
    access: &Access,
    mut nodes: Vec<Server>,
) -> Result<Vec<Server>, String> {
    let mut selected = Vec::new();
    for word in &options.selected {
        let node = match find(&nodes, word)? {
            Some(node) => Some(node),
            None => find_by_alias(&nodes, word, access).await,
        };
        let word = word.escape_debug();
        let node = node.ok_or_else(|| {
            format!("--node {word} matches neither the address nor the ID of a node. Nothing was changed")
        })?;
        selected.push((node.id, node.address.clone()));
    }
    nodes.retain(|node| match node.role {
        _ if !selected.is_empty() => selected.contains(&(node.id, node.address.clone())),
        role if options.primaries => role == Role::Primary,
        role => role == Role::Replica || !options.replicas,
    });
    Ok(nodes)
}

/// Returns the node with the address or the ID prefix `word`. Fails if there are several.
fn find<'a>(nodes: &'a [Server], word: &str) -> Result<Option<&'a Server>, String> {
    let name =
        parse_member(word).map_err(|why| format!("--node {}: {why}", word.escape_debug()))?;
    let id = name.select(nodes.iter().filter_map(|node| node.id));
    let id = id.map_err(|error| format!("--node {error}"))?;
    let address = name.address().as_ref().map(Address::from);
    let is_named =
        |node: &&Server| id.is_some() && node.id == id || address.as_ref() == Some(&node.address);
    let mut found = nodes.iter().filter(is_named);
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => Err(format!(
            "--node {word} matches several nodes. Use a node ID"
        )),
        (node, _) => Ok(node),
    }
}

/// Returns the node that replies at the address `word`, under which it is not listed.
async fn find_by_alias<'a>(nodes: &'a [Server], word: &str, access: &Access) -> Option<&'a Server> {
    let identify = async |address: &Address| {
        let mut client = Client::connect(access, address).await.ok()?;
        let info = client.info(&["INFO", "server"]).await.ok()?;
        info.get("run_id").map(str::to_owned)
    };
    // An unknown ID prefix is also a valid host name, which must not receive the password.
    let is_address = word.contains(':') || word.parse::<u16>().is_ok();
    let address: Address = word.parse().ok().filter(|_| is_address)?;
    let wanted = Some(identify(&address).await?);
    let running = nodes.iter().filter(|node| node.problem.is_none());
    let found = join_all(running.clone().map(|node| identify(&node.address))).await;
    running
        .zip(found)
        .find_map(|(node, id)| (id == wanted).then_some(node))
}

/// Returns the result of the command on `node`. Fails if the command could not be sent.
async fn call_node(
    access: &Access,
    node: &Server,
    request: &[u8],
    options: &Options,
    console: &Console,
) -> Result<Result<Frame, Failure>, Failure> {
    if let Some(problem) = &node.problem {
        return Err(Failure::Unreachable(problem.clone()));
    }
    let mut client = node.connect(access).await?;
    let reply = execute(&mut client, request).await;
    if reply.is_ok() && options.saves() {
        match save_configuration(&mut client).await {
            Ok(()) => {}
            Err(Failure::Refused(why)) if options.try_save => console.warn(&format!(
                "{} cannot save the change, and loses it when it restarts ({}). Add the change to \
                 its configuration, which is the value 'config' in the Helm chart",
                node.address,
                escape(&why)
            )),
            Err(why) => {
                return Ok(Err(Failure::Refused(format!(
                    "executed, but not saved: {why}"
                ))));
            }
        }
    }
    Ok(reply)
}

async fn execute(client: &mut Client, request: &[u8]) -> Result<Frame, Failure> {
    let reply = client.exchange(request, 1).await?.remove(0);
    Failure::check(&reply)?;
    Ok(reply)
}

/// Writes the node's configuration file, and its ACL file if it has one.
pub(crate) async fn save_configuration(client: &mut Client) -> Result<(), Failure> {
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
    fn node_is_found_by_address_or_unique_id_prefix_but_a_port_is_never_a_prefix() {
        let nodes =
            [("70017001", 7000), ("abcd1234", 7002), ("abcd5678", 7003)].map(|(id, port)| Server {
                address: Address::local(port),
                id: shoal_slots::NodeId::parse(id.repeat(5).as_bytes()).ok(),
                announced: None,
                role: Role::Primary,
                problem: None,
            });
        let port = |word: &str| find(&nodes, word).map(|node| node.map(|it| it.address.port));
        for word in ["7002", "127.0.0.1:7002", "ABCD1", &"abcd1234".repeat(5)] {
            assert_eq!(port(word), Ok(Some(7002)), "{word}");
        }
        assert_eq!(port("70017001"), Ok(Some(7000)));
        for word in ["7001", "abc", "ffff", "db1:7002"] {
            assert_eq!(port(word), Ok(None), "{word}");
        }
        assert!(port("abcd").is_err() && port("").is_err());
    }

    #[test]
    fn hexadecimal_host_name_is_found_unless_it_begins_the_id_of_another_node() {
        let nodes = [("cafe0000", "db01"), ("12345678", "cafe")].map(|(id, host)| Server {
            address: host.parse().unwrap(),
            id: shoal_slots::NodeId::parse(id.repeat(5).as_bytes()).ok(),
            announced: None,
            role: Role::Primary,
            problem: None,
        });
        assert_eq!(find(&nodes, "db01").unwrap().unwrap().id, nodes[0].id);
        assert!(find(&nodes, "cafe").is_err());
    }

    #[test]
    fn nested_reply_is_indented_and_cannot_control_the_terminal() {
        let inner = Frame::array([Frame::Integer(7), Frame::Null, Frame::bulk(&b"\xff"[..])]);
        let reply = Frame::array([Frame::bulk("a\r\n\x1b[2J"), inner]);
        let expected = "1) a\n   \\u{1b}[2J\n2) 1) 7\n   2) (nil)\n   3) \\xff";
        assert_eq!(to_text(&to_json(&reply)), expected);
    }
}
