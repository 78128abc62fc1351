//! The requests between managers, and their replies, which are text in the format of `INFO`.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use shoal_autopilot::membership::{ClusterId, Report, Standing};
use shoal_config::options;
use shoal_core::management::ManagerCommand;
use shoal_observer::Info;
use shoal_slots::{NodeId, ShardId};

use super::COMMAND_TIMEOUT;
use crate::context::Context;
use crate::links::Call;

/// The timeout of a question, including the connection and the login.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(2);

/// The arguments of a `CLUSTER MANAGER` command.
pub(super) enum Request {
    /// `MEMBERSHIP asker-id 0|1`: asks for the text of [`report`].
    Report { asker: NodeId, is_member: bool },
    /// `FOUND node-id cluster-id`: asks a fresh founder to store the cluster ID.
    Offer(NodeId, ClusterId),
    /// `SUCCESSOR shard-id`: asks for the primary that owns slots under this shard ID.
    Successor(ShardId),
}

impl Request {
    pub(super) fn parse(command: &ManagerCommand) -> Option<Self> {
        let args = (command.name == "cluster|manager").then_some(&command.args)?;
        let (name, args) = args.split_first()?;
        Some(match (&name[..], args) {
            (b"MEMBERSHIP", [asker, is_member, ..]) => Self::Report {
                asker: NodeId::parse(asker).ok()?,
                is_member: is_member == "1",
            },
            (b"FOUND", [node, cluster]) => Self::Offer(
                NodeId::parse(node).ok()?,
                ClusterId::parse(str::from_utf8(cluster).ok()?)?,
            ),
            (b"SUCCESSOR", [shard]) => Self::Successor(ShardId::parse(shard).ok()?),
            _ => return None,
        })
    }

    pub(super) fn call(&self) -> Call {
        let (timeout, text) = match self {
            Self::Report { asker, is_member } => {
                let flag = u8::from(*is_member);
                (QUESTION_TIMEOUT, format!("MEMBERSHIP {asker} {flag}"))
            }
            Self::Offer(node, cluster) => (COMMAND_TIMEOUT, format!("FOUND {node} {cluster}")),
            Self::Successor(shard) => (QUESTION_TIMEOUT, format!("SUCCESSOR {shard}")),
        };
        let words = ["CLUSTER", "MANAGER"].into_iter().chain(text.split(' '));
        Call::new(timeout).with(&Vec::from_iter(words.map(str::as_bytes)))
    }
}

/// The addresses of a node that has answered.
pub(super) struct Contact {
    pub(super) node: NodeId,
    /// The address that was asked.
    pub(super) address: SocketAddr,
    announced: SocketAddr,
    bus_port: u16,
    /// The generation of the node's record, or 0 if it reports none.
    pub(super) generation: u64,
}

impl Contact {
    pub(super) fn meet(&self) -> Call {
        let ip = self.announced.ip().to_string();
        let [port, bus_port] = [self.announced.port(), self.bus_port].map(|it| it.to_string());
        let args = ["CLUSTER", "MEET", &ip, &port, &bus_port];
        Call::new(COMMAND_TIMEOUT).with(&args.map(str::as_bytes))
    }
}

/// Returns this node's reply to [`Request::Report`].
pub(super) fn report(cx: &Context, standing: Standing, asker: NodeId) -> String {
    let me = cx.facts.view.me();
    format!(
        "node:{}\r\nstanding:{standing}\r\nknows_asker:{}\r\nhas_majority:{}\r\nautopilot:{}\r\n\
         ip:{}\r\nport:{}\r\nbus_port:{}\r\ngeneration:{}\r\n",
        me.id,
        u8::from(cx.facts.view.find(&asker).is_some()),
        u8::from(cx.facts.has_majority()),
        u8::from(cx.config.read(options::CLUSTER_AUTOPILOT)),
        (cx.config.read(options::CLUSTER_ANNOUNCE_IP)).unwrap_or_default(),
        me.client_port(cx.config.tls_cluster()),
        me.bus_port,
        cx.facts.record.as_ref().map_or(0, |it| it.id().generation),
    )
}

/// Parses the [`report`] of the node at `address`.
pub(super) fn parse_report(info: &Info, address: SocketAddr) -> Option<(Report, Contact)> {
    let node = NodeId::parse(info.get("node")?.as_bytes()).ok()?;
    let mut report = Report::new(node, Standing::parse(info.get("standing")?)?);
    let is_set = |name| info.get(name) == Some("1");
    report.knows_asker = is_set("knows_asker");
    report.has_majority = is_set("has_majority");
    report.has_autopilot = is_set("autopilot");
    let ip = info.number::<IpAddr>("ip").unwrap_or(address.ip());
    let contact = Contact {
        node,
        address,
        announced: SocketAddr::new(ip, info.number("port")?),
        bus_port: info.number("bus_port")?,
        generation: info.number("generation").unwrap_or(0),
    };
    Some((report, contact))
}
