//! What an exhaustive search needs beside the public face: a digest of everything that matters. Only with the feature
//! `explore`.
//!
//! Two machines with one digest do the same from now on, as long as time stands still. So the digest leaves out times, the
//! source of randomness (which [`Gossip::forget_chance`](crate::Gossip::forget_chance) sets back), statistics, and names of
//! connections. The fields are taken apart one by one: who adds one has to decide here whether it matters.

use core::hash::{Hash, Hasher};

use crate::cluster::Cluster;
use crate::peer::{Liveness, Peer};

pub(crate) fn digest(cluster: &Cluster, state: &mut impl Hasher) {
    let Cluster {
        cx: _,
        nodes,
        links,
        redials: _,
        slots,
        epochs,
        roles,
        health,
        detector,
        rosters: _,
        blacklist: _,
        own_address: _,
        seeds: _,
        lost: _,
        stats: _,
    } = cluster;
    nodes.me().id.hash(state);
    for peer in nodes.iter() {
        digest_peer(peer, state);
        links.connected_to(peer).is_some().hash(state);
    }
    for (owner, _) in slots.owners() {
        owner.hash(state);
        slots.slots_of(owner).hash(state);
    }
    slots.unclaimed().hash(state);
    slots.open.digest(state);
    (epochs.current(), epochs.last_vote()).hash(state);
    // Foreign data is left out: only who stands for election asks.
    (health.is_failing(), roles.is_paused(), roles.requester()).hash(state);
    detector.has_doubted().hash(state);
}

fn digest_peer(peer: &Peer, state: &mut impl Hasher) {
    let Peer {
        id,
        address,
        hostname: _,
        human_name: _,
        client_ipv4: _,
        client_ipv6: _,
        shard,
        shard_told,
        role,
        primary,
        replicas,
        config_epoch,
        liveness,
        handshake,
        send_meet,
        sought,
        noaddr,
        address_lost_at: _,
        migrate_to,
        nofailover,
        extensions_supported,
        light_supported,
        reads_extensions: _,
        reads_rosters: _,
        created: _,
        renewed,
        ping_sent: _,
        pong_received: _,
        met: _,
        data_received: _,
        refusals: _,
        redial: _,
        search: _,
        misled,
        repl_offset,
        repl_offset_at: _,
        reports,
        outbound: _,
        inbound: _,
    } = peer;
    (id, shard, primary, config_epoch, repl_offset).hash(state);
    (address.port, address.bus_port, replicas.len(), shard_told).hash(state);
    (*role == shoal_slots::Role::Primary).hash(state);
    let health: u8 = match liveness {
        Liveness::Alive => 0,
        Liveness::Suspected => 1,
        Liveness::Failed { .. } => 2,
    };
    (health, handshake, send_meet, sought, noaddr).hash(state);
    (migrate_to, nofailover).hash(state);
    (extensions_supported, light_supported, renewed.is_some()).hash(state);
    (misled, reports.len()).hash(state);
    for reporter in reports.keys() {
        reporter.hash(state);
    }
}
