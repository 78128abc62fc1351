//! The servers of a live source, and the checks that a scan of them finds all keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use shoal_observer::Info;
use shoal_observer::reply::text_of;
use shoal_slots::{Address, DatabaseSet, Slot, SlotMap, SlotSet};

use super::info::{NOT_IN_SYNC, evicted_keys, incomplete_data_error, predates_functions};
use super::keyspace::{Keyspace, reported_databases};
use crate::connection::Connection;
use crate::io::Io;
use crate::link::{Link, LinkError};
use crate::origin::Origin;
use crate::probe::{is_in_cluster, slot_map};
use crate::writer::parse_libraries;

/// The advice for a failure to find or to open the primary of Sentinels.
pub const SENTINEL_ADVICE: &str =
    "Run the command again when the primary and a majority of the Sentinels are available";

/// One server, or the primaries of a cluster, at one time.
#[derive(Debug)]
pub(super) struct Servers {
    nodes: Vec<(Address, Info)>,
    /// The databases that each of `nodes` lists in `INFO`, if it has a Keyspace section.
    reported: Vec<Option<Vec<(u32, u64)>>>,
    /// One message for each reason why a scan may miss keys unnoticed.
    pub(super) unchecked: Vec<String>,
    /// One message for each other check that a server's replies did not allow.
    pub(super) warnings: Vec<String>,
    /// For each primary of a cluster, the statistics that change if keys move away and back.
    moves: Vec<[Option<String>; 2]>,
    /// The reason why databases other than 0 may have keys that were not found.
    gap: Option<String>,
    /// The slot map of a cluster; empty for a standalone server.
    slots: SlotMap,
    /// The unsharded databases of a cluster.
    pub(super) unsharded: DatabaseSet,
    /// The databases with keys, lowest first.
    pub(super) databases: Vec<SourceDatabase>,
}

/// One database on one source server, which is the unit that a `SCAN` iterates over.
#[derive(Clone, Debug)]
pub(super) struct SourceDatabase {
    pub(super) node: Address,
    /// The server's `run_id`. It changes on restart, which invalidates saved cursors.
    pub(super) run_id: String,
    pub(super) database: u32,
    pub(super) keys: u64,
}

impl SourceDatabase {
    /// Returns the identifier of this database in the state file.
    pub(super) fn text(&self) -> String {
        format!("{} {} {}", self.node_text(), self.run_id, self.database)
    }

    /// Returns the server's address as state files have it.
    fn node_text(&self) -> String {
        match &self.node {
            Address { host, port } if host.contains(':') => format!("[{host}]:{port}"),
            node => node.to_string(),
        }
    }
}

impl Servers {
    /// Like [`Self::open`], for the `primary` that Sentinels have confirmed.
    pub(super) async fn open_primary(io: &Io, primary: &Address) -> Result<Self, String> {
        let servers = Self::open(io, primary).await?;
        if (servers.nodes().iter()).any(|(_, info)| info.get("role") == Some("slave")) {
            return Err(format!(
                "The Sentinels report {primary} as the primary, but it is a replica"
            ));
        }
        Ok(servers)
    }

    /// Finds the primaries. [`Source::of_servers`](super::Source::of_servers) reads their keys.
    ///
    /// # Errors
    /// Fails if a server cannot be reached, or if a scan could miss part of the data.
    pub(super) async fn open(io: &Io, seed: &Address) -> Result<Self, String> {
        let with_context = |failure: LinkError| format!("{seed}: {failure}");
        let mut link = Connection::open(io, seed);
        let info = Info::from(
            &link
                .request(&["INFO", "cluster"])
                .await
                .map_err(with_context)?,
        );
        let is_cluster = is_in_cluster(&mut link, &info)
            .await
            .map_err(with_context)?;
        let (mut slots, mut addresses) = (SlotMap::new(), vec![seed.clone()]);
        let mut unsharded = DatabaseSet::default();
        if is_cluster {
            let info = link.request(&["CLUSTER", "INFO"]).await.ok();
            unsharded =
                DatabaseSet::from_cluster_info(&info.as_ref().map(text_of).unwrap_or_default());
            slots = slot_map(&mut link, &seed.host)
                .await
                .map_err(with_context)?;
            addresses = slots.primaries().cloned().collect();
            if addresses.is_empty() {
                return Err(format!("The source cluster at {seed} serves no slots"));
            }
        }
        let (mut nodes, mut reported, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
        let (mut all_unchecked, mut moves) = (Vec::new(), Vec::new());
        for node in addresses {
            let mut link = Connection::open(io, &node);
            let with_context = |failure: LinkError| format!("{node}: {failure}");
            let text = text_of(&link.request(&["INFO"]).await.map_err(with_context)?);
            reported.push(reported_databases(&text));
            let info = Info::new(text);
            let mut unchecked = Vec::new();
            let mut reason = incomplete_data_error(&info);
            if reason.is_none() && info.get("role").is_none() {
                reason = role_error(&mut link, &mut unchecked).await;
            }
            if is_cluster && reason.is_none() {
                reason = incomplete_cluster_error(&mut link, &mut unchecked).await;
            }
            if let Some(reason) = reason {
                return Err(format!("The source {node} {reason}"));
            }
            if is_cluster {
                moves.push(move_statistics(&mut link).await);
            }
            if info.get("shoal_version").is_some() && lacks_all_keys(&mut link).await {
                unchecked.push("hides keys that the user may not read".into());
            }
            let warning = |what| format!("Cannot check whether the source {node} {what}");
            if info.get("evicted_keys").is_none() {
                warnings.push(warning("evicts keys (INFO has no evicted_keys)".into()));
            }
            all_unchecked.extend(unchecked.into_iter().map(warning));
            nodes.push((node, info));
        }
        Ok(Self {
            nodes,
            reported,
            unchecked: all_unchecked,
            warnings,
            moves,
            gap: None,
            slots,
            unsharded,
            databases: Vec::new(),
        })
    }

    /// Searches the primaries for databases with keys.
    pub(super) async fn find_databases(mut self, io: &Io) -> Result<Self, String> {
        let mut source_dbs = Vec::new();
        for ((node, info), reported) in self.nodes.iter().zip(&self.reported) {
            let link = Connection::open(io, node);
            let found = Keyspace::search(link, reported.as_deref()).await;
            let found = found.map_err(|failure| format!("{node}: {failure}"))?;
            if let Some(gap) = found.gap {
                self.gap = Some(format!(
                    "Cannot list the databases of the source {node}: {gap}. Permit SELECT, or copy \
                     only database 0 with --databases skip"
                ));
            }
            source_dbs.extend(
                found
                    .counts
                    .into_iter()
                    .map(|(database, keys)| SourceDatabase {
                        node: node.clone(),
                        run_id: info.get("run_id").unwrap_or_default().to_owned(),
                        database,
                        keys,
                    }),
            );
        }
        source_dbs.sort_by_key(|source_db| (source_db.database, source_db.node_text()));
        self.databases = source_dbs;
        Ok(self)
    }

    /// Returns the reason why databases other than 0 may have keys that were not found.
    pub(super) fn gap(&self) -> Option<&str> {
        self.gap.as_deref()
    }

    pub(super) const fn has_keys(&self) -> bool {
        !self.databases.is_empty()
    }

    /// Returns a primary whose `INFO` has no Keyspace section.
    pub(super) fn node_without_key_counts(&self) -> Option<&Address> {
        let index = self.reported.iter().position(Option::is_none)?;
        Some(&self.nodes[index].0)
    }

    /// Returns each primary with its reply to `INFO`.
    pub(super) fn nodes(&self) -> &[(Address, Info)] {
        &self.nodes
    }

    /// Returns the slot map, which is empty for a standalone server.
    pub(super) const fn slots(&self) -> &SlotMap {
        &self.slots
    }

    /// Returns all primaries and replicas of a cluster.
    pub(super) fn members(&self) -> BTreeSet<Address> {
        let ranges = self.slots.ranges();
        let replicas = ranges.flat_map(|(range, _)| self.slots.replicas(*range.start()));
        self.slots.primaries().chain(replicas).cloned().collect()
    }

    /// Returns the standalone server, or one primary of the cluster.
    pub(super) fn first_node(&self) -> &Address {
        &self.nodes[0].0
    }

    /// Returns whether every key has kept its slot and its primary since `earlier`.
    pub(super) fn has_layout_of(&self, earlier: &Self) -> bool {
        if self.slots.covered() == 0 {
            return self.first_node() == earlier.first_node();
        }
        self.unsharded == earlier.unsharded
            && self.moves == earlier.moves
            && Slot::all().all(|slot| self.slots.primary(slot) == earlier.slots.primary(slot))
    }

    pub(super) fn origin(&self) -> Origin {
        Origin::of(self.nodes.iter().map(|(_, info)| info))
    }

    /// Returns the sum of the source servers' `evicted_keys` counters, as read by [`Self::open`].
    pub(super) fn evicted_keys(&self) -> u64 {
        self.nodes.iter().map(|(_, info)| evicted_keys(info)).sum()
    }

    /// Returns the distinct function libraries of all primaries.
    pub(super) async fn functions(&self, io: &Io) -> Result<Vec<Bytes>, String> {
        let mut libraries: Vec<Bytes> = Vec::new();
        for (node, info) in &self.nodes {
            if predates_functions(info) {
                continue;
            }
            let mut link = Connection::open(io, node);
            let reply = link.request(&["FUNCTION", "LIST", "WITHCODE"]).await;
            let reply = reply.map_err(|failure| format!("FUNCTION LIST on {node}: {failure}"))?;
            let list = parse_libraries(&reply);
            let list = list.ok_or_else(|| format!("FUNCTION LIST on {node}: unexpected reply"))?;
            for code in list {
                if !libraries.contains(&code) {
                    libraries.push(code);
                }
            }
        }
        Ok(libraries)
    }
}

/// Returns the slots that `primary` serves in `map`.
pub(super) fn slots_of(map: &SlotMap, primary: &Address) -> SlotSet {
    let served = map.ranges().filter(|(_, owner)| *owner == primary);
    served.map(|(range, _)| range).collect()
}

/// Returns a primary's config epoch, which rises when it gains a slot, and its statistics of
/// `MIGRATE`, which also show a migration that was undone.
async fn move_statistics(link: &mut Connection) -> [Option<String>; 2] {
    let mut field = async |args, name| Some(link.info(args).await.ok()?.get(name)?.to_owned());
    [
        field(&["CLUSTER", "INFO"], "cluster_my_epoch").await,
        field(&["INFO", "commandstats"], "cmdstat_migrate").await,
    ]
}

/// Returns whether the user is restricted to some keys. Shoal's `SCAN` can omit the others.
async fn lacks_all_keys(link: &mut Connection) -> bool {
    let name = format!("{:016x}", link.io.random());
    let reply = link.request(&["PTTL", &name]).await;
    reply.is_err_and(|failure| failure.is("NOPERM") && failure.to_string().contains("to access"))
}

/// Returns an error message if `ROLE` shows a replica that is not in sync. Adds the check to
/// `unchecked` if the server denies the command.
async fn role_error(link: &mut Connection, unchecked: &mut Vec<String>) -> Option<&'static str> {
    let reply = link.request(&["ROLE"]).await;
    let what = |failure: &LinkError| format!("is a replica that is not in sync ({failure})");
    let reply = reply.inspect_err(|it| unchecked.push(what(it))).ok()?;
    let [role, _, _, state, ..] = reply.as_items()? else {
        return None;
    };
    (text_of(role) == "slave" && text_of(state) != "connected").then_some(NOT_IN_SYNC)
}

/// Returns an error message if scanning the cluster's primaries could miss keys, because the
/// cluster is down or a slot is migrating. Adds the checks that the server denies to `unchecked`.
async fn incomplete_cluster_error(
    link: &mut Connection,
    unchecked: &mut Vec<String>,
) -> Option<&'static str> {
    match link.request(&["CLUSTER", "INFO"]).await {
        Ok(state) if Info::from(&state).get("cluster_state") == Some("fail") => {
            return Some("reports that its cluster is down. Run the command again when it is up");
        }
        Ok(_) => {}
        Err(failure) => unchecked.push(format!("is in a cluster that is down ({failure})")),
    }
    // Search the raw reply for the marker of a migrating slot, so that the check also works on
    // lines that the `CLUSTER NODES` parser would reject.
    let nodes = link.request(&["CLUSTER", "NODES"]).await;
    let what = |failure: &LinkError| format!("is migrating a slot ({failure})");
    let nodes = nodes.inspect_err(|it| unchecked.push(what(it))).ok()?;
    text_of(&nodes)
        .contains("->-")
        .then_some("is migrating a slot. Finish the migration, then run the command again")
}
