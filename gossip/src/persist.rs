//! Conversion between the cluster state and the lines of nodes.conf and `CLUSTER NODES`.

use alloc::string::String;
use alloc::vec::Vec;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_slots::{Instant, NodeId, Now, Role, ShardId, UnixMillis};

use crate::cluster::Cluster;
use crate::config::Config;
use crate::epochs::Epochs;
use crate::error::RestoreError;
use crate::handshake::role_of;
use crate::nodes_conf::{AuxFields, NodeLine, NodesConf, OpenSlot};
use crate::peer::{Liveness, Peer};
use crate::wire::{IpText, Name, NodeFlags};

pub(crate) fn restore(
    config: Config,
    conf: &NodesConf,
    seed: u64,
    now: Now,
) -> Result<Cluster, RestoreError> {
    let mut rng = Pcg64Mcg::seed_from_u64(seed);
    let line = conf.myself().ok_or(RestoreError::NoMyself)?;
    let mut me = restored_peer(line, config.tls_cluster, &mut rng, now);
    me.liveness = Liveness::Alive;
    me.noaddr = false;
    me.ping_sent = None;
    let mine = me.id;
    let mut cluster = Cluster::new(config, rng, me, now);
    // Insert in ID order, so that the sorted table does not shift entries on every insert.
    let mut others: Vec<&NodeLine> = conf.nodes.iter().filter(|line| line.id != mine).collect();
    others.sort_by_key(|line| line.id);
    cluster.nodes.reserve(others.len());
    for line in others {
        let cx = &mut cluster.cx;
        let peer = restored_peer(line, cx.config.tls_cluster, &mut cx.rng, now);
        if !cluster.nodes.insert(peer) {
            return Err(RestoreError::Duplicate(line.id));
        }
    }
    restore_relations(&mut cluster, conf);
    restore_open_slots(&mut cluster, conf);
    cluster.epochs = Epochs::new(conf.current_epoch, conf.last_vote_epoch);
    cluster.roles.set_foreign_data(conf.has_foreign_data);
    for peer in cluster.nodes.iter() {
        cluster.epochs.see(peer.config_epoch);
    }
    Ok(cluster)
}

/// Restores each replica's primary and each slot's owner from nodes.conf. If a replica names a
/// primary that has no line in the file, that primary is added with only its ID.
fn restore_relations(cluster: &mut Cluster, conf: &NodesConf) {
    let of_role = |role| move |line: &&NodeLine| role_of(line.flags) == role;
    for line in conf.nodes.iter().filter(of_role(Role::Replica)) {
        if let Some(primary) = line.primary {
            ensure_known(cluster, primary);
            cluster.nodes.set_primary(&line.id, Some(primary));
        }
    }
    for line in conf.nodes.iter().filter(of_role(Role::Primary)) {
        let slots = line.slots.iter();
        cluster.slots.give_all(&mut cluster.nodes, slots, &line.id);
    }
    // A replica takes its primary's shard ID, even if the file differs.
    for id in cluster.nodes.ids() {
        let primary = cluster.nodes.get(&id).and_then(|peer| peer.primary);
        let primary = primary.and_then(|primary| cluster.nodes.get(&primary));
        let Some(shard) = primary.map(|primary| primary.shard) else {
            continue;
        };
        if let Some(peer) = cluster.nodes.get_mut(&id) {
            peer.shard = shard;
        }
    }
}

fn restore_open_slots(cluster: &mut Cluster, conf: &NodesConf) {
    for open in conf.myself().into_iter().flat_map(|line| &line.marks) {
        match *open {
            OpenSlot::Migrating { slot, to } => {
                ensure_known(cluster, to);
                cluster.slots.open.migrate_to(slot, to);
            }
            OpenSlot::Importing { slot, from } => {
                ensure_known(cluster, from);
                cluster.slots.open.import_from(slot, from);
            }
        }
    }
}

fn ensure_known(cluster: &mut Cluster, id: NodeId) {
    if !cluster.nodes.contains(&id) {
        let peer = cluster.cx.blank_peer(id);
        cluster.nodes.insert(peer);
    }
}

/// Returns the nodes to list in nodes.conf: this node first, and no nodes in handshake.
pub(crate) fn listed(cluster: &Cluster) -> impl Iterator<Item = &Peer> {
    let me = cluster.nodes.me();
    let others = cluster.nodes.iter();
    let others = others.filter(|peer| peer.id != me.id && !peer.handshake);
    core::iter::once(me).chain(others)
}

pub(crate) fn line(cluster: &Cluster, peer: &Peer) -> NodeLine {
    let mut line = NodeLine::new(peer.id);
    describe(cluster, peer, &mut line);
    line.slots = cluster.slots.slots_of(&peer.id);
    line
}

/// Fills in every field of `line` except the slots.
pub(crate) fn describe(cluster: &Cluster, peer: &Peer, line: &mut NodeLine) {
    let Cluster {
        cx, nodes, slots, ..
    } = cluster;
    let mine = peer.id == nodes.me().id;
    let primary = peer.primary.and_then(|primary| nodes.get(&primary));
    let millis = |at: Option<Instant>| {
        let at = at.map_or(0, |at| cx.unix_millis(at));
        UnixMillis(i64::try_from(at).unwrap_or(i64::MAX))
    };
    line.id = peer.id;
    line.ip = IpText::new(&peer.address.ip).unwrap_or(IpText::EMPTY);
    line.port = peer.address.port;
    line.cport = peer.address.bus_port;
    line.hostname = name(&peer.hostname, Name::host);
    line.aux = aux_fields(peer, cx.config.tls_cluster);
    line.flags = peer.flags();
    line.flags.set(NodeFlags::MYSELF, mine);
    line.primary = peer.primary;
    line.ping_sent = millis(peer.ping_sent);
    line.pong_received = millis(nodes.last_pong(peer, &cx.config));
    line.config_epoch = primary.unwrap_or(peer).config_epoch;
    line.connected = mine || peer.outbound.is_some();
    line.marks.clear();
    if mine {
        let migrating = slots.open.migrating().iter();
        let migrating = migrating.map(|(&slot, &to)| OpenSlot::Migrating { slot, to });
        let importing = slots.open.importing().iter();
        let importing = importing.map(|(&slot, &from)| OpenSlot::Importing { slot, from });
        line.marks = migrating.chain(importing).collect();
        line.marks.sort_by_key(|open| open.slot());
    }
}

fn aux_fields(peer: &Peer, tls: bool) -> AuxFields {
    let other = Some(peer.address.other_port);
    AuxFields {
        client_ipv6: name(&peer.client_ipv6, Name::host),
        client_ipv4: name(&peer.client_ipv4, Name::host),
        tls_port: other.filter(|_| !tls),
        tcp_port: other.filter(|_| tls),
        nodename: name(&peer.human_name, Name::human),
        shard_id: Some(peer.shard),
    }
}

fn name(text: &str, parse: fn(&str) -> Option<Name>) -> Option<Name> {
    if text.is_empty() { None } else { parse(text) }
}

/// Creates a peer from its line, without its primary and slots.
fn restored_peer(line: &NodeLine, tls_cluster: bool, rng: &mut Pcg64Mcg, now: Now) -> Peer {
    let shard = line.aux.shard_id.unwrap_or_else(|| ShardId::random(rng));
    let mut peer = Peer::new(line.id, shard, now.instant);
    peer.shard_announced = line.aux.shard_id.is_some();
    let text = |name: &Option<Name>| {
        name.as_ref()
            .map(|name| String::from(name.as_str()))
            .unwrap_or_default()
    };
    peer.address.ip = String::from(line.ip.as_str());
    peer.address.port = line.port;
    peer.address.bus_port = line.cport;
    let other = if tls_cluster {
        line.aux.tcp_port
    } else {
        line.aux.tls_port
    };
    peer.address.other_port = other.unwrap_or(0);
    peer.hostname = text(&line.hostname);
    peer.human_name = text(&line.aux.nodename);
    peer.client_ipv4 = text(&line.aux.client_ipv4);
    peer.client_ipv6 = text(&line.aux.client_ipv6);
    peer.role = role_of(line.flags);
    peer.noaddr = line.flags.contains(NodeFlags::NOADDR);
    peer.nofailover = line.flags.contains(NodeFlags::NOFAILOVER);
    peer.liveness = if line.flags.contains(NodeFlags::FAIL) {
        Liveness::Failed {
            since: Some(now.instant),
        }
    } else if line.flags.contains(NodeFlags::PFAIL) {
        Liveness::Suspected
    } else {
        Liveness::Alive
    };
    peer.ping_sent = (line.ping_sent != UnixMillis(0)).then_some(now.instant);
    peer.pong_received = (line.pong_received != UnixMillis(0)).then_some(now.instant);
    // A replica's line in nodes.conf shows the configEpoch of its primary, so the replica's own
    // epoch cannot be restored.
    if peer.is_primary() {
        peer.config_epoch = line.config_epoch;
    }
    peer
}
