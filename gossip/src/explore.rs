//! The state digest (hash) that the model checker uses to compare nodes. Requires the `explore`
//! feature.
//!
//! Two nodes with equal digests behave identically as long as the clock does not advance. The
//! digest omits timestamps, statistics and link IDs. It also omits the RNG, which
//! [`Gossip::reset_rng`](crate::Gossip::reset_rng) resets.
//!
//! Structs are destructured exhaustively, so that adding a field forces a decision on whether to
//! hash it.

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
        record: _,
        databases: _,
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
    // `has_foreign_data` (whether a replica still holds a previous shard's data) is not hashed. It
    // matters only to a replica that runs for election.
    (health.is_failing(), roles.is_paused(), roles.requester()).hash(state);
    roles.successor().hash(state);
    detector.has_suspected().hash(state);
}

fn digest_peer(peer: &Peer, state: &mut impl Hasher) {
    let Peer {
        id,
        address,
        hostname: _,
        human_name: _,
        client_ipv4: _,
        client_ipv6: _,
        client_port: _,
        client_tls_port: _,
        availability_zone: _,
        shard,
        shard_announced,
        role,
        primary,
        replicas,
        config_epoch,
        liveness,
        handshake,
        send_meet,
        // Omitted because this field has an effect only after time has passed.
        unconfirmed_link: _,
        is_probe,
        noaddr,
        address_lost_at: _,
        confirmed_at: _,
        migrate_to,
        nofailover,
        supports_voters: _,
        supports_sync_replication: _,
        supports_registers: _,
        supports_read_leases: _,
        arbiter: _,
        replica_priority: _,
        sentinel: _,
        accepts_sentinel: _,
        extensions_supported,
        light_supported,
        accepts_all_extensions: _,
        accepts_client_info: _,
        supports_rosters: _,
        created: _,
        epoch_raised_at,
        ping_sent: _,
        pong_received: _,
        met: _,
        data_received: _,
        refusals: _,
        redial: _,
        lookups: _,
        address_hint,
        repl_offset,
        repl_offset_at: _,
        reports,
        outbound: _,
        inbound: _,
    } = peer;
    (id, shard, primary, config_epoch, repl_offset).hash(state);
    (
        address.port,
        address.bus_port,
        replicas.len(),
        shard_announced,
    )
        .hash(state);
    (*role == shoal_slots::Role::Primary).hash(state);
    let health: u8 = match liveness {
        Liveness::Alive => 0,
        Liveness::Suspected => 1,
        Liveness::Failed { .. } => 2,
    };
    (health, handshake, send_meet, is_probe, noaddr).hash(state);
    (migrate_to, nofailover).hash(state);
    (
        extensions_supported,
        light_supported,
        epoch_raised_at.is_some(),
    )
        .hash(state);
    (address_hint, reports.len()).hash(state);
    for reporter in reports.keys() {
        reporter.hash(state);
    }
}
