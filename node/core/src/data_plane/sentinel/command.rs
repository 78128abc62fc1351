//! `SENTINEL`, and the replies to `ROLE` and `INFO sentinel`.
//!
//! Replies have the format of Valkey's Sentinel. Fields that describe Sentinel's own monitoring
//! links, such as `last-ping-sent`, are omitted.

use shoal_keyspace::command::CommandError;
use shoal_replication::ManualKind;
use shoal_resp::{Args, ReplyWriter};
use shoal_slots::{ClusterState, NodeId, ViewNode};

use super::topology::{Addresses, Kind, is_down};
use super::{SEVERAL_SHARDS, Sentinel};
use crate::cluster_request::ClusterRequest;
use crate::data_plane::commands::cluster::ask_control_for;
use crate::data_plane::commands::info::{Lines, lines};
use crate::data_plane::execution::call::{Flow, is_word};
use crate::data_plane::execution::reply::{Outcome, Reply, ReplyWriterExt};
use crate::data_plane::{ClientId, DataPlane, PeerInfo};

/// The maximum number of bytes of an unknown subcommand that the error reply quotes.
const QUOTED_LEN_MAX: usize = 128;

#[derive(Clone, Copy, Eq, PartialEq)]
enum Subcommand {
    CheckQuorum,
    Failover,
    Help,
    Master,
    MasterAddress,
    Masters,
    MyId,
    Replicas,
    Sentinels,
}

/// Each subcommand under the names that Redis and Valkey use, with the number of its arguments.
static SUBCOMMANDS: &[(&str, usize, Subcommand)] = &[
    ("ckquorum", 1, Subcommand::CheckQuorum),
    ("failover", 1, Subcommand::Failover),
    ("get-master-addr-by-name", 1, Subcommand::MasterAddress),
    ("get-primary-addr-by-name", 1, Subcommand::MasterAddress),
    ("help", 0, Subcommand::Help),
    ("master", 1, Subcommand::Master),
    ("masters", 0, Subcommand::Masters),
    ("myid", 0, Subcommand::MyId),
    ("primaries", 0, Subcommand::Masters),
    ("primary", 1, Subcommand::Master),
    ("replicas", 1, Subcommand::Replicas),
    ("sentinels", 1, Subcommand::Sentinels),
    ("slaves", 1, Subcommand::Replicas),
];

const HELP: &[&str] = &[
    "SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CKQUORUM <master-name>",
    "    Check that this node reaches a majority of the voters.",
    "FAILOVER <master-name>",
    "    Promote the replica that receives this command.",
    "GET-MASTER-ADDR-BY-NAME <master-name>",
    "    Return the host and port of the primary.",
    "MASTER <master-name>",
    "    Describe the primary.",
    "MASTERS",
    "    Describe the primary, as a list with one element.",
    "MYID",
    "    Return the ID of this node.",
    "REPLICAS <master-name>",
    "    Describe the replicas.",
    "SENTINELS <master-name>",
    "    Describe the other voters.",
    "HELP",
    "    Print this help.",
];

/// `SENTINEL subcommand [master-name]`.
pub(super) fn sentinel(plane: &mut DataPlane, client: ClientId, args: Args<'_>) -> Outcome {
    let subcommand = parse(args)?;
    let (Some(sentinel), Some(session)) = (&plane.sentinel, plane.clients.get(client)) else {
        return Flow::Stop.into();
    };
    let peer = session.info.peer.clone();
    let report = Report {
        sentinel,
        voters: &plane.voters,
        addresses: Addresses {
            view: &plane.view,
            config: &plane.config,
            peer: &peer,
        },
    };
    let topology = &sentinel.topology;
    let is_named = args.get(2) == Some(sentinel.name.as_bytes());
    let master = topology.master.as_ref().filter(|_| is_named);
    let mut reply = plane.clients.reply(client);
    match (subcommand, master) {
        (Subcommand::Help, _) => {
            reply.array(HELP.len());
            HELP.iter().for_each(|line| reply.simple(line));
        }
        (Subcommand::MyId, _) => reply.bulk(plane.view.me().id.as_bytes()),
        _ if topology.shards > 1 => return Err(format!("ERR {SEVERAL_SHARDS}")),
        (Subcommand::Masters, _) => {
            report.write_all(topology.master.as_slice(), Kind::Master, &mut reply);
        }
        (Subcommand::MasterAddress, Some(master)) if report.is_current() => {
            let (host, port) = report.addresses.of(master, Kind::Master);
            reply.bulks(&[host, port.to_string()]);
        }
        (Subcommand::MasterAddress, _) => reply.null_array(),
        (_, None) => return Err("ERR No such master with that name".into()),
        (Subcommand::Master, Some(master)) => report.write(master, Kind::Master, &mut reply),
        (Subcommand::Replicas, _) => {
            report.write_all(&topology.replicas, Kind::Replica, &mut reply);
        }
        (Subcommand::Sentinels, _) => {
            report.write_all(&topology.sentinels, Kind::Sentinel, &mut reply);
        }
        (Subcommand::CheckQuorum, _) => return report.check_quorum(),
        (Subcommand::Failover, Some(master)) => {
            let kind = match is_down(master) {
                true => ManualKind::Force,
                false => ManualKind::Plain,
            };
            let has_password = sentinel.access.users().must_authenticate();
            return failover(plane, client, kind, has_password);
        }
    }
    Flow::Next.into()
}

fn parse(args: Args<'_>) -> Result<Subcommand, String> {
    let wrong_arity = |name: &str| format!("ERR wrong number of arguments for '{name}' command");
    let word = args.get(1).ok_or_else(|| wrong_arity("sentinel"))?;
    match SUBCOMMANDS.iter().find(|(name, ..)| is_word(word, name)) {
        Some((_, count, subcommand)) if args.len() == 2 + count => Ok(*subcommand),
        Some((name, ..)) => Err(wrong_arity(&format!("sentinel|{name}"))),
        None => {
            let shown = word.get(..QUOTED_LEN_MAX).unwrap_or(word).to_vec();
            let container = "sentinel";
            Err(CommandError::UnknownSubcommand { container, shown }.to_string())
        }
    }
}

/// Runs `CLUSTER FAILOVER` on this node. `has_password` is whether the Sentinel port has one.
fn failover(
    plane: &mut DataPlane,
    client: ClientId,
    kind: ManualKind,
    has_password: bool,
) -> Outcome {
    if plane.access.users().must_authenticate() && !has_password {
        return Err(
            "NOPERM The data port has a password, so SENTINEL FAILOVER needs sentinel-requirepass"
                .into(),
        );
    }
    if !plane.is_replica() {
        return Err(
            "ERR This node is not a replica. Send SENTINEL FAILOVER to the replica to promote"
                .into(),
        );
    }
    ask_control_for(plane, client, ClusterRequest::Failover(kind)).into()
}

/// Describes the topology to one client.
struct Report<'a> {
    sentinel: &'a Sentinel,
    voters: &'a [NodeId],
    addresses: Addresses<'a>,
}

impl Report<'_> {
    /// Returns whether this node can vouch for its master. While the cluster is down, the master
    /// has failed or this node may have missed a failover, so clients must ask another node.
    fn is_current(&self) -> bool {
        self.addresses.view.state() == ClusterState::Ok
    }

    const fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    fn check_quorum(&self) -> Outcome {
        let is_voter = self.voters.contains(&self.addresses.view.me().id);
        let others = self.sentinel.topology.sentinels.iter();
        let usable = usize::from(is_voter) + others.filter(|node| !is_down(node)).count();
        if usable < self.quorum() {
            return Err(format!(
                "NOQUORUM {usable} usable Sentinels. Not enough available Sentinels to reach the \
                 majority and authorize a failover"
            ));
        }
        Ok(Reply::Simple(format!(
            "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
        )))
    }

    fn write_all(&self, nodes: &[ViewNode], kind: Kind, reply: &mut ReplyWriter<'_>) {
        reply.array(nodes.len());
        for node in nodes {
            self.write(node, kind, reply);
        }
    }

    fn write(&self, node: &ViewNode, kind: Kind, reply: &mut ReplyWriter<'_>) {
        let fields = self.fields(node, kind);
        reply.map(fields.len());
        for (name, value) in fields {
            reply.field(&name).bulk(value.as_bytes());
        }
    }

    fn fields(&self, node: &ViewNode, kind: Kind) -> Lines {
        let (addresses, topology) = (self.addresses, &self.sentinel.topology);
        let (host, port) = addresses.of(node, kind);
        let mut fields = lines! {
            "name": match kind {
                Kind::Master => self.sentinel.name.clone(),
                _ => addresses.name_of(node, kind),
            },
            "ip": host,
            "port": port,
            "runid": node.id,
            "flags": self.flags(node, kind),
            "down-after-milliseconds": addresses.config.cluster_node_timeout().as_millis(),
        };
        match (kind, &topology.master) {
            (Kind::Master, _) => fields.extend(lines! {
                "role-reported": kind.name(),
                "num-slaves": topology.replicas.len(),
                "num-other-sentinels": topology.sentinels.len(),
                "quorum": self.quorum(),
            }),
            (Kind::Replica, Some(master)) => {
                let (host, port) = addresses.of(master, Kind::Master);
                fields.extend(lines! {
                    "role-reported": kind.name(),
                    "master-link-status": if is_down(node) || is_down(master) { "err" } else { "ok" },
                    "master-host": host,
                    "master-port": port,
                });
            }
            _ => {}
        }
        fields
    }

    fn flags(&self, node: &ViewNode, kind: Kind) -> String {
        let is_master = kind == Kind::Master;
        let flags = [
            (is_down(node) || (is_master && !self.is_current()), "s_down"),
            (is_master && node.failing, "o_down"),
            (true, kind.name()),
        ];
        let set = flags.iter().filter(|(is_set, _)| *is_set);
        Vec::from_iter(set.map(|(_, name)| *name)).join(",")
    }
}

/// Writes the reply to `ROLE`.
pub(super) fn role(sentinel: &Sentinel, reply: &mut ReplyWriter<'_>) -> Flow {
    reply.array(2);
    reply.bulk(b"sentinel");
    reply.bulks(&[&sentinel.name]);
    Flow::Next
}

/// Returns the lines of `INFO sentinel` for the client at `peer`.
pub(crate) fn info_section(plane: &DataPlane, peer: &PeerInfo) -> Lines {
    let Some(sentinel) = &plane.sentinel else {
        return Lines::new();
    };
    let (view, config, topology) = (&*plane.view, &plane.config, &sentinel.topology);
    let mut lines = lines! {
        "sentinel_masters": topology.master.iter().count(),
        "sentinel_tilt": 0,
        "sentinel_tilt_since_seconds": -1,
        "sentinel_running_scripts": 0,
        "sentinel_scripts_queue_length": 0,
        "sentinel_simulate_failure_flags": 0,
    };
    if let Some(master) = &topology.master {
        let (host, port) = Addresses { view, config, peer }.of(master, Kind::Master);
        lines.extend(lines! {
            "master0": format!(
                "name={},status={},address={host}:{port},slaves={},sentinels={}",
                sentinel.name,
                if master.failing { "odown" } else { "ok" },
                topology.replicas.len(),
                topology.sentinels.len() + 1
            ),
        });
    }
    lines
}
