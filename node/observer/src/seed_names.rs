//! Derives the names of members from the host names in `cluster-seeds`.
//!
//! Nodes that share one configuration file announce no hostname, so `CLUSTER NODES` has only their
//! IP addresses. The file names their machines in `cluster-seeds`, and the driver resolves those.

use core::net::IpAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::{Instant, NodeId, UnresolvedAddress};

use crate::settings::Settings;
use crate::topology::Topology;

/// The maximum number of seeds that are kept.
const SEEDS_MAX: usize = 64;
/// The minimum time between two lookups of a name, which can move to a new machine.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// The host names in `cluster-seeds`, and their addresses.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeedNames {
    hosts: BTreeMap<String, Host>,
}

#[derive(Clone, Debug, Default)]
struct Host {
    /// The client ports with which the name is listed.
    ports: BTreeSet<u16>,
    addresses: Vec<IpAddr>,
    lookup: Lookup,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Lookup {
    #[default]
    Due,
    Running,
    EndedAt(Instant),
}

impl SeedNames {
    /// Replaces the names with those in the settings of `nodes`, each given with its client port.
    pub(crate) fn update<'a>(
        &mut self,
        now: Instant,
        nodes: impl Iterator<Item = (u16, &'a Settings)>,
    ) {
        let lists = nodes.filter_map(|(port, node)| Some((port, node.get("cluster-seeds")?)));
        let seeds = BTreeSet::from_iter(lists)
            .into_iter()
            .flat_map(|(own_port, list)| named_seeds(list, own_port));
        let mut previous = core::mem::take(&mut self.hosts);
        for (name, port) in BTreeSet::from_iter(seeds).into_iter().take(SEEDS_MAX) {
            let host = self.hosts.entry(name).or_insert_with_key(|name| Host {
                ports: BTreeSet::new(),
                ..previous.remove(name).unwrap_or_default()
            });
            host.ports.insert(port);
            if matches!(host.lookup, Lookup::EndedAt(end) if now >= end + LOOKUP_INTERVAL) {
                host.lookup = Lookup::Due;
            }
        }
    }

    /// Returns a name that needs a lookup, and records that the lookup is running.
    pub(crate) fn poll_lookup(&mut self) -> Option<String> {
        let mut hosts = self.hosts.iter_mut();
        let (name, host) = hosts.find(|(_, host)| host.lookup == Lookup::Due)?;
        host.lookup = Lookup::Running;
        Some(name.clone())
    }

    /// Records the result of a lookup. After a failure, the name keeps its earlier addresses.
    pub(crate) fn record(&mut self, now: Instant, name: &str, addresses: Vec<IpAddr>) {
        let Some(host) = self.hosts.get_mut(name) else {
            return;
        };
        host.lookup = Lookup::EndedAt(now);
        if !addresses.is_empty() {
            host.addresses = addresses;
        }
    }

    /// Returns the name of each member whose address is the only one in `lines` that a seed
    /// resolves to. A name for several addresses, such as that of a service, names no member.
    pub(crate) fn of_members(&self, lines: &Topology) -> BTreeMap<NodeId, &str> {
        let mut members = BTreeMap::<(IpAddr, u16), Vec<NodeId>>::new();
        for line in lines.values() {
            if let Ok(ip) = line.ip.as_str().parse() {
                members.entry((ip, line.port)).or_default().push(line.id);
            }
        }
        let mut names = BTreeMap::new();
        for (name, host) in &self.hosts {
            let matches = members
                .iter()
                .filter(|((ip, port), _)| host.addresses.contains(ip) && host.ports.contains(port));
            if let [(_, ids)] = Vec::from_iter(matches)[..] {
                names.extend(ids.iter().map(|id| (*id, name.as_str())));
            }
        }
        names
    }
}

/// Returns the host and the port of each entry of `cluster-seeds` that is not an IP address.
fn named_seeds(list: &str, own_port: u16) -> impl Iterator<Item = (String, u16)> {
    list.split(' ')
        .filter_map(|entry| UnresolvedAddress::parse(entry.as_bytes()))
        .filter(|seed| seed.host.parse::<IpAddr>().is_err())
        .map(move |seed| (seed.host, if seed.port == 0 { own_port } else { seed.port }))
}
