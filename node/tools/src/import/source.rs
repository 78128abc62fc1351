//! Opens the source of an import.

use std::collections::BTreeSet;
use std::path::Path;

use shoal_archive::import::{Network, SENTINEL_ADVICE, Servers};
use shoal_platform::clock::unix_micros;
use shoal_slots::{SlotMap, SlotSet};

use super::snapshot::Snapshot;
use super::target::connect;
use crate::remote::sentinels::Sentinels;
use crate::remote::{Access, Address, Client, Endpoint};

pub(super) type Source = shoal_archive::import::Source<Access>;

/// The way to find the current primaries of a live source.
pub(super) enum Seed {
    /// A standalone server, or any node of a cluster.
    Node(Address),
    Sentinels(Box<Sentinels>),
}

impl Seed {
    /// Finds the primaries and their databases.
    pub(super) async fn open(&mut self, access: Access) -> Result<Source, String> {
        let servers = match self {
            Self::Node(address) => Servers::open(&access, &address.clone().into()).await?,
            Self::Sentinels(sentinels) => {
                let servers = open_primary(sentinels, &access).await;
                servers.map_err(|why| format!("{why}. {SENTINEL_ADVICE}"))?
            }
        };
        Source::of_servers(access, servers).await
    }
}

impl Network for Access {
    type Link = Client;

    async fn connect(&self, address: &shoal_slots::Address) -> Result<Client, String> {
        connect(self, &address.into()).await
    }

    fn now_ms(&self) -> i64 {
        now_ms()
    }
}

pub(super) fn now_ms() -> i64 {
    i64::try_from(unix_micros() / 1000).unwrap_or(i64::MAX)
}

/// Connects to the primary that `sentinels` confirm.
pub(super) async fn open_primary(
    sentinels: &mut Sentinels,
    access: &Access,
) -> Result<Servers, String> {
    Servers::open_primary(access, &sentinels.confirmed_primary().await?.into()).await
}

/// Returns `true` if `text` looks like a path, and not like the address of a server.
pub(super) fn is_file(text: &str) -> bool {
    let is_path = text.contains('/') || text.ends_with(".rdb");
    // A directory is never a source, so its name must not hide an address such as `7000`.
    let is_address = Path::new(text).is_dir() && text.parse::<Endpoint>().is_ok();
    (Path::new(text).exists() && !is_address) || (is_path && !text.contains("://"))
}

pub(super) fn open_file(path: &Path) -> Result<Source, String> {
    if path.is_dir() {
        return Err(format!(
            "{} is a directory. Specify an RDB file, or load a backup with 'shoal restore'. To \
             import an AOF, start a server that loads it, and import from that server",
            path.display()
        ));
    }
    Ok(Source::of_files(Box::new(Snapshot::of_file(path)?)))
}

/// Returns the slots that `primary` serves in `map`.
pub(super) fn slots_of(map: &SlotMap, primary: &Address) -> SlotSet {
    let ranges = map.ranges();
    let served = ranges.filter(|(_, owner)| Address::from(*owner) == *primary);
    served.map(|(range, _)| range).collect()
}

/// Returns all primaries and replicas in `map`.
pub(super) fn members(map: &SlotMap) -> Vec<Address> {
    let replicas = map.ranges().flat_map(|it| map.replicas(*it.0.start()));
    let members = BTreeSet::from_iter(map.primaries().chain(replicas));
    members.into_iter().map(Address::from).collect()
}
