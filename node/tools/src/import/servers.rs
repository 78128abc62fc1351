//! A live source: one server, or the primaries of a cluster, read with `SCAN` and `DUMP`.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use shoal_archive::piece::{PIECE_LEN, Piece, split};
use shoal_archive::slot_map;
use shoal_archive::writer::Refusal;
use shoal_observer::Info;
use shoal_rdb::VERSION_WITH_FIELD_TTLS;
use shoal_resp::{Frame, write_command};
use shoal_slots::{DatabaseSet, Slot, SlotMap, SlotSet};

use super::entry::{Entry, expires_in};
use super::functions;
use super::info::{NOT_IN_SYNC, evicted_keys, incomplete_data_error, predates_functions};
use super::keyspace::{self, Keyspace};
use super::large_read::{LargeRead, Next};
use super::scan::Scan;
use super::source::{Batch, KeyError, Position, VERSION, convert_payload};
use super::target::{connect, connect_seed};
use crate::remote::sentinels::Sentinels;
use crate::remote::{Access, Address, Client, Failure, text_of};

/// The source servers of an import. Their databases are scanned one at a time.
pub(super) struct Servers {
    access: Access,
    nodes: Vec<(Address, Info)>,
    /// The databases that each of `nodes` lists in `INFO`, if it has a Keyspace section.
    reported: Vec<Option<Vec<(u32, u64)>>>,
    /// One message for each check that a server's replies did not allow.
    pub(super) warnings: Vec<String>,
    /// The reason why databases other than 0 may have keys that were not found.
    gap: Option<String>,
    /// Whether [`Self::find_databases`] has found any key.
    has_keys: bool,
    /// The slot map of a cluster; empty for a standalone server.
    slots: SlotMap,
    pub(super) unsharded: DatabaseSet,
    /// The databases that are still to be read, lowest first. The first one is being read.
    source_dbs: VecDeque<SourceDatabase>,
    /// The connection for the first of `source_dbs`, with its database selected.
    client: Option<Client>,
    scan: Scan,
    /// The keys of the scan's last group that are still to be read in ranges.
    large: Vec<LargeRead>,
}

/// One database on one source server, which is the unit that a `SCAN` iterates over.
#[derive(Clone, Debug)]
struct SourceDatabase {
    node: Address,
    /// The server's `run_id`. It changes on restart, which invalidates saved cursors.
    run_id: String,
    database: u32,
    keys: u64,
}

impl Servers {
    /// Connects to the primary that `sentinels` confirm.
    pub(super) async fn open_primary(
        sentinels: &mut Sentinels,
        access: &Access,
    ) -> Result<Self, String> {
        let primary = sentinels.confirmed_primary().await?;
        let servers = Self::open(access.clone(), &primary).await?;
        if (servers.nodes().iter()).any(|(_, info)| info.get("role") == Some("slave")) {
            return Err(format!(
                "The Sentinels report {primary} as the primary, but it is a replica"
            ));
        }
        Ok(servers)
    }

    /// Finds the primaries. Call [`Self::find_databases`] before reading keys.
    ///
    /// # Errors
    /// Fails if a server cannot be reached, or if a scan could miss part of the data.
    pub(super) async fn open(access: Access, seed: &Address) -> Result<Self, String> {
        let (mut client, is_cluster) = connect_seed(&access, seed).await?;
        let (mut slots, mut addresses) = (SlotMap::new(), vec![seed.clone()]);
        let mut unsharded = DatabaseSet::default();
        if is_cluster {
            let info = client.query(&["CLUSTER", "INFO"]).await;
            unsharded = DatabaseSet::from_cluster_info(&info.unwrap_or_default());
            let map = slot_map(&mut client, &seed.host).await;
            slots = map.map_err(|why| format!("{seed}: {why}"))?;
            addresses = slots.primaries().map(Address::from).collect();
            if addresses.is_empty() {
                return Err(format!("The source cluster at {seed} serves no slots"));
            }
        }
        let (mut nodes, mut reported, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
        for node in addresses {
            let mut client = connect(&access, &node).await?;
            let with_context = |failure: Failure| format!("{node}: {failure}");
            let text = client.query(&["INFO"]).await.map_err(with_context)?;
            reported.push(keyspace::reported(&text));
            let info = Info::new(text);
            let mut unchecked = Vec::new();
            let mut reason = incomplete_data_error(&info);
            if reason.is_none() && info.get("role").is_none() {
                reason = role_error(&mut client, &mut unchecked).await;
            }
            if is_cluster && reason.is_none() {
                reason = incomplete_cluster_error(&mut client, &mut unchecked).await;
            }
            if let Some(reason) = reason {
                return Err(format!("The source {node} {reason}"));
            }
            if info.get("evicted_keys").is_none() {
                unchecked.push("evicts keys (INFO has no evicted_keys)".into());
            }
            let warning = |what| format!("Cannot check whether the source {node} {what}");
            warnings.extend(unchecked.into_iter().map(warning));
            nodes.push((node, info));
        }
        Ok(Self {
            access,
            nodes,
            reported,
            warnings,
            gap: None,
            has_keys: false,
            slots,
            unsharded,
            source_dbs: VecDeque::new(),
            client: None,
            scan: Scan::new(),
            large: Vec::new(),
        })
    }

    /// Searches the primaries for databases with keys, which [`Self::next`] then reads.
    pub(super) async fn find_databases(mut self) -> Result<Self, String> {
        let mut source_dbs = Vec::new();
        for ((node, info), reported) in self.nodes.iter().zip(&self.reported) {
            let client = connect(&self.access, node).await?;
            let found = Keyspace::search(client, reported.as_deref()).await;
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
        source_dbs.sort_by_key(|source_db| (source_db.database, source_db.node.to_string()));
        (self.has_keys, self.source_dbs) = (!source_dbs.is_empty(), source_dbs.into());
        Ok(self)
    }

    /// Returns the reason why databases other than 0 may have keys that were not found.
    pub(super) fn gap(&self) -> Option<&str> {
        self.gap.as_deref()
    }

    pub(super) const fn has_keys(&self) -> bool {
        self.has_keys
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

    /// Returns the standalone server, or one primary of the cluster.
    pub(super) fn first_node(&self) -> &Address {
        &self.nodes[0].0
    }

    /// Returns whether every key has the same slot and primary as in `earlier`.
    pub(super) fn has_layout_of(&self, earlier: &Self) -> bool {
        if self.slots.covered() == 0 {
            return self.first_node() == earlier.first_node();
        }
        self.unsharded == earlier.unsharded
            && Slot::all().all(|slot| self.slots.primary(slot) == earlier.slots.primary(slot))
    }

    /// Returns the sum of the source servers' `evicted_keys` counters, as read by [`Self::open`].
    pub(super) fn evicted_keys(&self) -> u64 {
        self.nodes.iter().map(|(_, info)| evicted_keys(info)).sum()
    }

    /// Returns a `(database index, key count)` pair for each database that is still to be read. An
    /// index appears once for each server that has the database.
    pub(super) fn databases(&self) -> Vec<(u32, u64)> {
        let source_dbs = self.source_dbs.iter();
        source_dbs
            .map(|source_db| (source_db.database, source_db.keys))
            .collect()
    }

    pub(super) fn keep_only_db0(&mut self) {
        self.source_dbs.retain(|source_db| source_db.database == 0);
    }

    /// Continues the scan at the `position` that an interrupted import saved. Returns `false` if
    /// the saved cursor is no longer valid, for example because the server has restarted.
    pub(super) fn seek(&mut self, position: &Position) -> bool {
        let Position::Scan { server, cursor } = position else {
            return false;
        };
        // Without a `run_id`, a restart cannot be ruled out.
        let is_same = |it: &SourceDatabase| !it.run_id.is_empty() && it.text() == *server;
        let found = self.source_dbs.iter().position(is_same);
        if let Some(found) = found {
            self.source_dbs.drain(..found);
            (self.client, self.scan) = (None, Scan::at(cursor.clone().into()));
        }
        found.is_some()
    }

    /// Reads the next batch of keys and values. Returns `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>, String> {
        while let Some(source_db) = self.source_dbs.front() {
            let scan = &mut self.scan;
            if scan.is_done() && self.large.is_empty() {
                self.source_dbs.pop_front();
                (self.client, *scan) = (None, Scan::new());
                continue;
            }
            let with_context = |failure: Failure| {
                let node = &source_db.node;
                format!("{node}: {failure}. Run the same command to resume the import")
            };
            let mut client = match self.client.take() {
                Some(client) => client,
                None => {
                    let mut client = connect(&self.access, &source_db.node).await?;
                    if source_db.database != 0 {
                        let database = source_db.database.to_string();
                        client
                            .query(&["SELECT", &database])
                            .await
                            .map_err(with_context)?;
                    }
                    client
                }
            };
            let batch = source_db.read(&mut client, scan, &mut self.large).await;
            let batch = batch.map_err(with_context)?;
            self.client = Some(client);
            if batch.read > 0 || !batch.entries.is_empty() {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Returns the distinct function libraries of all primaries.
    pub(super) async fn functions(&self) -> Result<Vec<Bytes>, String> {
        let mut libraries: Vec<Bytes> = Vec::new();
        for (node, info) in &self.nodes {
            if predates_functions(info) {
                continue;
            }
            let mut client = connect(&self.access, node).await?;
            let reply = client.query_frame(&functions::LIST).await;
            let reply = reply.map_err(|failure| format!("FUNCTION LIST on {node}: {failure}"))?;
            let list = functions::parse_list(&reply);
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
    let served = map.ranges().filter(|it| Address::from(it.1) == *primary);
    served.map(|(range, _)| range).collect()
}

/// Returns all primaries and replicas in `map`.
pub(super) fn members(map: &SlotMap) -> Vec<Address> {
    let replicas = map.ranges().flat_map(|it| map.replicas(*it.0.start()));
    let members = BTreeSet::from_iter(map.primaries().chain(replicas));
    members.into_iter().map(Address::from).collect()
}

/// Returns an error message if `ROLE` shows a replica that is not in sync. Adds the check to
/// `unchecked` if the server denies the command.
async fn role_error(client: &mut Client, unchecked: &mut Vec<String>) -> Option<&'static str> {
    let reply = client.query_frame(&["ROLE"]).await;
    let what = |failure: &Failure| format!("is a replica that is not in sync ({failure})");
    let reply = reply.inspect_err(|it| unchecked.push(what(it))).ok()?;
    let [role, _, _, state, ..] = reply.as_items()? else {
        return None;
    };
    (text_of(role) == "slave" && text_of(state) != "connected").then_some(NOT_IN_SYNC)
}

/// Returns an error message if scanning the cluster's primaries could miss keys, because the
/// cluster is down or a slot is migrating. Adds the checks that the server denies to `unchecked`.
async fn incomplete_cluster_error(
    client: &mut Client,
    unchecked: &mut Vec<String>,
) -> Option<&'static str> {
    match client.info(&["CLUSTER", "INFO"]).await {
        Ok(state) if state.get("cluster_state") == Some("fail") => {
            return Some("reports that its cluster is down. Run the command again when it is up");
        }
        Ok(_) => {}
        Err(failure) => unchecked.push(format!("is in a cluster that is down ({failure})")),
    }
    // Search the raw reply for the marker of a migrating slot, so that the check also works on
    // lines that the `CLUSTER NODES` parser would reject.
    let nodes = client.query(&["CLUSTER", "NODES"]).await;
    let what = |failure: &Failure| format!("is migrating a slot ({failure})");
    let nodes = nodes.inspect_err(|it| unchecked.push(what(it))).ok()?;
    nodes
        .contains("->-")
        .then_some("is migrating a slot. Finish the migration, then run the command again")
}

/// Returns the replies to `PTTL` and `DUMP` for each key.
async fn dump(client: &mut Client, keys: &[Bytes]) -> Result<Vec<Frame>, Failure> {
    let mut request = Vec::new();
    for key in keys {
        // Send `PTTL` before `DUMP`, so that `DUMP` is the last command of the pipeline.
        // This matters for a huge value, which is requested alone. Its `DUMP` reply can
        // push the server over `maxmemory`, and the server would then evict keys before it
        // runs a following `PTTL`.
        write_command(&mut request, &[b"PTTL", key]);
        write_command(&mut request, &[b"DUMP", key]);
    }
    client.exchange(&request, 2 * keys.len()).await
}

impl SourceDatabase {
    /// Returns the identifier of this database in the state file.
    fn text(&self) -> String {
        format!("{} {} {}", self.node, self.run_id, self.database)
    }

    /// Reads the next piece of one of the `large` keys, or else the next keys of `scan`.
    async fn read(
        &self,
        client: &mut Client,
        scan: &mut Scan,
        large: &mut Vec<LargeRead>,
    ) -> Result<Batch, Failure> {
        if let Some(mut read) = large.pop() {
            let mut batch = self.batch(&scan.cursor, Vec::new(), &[])?;
            match read.next(client).await? {
                Next::Piece(entry) => {
                    batch.read = Piece::ends_key(&entry.payload).into();
                    large.extend((batch.read == 0).then_some(read));
                    batch.entries.push(entry);
                }
                Next::Gone => batch.read = 1,
                Next::NeedsDump(key) => {
                    let keys = vec![key];
                    let frames = dump(client, &keys).await?;
                    batch = self.batch(&scan.cursor, keys, &frames)?;
                }
            }
            return Ok(batch);
        }
        let mut keys = scan.next_keys(client).await?;
        let in_ranges = |key| LargeRead::new(self.database, key, scan.budget);
        if scan.is_large {
            large.extend(keys.drain(..).map(in_ranges));
        }
        let mut frames = dump(client, &keys).await?;
        for at in (0..keys.len()).rev() {
            let refusal = frames[2 * at + 1].as_error().map(Refusal::of);
            if matches!(refusal, Some(Refusal::Full | Refusal::Invalid)) {
                frames.drain(2 * at..2 * at + 2);
                large.push(in_ranges(keys.remove(at)));
            }
        }
        self.batch(&scan.cursor, keys, &frames)
    }

    /// Builds a batch from `frames`, the replies to `PTTL` and `DUMP` for each of `keys`. `cursor`
    /// is the cursor of the `SCAN` call that returned those keys.
    fn batch(&self, cursor: &[u8], keys: Vec<Bytes>, frames: &[Frame]) -> Result<Batch, Failure> {
        let (mut entries, mut refused) = (Vec::with_capacity(keys.len()), Vec::new());
        let read = keys.len();
        for (key, frames) in keys.into_iter().zip(frames.chunks(2)) {
            let (payload, expires) = match frames {
                // Skip a key that has expired or was deleted since `SCAN`, possibly between `PTTL`
                // and `DUMP`.
                [_, Frame::Null] | [Frame::Integer(-2), _] => continue,
                [Frame::Integer(expires), Frame::Bulk(payload)] => (payload, *expires),
                other => {
                    let mut errors = other.iter().filter_map(Frame::as_error);
                    let error = String::from_utf8_lossy(errors.next().unwrap_or_default());
                    return Err(Failure::Refused(error.into()));
                }
            };
            let entry = |payload| Entry {
                database: self.database,
                key: key.clone(),
                payload,
                expires: expires_in(expires),
            };
            let added = match split(payload, PIECE_LEN) {
                Some(pieces) => (pieces.collect::<Result<Vec<_>, _>>())
                    .map(|all| entries.extend(all.into_iter().map(Bytes::from).map(entry)))
                    .map_err(|error| error.to_string()),
                None => convert_payload(payload, [VERSION, VERSION_WITH_FIELD_TTLS])
                    .map(|it| entries.push(entry(it))),
            };
            if let Err(why) = added {
                refused.push(KeyError::new(self.database, &key, &why));
            }
        }
        // Record the cursor that returned these keys as the resume position, not the next cursor.
        // This batch may hold only some of the keys from that `SCAN` call, so a resumed import must
        // repeat the call.
        Ok(Batch {
            entries,
            refused,
            read: read as u64,
            position: Position::Scan {
                server: self.text(),
                cursor: String::from_utf8_lossy(cursor).into_owned(),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use shoal_rdb::dump;

    use super::*;

    #[test]
    fn import_skips_a_key_that_no_longer_exists_according_to_pttl() {
        let source_db = SourceDatabase {
            node: Address::local(6379),
            run_id: String::new(),
            database: 0,
            keys: 0,
        };
        let value = || Frame::Bulk(dump::string(b"x", VERSION, false).into());
        let frames = [Frame::Integer(-2), value(), Frame::Integer(-1), value()];
        let keys = vec!["gone".into(), "there".into()];
        let batch = source_db.batch(b"0", keys, &frames).unwrap();
        let entries = batch
            .entries
            .iter()
            .map(|entry| (&entry.key[..], entry.expires));
        assert_eq!(entries.collect::<Vec<_>>(), [(&b"there"[..], None)]);
    }
}
