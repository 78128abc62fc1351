//! Creates the coordinator of a process from its configuration and its saved state.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt::Display;
use core::net::SocketAddr;

use shoal_coordinator::{Coordinator, Options, Timing};
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{ClusterTag, Dialect};
use shoal_gossip::{ClusterAuth, Gossip};
use shoal_slots::Now;

use crate::config::Config;
use crate::error::StartError;

/// The maximum number of known processes, including those that are joining or have been replaced.
const MAX_NODES: usize = 64;
const MAX_INBOUND_LINKS: usize = 128;
/// The variable in the last line of a state that has the hash of the group's name.
const NAME_VARIABLE: &str = "groupName";

pub(crate) fn coordinator(
    config: &Config,
    saved: Option<&[u8]>,
    seed: u64,
    now: Now,
) -> Result<Coordinator, StartError> {
    let seed = unique_seed(seed, config.address, now);
    let text = saved.map(str::from_utf8).transpose().map_err(damaged)?;
    let mut gossip = match text {
        None => Gossip::new(bus_config(config), seed, now),
        Some(text) => {
            let nodes = NodesConf::parse(text).map_err(damaged)?;
            check_owner(&nodes, config.address)?;
            check_name(text, &config.name)?;
            Gossip::restore(bus_config(config), nodes, seed, now).map_err(damaged)?
        }
    };
    // The first saved state must already have the address of this process.
    gossip.options_changed(now);
    let options = Options::new(Timing::shoal(config.timeout));
    let mut coordinator = Coordinator::new(gossip, options, seed, now);
    coordinator.support_voters(text, !seed).map_err(damaged)?;
    Ok(coordinator)
}

/// Returns the state to save, from which [`coordinator`] restores the process.
pub(crate) fn state(config: &Config, coordinator: &mut Coordinator) -> String {
    let text = coordinator.text_to_save(Dialect::default());
    let name = hash_of_name(&config.name);
    format!("{} {NAME_VARIABLE} {name}\n", text.trim_end())
}

fn bus_config(config: &Config) -> shoal_gossip::Config {
    let port = config.address.port();
    let mut bus = shoal_gossip::Config::new(port, port);
    bus.announce.ip = Some(config.address.ip().to_string());
    bus.node_timeout = config.timeout;
    bus.cluster = ClusterTag::of_name(&config.name);
    bus.require_full_coverage = false;
    // A group is small enough for every process to ping every other.
    bus.rosters = false;
    bus.timing.ping_interval = Some(config.timeout / 4);
    // A forgotten process may only be cut off, and must be able to return.
    bus.timing.blacklist_ttl = config.timeout;
    bus.limits.nodes_max = MAX_NODES;
    bus.limits.inbound_links_max = MAX_INBOUND_LINKS;
    if let Some(secret) = &config.secret {
        bus.auth.mode = ClusterAuth::Require;
        bus.auth.secrets.push(secret.clone());
    }
    bus
}

/// Mixes the address and the time into `seed`. With a repeated seed, a process that has lost its
/// state would regain its ID, and count as a voter that it no longer is.
fn unique_seed(seed: u64, address: SocketAddr, now: Now) -> u64 {
    let address = address.to_string();
    fnv(seed, address.bytes().chain(now.unix_micros.to_le_bytes()))
}

fn hash_of_name(name: &str) -> String {
    const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    format!("{:016x}", fnv(FNV_OFFSET_BASIS, name.bytes()))
}

fn fnv(seed: u64, bytes: impl Iterator<Item = u8>) -> u64 {
    const FNV_PRIME: u64 = 0x0100_0000_01b3;
    bytes.fold(seed, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME)
    })
}

/// Refuses a copy of another process's state, with which one voter could vote twice.
fn check_owner(nodes: &NodesConf, address: SocketAddr) -> Result<(), StartError> {
    let line = nodes.myself().ok_or_else(|| damaged("no own line"))?;
    let owner = SocketAddr::new(line.ip.as_str().parse().map_err(damaged)?, line.cport);
    if owner == address {
        Ok(())
    } else {
        Err(StartError::ForeignState(owner))
    }
}

/// Refuses the state of another group, whose members would admit this process by its ID alone. The
/// state of an earlier release has no name.
fn check_name(state: &str, name: &str) -> Result<(), StartError> {
    let words = state.lines().next_back().unwrap_or_default().split(' ');
    match words.skip_while(|word| *word != NAME_VARIABLE).nth(1) {
        Some(stored) if stored != hash_of_name(name) => Err(StartError::OtherGroup),
        _ => Ok(()),
    }
}

fn damaged(reason: impl Display) -> StartError {
    StartError::DamagedState(reason.to_string())
}
