//! `SENTINEL` and `ROLE`.

use shoal_config::{Config, options};
use shoal_keyspace::glob_matches;
use shoal_resp::ReplyWriter;
use shoal_slots::EndpointType;

use super::fields::Describer;
use super::topology::{Addresses, Kind};
use super::{SEVERAL_SHARDS, SentinelContext};
use crate::data_plane::base::{Call, Flow, NOT_AN_INTEGER, Outcome, Reply, ReplyWriterExt, lines};
use crate::data_plane::clients::Blocked;
use crate::messages::ToControl;

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Subcommand {
    CheckQuorum,
    Config,
    Failover,
    FlushConfig,
    IsMasterDown,
    Master,
    MasterAddress,
    Masters,
    MyId,
    PendingScripts,
    Replicas,
    Reset,
    Sentinels,
}

/// `SENTINEL subcommand [argument ...]`.
pub(crate) fn sentinel(
    cx: SentinelContext<'_>,
    call: &Call<'_>,
    subcommand: Subcommand,
) -> Outcome {
    let (Some(sentinel), Some(session)) = (&*cx.sentinel, cx.clients.get(call.client)) else {
        return Flow::Stop.into();
    };
    let peer = session.info.peer.clone();
    let describer = Describer {
        sentinel,
        now: call.now.instant,
        addresses: Addresses {
            view: cx.view,
            config: cx.config,
            peer: &peer,
        },
    };
    let topology = &sentinel.topology;
    let is_named = call.arg(2) == Some(sentinel.name.as_bytes());
    let master = topology.master.as_ref().filter(|_| is_named);
    let mut reply = cx.clients.reply(call.client);
    match (subcommand, master) {
        (Subcommand::MyId, _) => reply.bulk(cx.view.me().id.as_bytes()),
        (Subcommand::Config, _) => return config(cx.config, call, &mut reply),
        (Subcommand::FlushConfig, _) => reply.ok(),
        (Subcommand::PendingScripts, _) => reply.array(0),
        _ if topology.shards > 1 => return Err(format!("ERR {SEVERAL_SHARDS}")),
        (Subcommand::Masters, _) => describer.write_all(&topology.master, Kind::Master, &mut reply),
        (Subcommand::IsMasterDown, _) => return is_master_down(&describer, call, &mut reply),
        (Subcommand::Reset, _) => {
            let pattern = call.arg(2).unwrap_or_default();
            let matches =
                topology.master.is_some() && glob_matches(pattern, sentinel.name.as_bytes());
            if matches {
                cx.reset();
            }
            return Ok(Reply::Integer(matches.into()));
        }
        // Name the primary even while it is down or this node is isolated. Several clients take a
        // null reply for an unknown name, and then do not ask another Sentinel.
        (Subcommand::MasterAddress, Some(master)) => {
            let (host, port) = describer.addresses.of(&master.node, Kind::Master);
            reply.bulks(&[host, port.to_string()]);
        }
        (Subcommand::MasterAddress, None) => reply.null_array(),
        (_, None) => return Err("ERR No such master with that name".into()),
        (Subcommand::Master, Some(master)) => describer.write(master, Kind::Master, &mut reply),
        (Subcommand::Replicas, _) => {
            let status = |id| sentinel.report.status_of(id);
            let replicas = topology.replicas.iter();
            let announced =
                replicas.filter(|it| status(&it.node.id).is_none_or(|it| it.is_announced));
            describer.write_all(announced, Kind::Replica, &mut reply);
        }
        (Subcommand::Sentinels, _) => {
            describer.write_all(&topology.sentinels, Kind::Sentinel, &mut reply);
        }
        (Subcommand::CheckQuorum, _) => {
            let is_voter = cx.voters.contains(&cx.view.me().id);
            let others = topology.sentinels.iter().filter(|it| !it.is_down());
            return check_quorum(usize::from(is_voter) + others.count(), topology.quorum);
        }
        (Subcommand::Failover, _) => return failover(cx, call),
    }
    Flow::Next.into()
}

/// `SENTINEL CONFIG GET pattern [pattern ...]`.
fn config(config: &Config, call: &Call<'_>, reply: &mut ReplyWriter<'_>) -> Outcome {
    if !call.arg_is(2, "GET") {
        return Err(
            "ERR Only SENTINEL CONFIG GET is supported on the Sentinel port. Use CONFIG SET on the \
             data port"
                .into(),
        );
    }
    let uses_hostnames = config.cluster_preferred_endpoint_type() == EndpointType::Hostname;
    let hostnames = if uses_hostnames { "yes" } else { "no" };
    let mut values = lines! {
        "resolve-hostnames": hostnames,
        "announce-hostnames": hostnames,
        "announce-ip": config.cluster_announce_ip().unwrap_or_default(),
        "announce-port": 0,
        // Sentinels use these to log in to each other, whereas nodes use the cluster bus.
        "sentinel-user": "",
        "sentinel-pass": "",
        "loglevel": String::from_utf8_lossy(&config.display(options::Id::LOGLEVEL)),
    };
    let patterns = Vec::from_iter(call.args.iter().skip(3).map(<[u8]>::to_ascii_lowercase));
    values.retain(|(name, _)| patterns.iter().any(|it| glob_matches(it, name.as_bytes())));
    reply.map(values.len());
    for (name, value) in values {
        reply.field(&name).bulk(value.as_bytes());
    }
    Flow::Next.into()
}

/// `SENTINEL IS-MASTER-DOWN-BY-ADDR host port epoch runid`. The reply never carries a vote.
fn is_master_down(
    describer: &Describer<'_>,
    call: &Call<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Outcome {
    let (port, _epoch) = call.arg_i64(3).zip(call.arg_i64(4)).ok_or(NOT_AN_INTEGER)?;
    let master = describer.sentinel.topology.master.as_ref();
    let is_down = master.filter(|it| it.is_down()).is_some_and(|master| {
        let (host, own_port) = describer.addresses.of(&master.node, Kind::Master);
        call.arg(2) == Some(host.as_bytes()) && port == i64::from(own_port)
    });
    reply.array(3);
    reply.integer(is_down.into());
    reply.bulk(b"*");
    reply.integer(0);
    Flow::Next.into()
}

fn check_quorum(usable: usize, quorum: usize) -> Outcome {
    if usable < quorum {
        return Err(format!(
            "NOQUORUM {usable} usable Sentinels. Not enough available Sentinels to reach the \
             specified quorum for this master. Not enough available Sentinels to reach the \
             majority and authorize a failover"
        ));
    }
    Ok(Reply::Simple(format!(
        "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
    )))
}

/// `SENTINEL FAILOVER name [COORDINATED]`, which the control plane executes.
fn failover(cx: SentinelContext<'_>, call: &Call<'_>) -> Outcome {
    let is_coordinated = match call.args.len() {
        3 => false,
        4 if call.arg_is(3, "COORDINATED") => true,
        4 => return Err("ERR Unknown failover option specified".into()),
        _ => return cx.clients.wrong_arity(call).into(),
    };
    let ticket = cx.outbox.new_ticket();
    cx.outbox.send_to_control(ToControl::SentinelFailover {
        ticket,
        is_coordinated,
    });
    cx.clients.block(call.client, Blocked::Admin(ticket));
    Flow::Stop.into()
}

/// `ROLE`.
pub(crate) fn role(cx: SentinelContext<'_>, call: &Call<'_>) -> Outcome {
    let names = Vec::from_iter(cx.sentinel.iter().map(|it| &it.name));
    let mut reply = cx.clients.reply(call.client);
    reply.array(2);
    reply.bulk(b"sentinel");
    reply.bulks(&names);
    Flow::Next.into()
}
