//! A live source: one server, or the primaries of a cluster, read with `SCAN` and `DUMP`.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_observer::Info;
use shoal_rdb::{VERSION_WITH_TIMED_FIELDS, dump};
use shoal_resp::{Frame, write_command};
use shoal_slots::{Slot, SlotMap};

use super::budget::Budget;
use super::entry::Entry;
use super::functions;
use super::info::{evicted_keys, free_memory, incompleteness, predates_functions};
use super::source::{Batch, PAYLOAD_MAX, Position, TOO_LONG, VERSION, refusal};
use super::target::{connect, connect_seed, slot_map};
use crate::remote::{Access, Address, Client, Failure};

/// The largest COUNT of a SCAN.
const KEYS: u64 = 1000;
/// The bytes of the budget that SCAN may use for each key name.
const NAME_BYTES: u64 = 256;

/// The databases of one or more servers, read one after the other.
pub(super) struct Servers {
    access: Access,
    nodes: Vec<(Address, Info)>,
    /// The slot map of a cluster; empty for a standalone server.
    slots: SlotMap,
    /// The databases that are still to be read, lowest first. The first one is being read.
    parts: VecDeque<Part>,
    scan: Scan,
}

struct Scan {
    /// A connection on which the database is selected.
    client: Option<Client>,
    /// The cursor that produced `waiting`.
    cursor: Bytes,
    /// The next cursor; `None` at the end.
    next: Option<Bytes>,
    /// Keys that are still to be read, each with its size in bytes.
    waiting: VecDeque<(Bytes, u64)>,
    budget: Budget,
}

/// A database of a server.
#[derive(Clone, Debug)]
struct Part {
    node: Address,
    /// The server's `run_id`. It changes on restart, which invalidates saved cursors.
    run: String,
    database: u32,
    keys: u64,
}

impl Servers {
    /// Finds the primaries and their databases.
    ///
    /// # Errors
    /// Fails if a server cannot be reached, or if a scan could miss part of the data.
    pub(super) async fn open(access: Access, seed: &Address) -> Result<Self, String> {
        let (mut client, is_cluster) = connect_seed(&access, seed).await?;
        let (mut slots, mut addresses) = (SlotMap::new(), vec![seed.clone()]);
        if is_cluster {
            let map = slot_map(&mut client, &access, seed).await;
            slots = map.map_err(|why| format!("{seed}: {why}"))?;
            addresses = slots.primaries().map(Address::from).collect();
            if addresses.is_empty() {
                return Err(format!("The source cluster at {seed} serves no slots"));
            }
        }
        let (mut nodes, mut parts) = (Vec::new(), Vec::new());
        for node in addresses {
            let mut client = connect(&access, &node).await?;
            let with_context = |failure: Failure| format!("{node}: {failure}");
            let info = client.info(&["INFO"]).await.map_err(with_context)?;
            let mut reason = incompleteness(&info);
            if is_cluster && reason.is_none() {
                reason = cluster_incompleteness(&mut client).await;
            }
            if let Some(reason) = reason {
                return Err(format!("The source {node} {reason}"));
            }
            parts.extend(info.databases().map(|(database, keys)| Part {
                node: node.clone(),
                run: info.get("run_id").unwrap_or_default().to_owned(),
                database,
                keys,
            }));
            nodes.push((node, info));
        }
        parts.sort_by_key(|part| (part.database, part.node.to_string()));
        Ok(Self {
            access,
            nodes,
            slots,
            parts: parts.into(),
            scan: Scan::at(START),
        })
    }

    /// Returns whether every slot has the same primary as in `earlier`.
    pub(super) fn has_layout_of(&self, earlier: &Self) -> bool {
        Slot::all().all(|slot| self.slots.primary(slot) == earlier.slots.primary(slot))
    }

    /// Returns the number of keys that the servers had evicted when they were opened.
    pub(super) fn evicted_keys(&self) -> u64 {
        self.nodes.iter().map(|(_, info)| evicted_keys(info)).sum()
    }

    /// Returns the database number and key count of each remaining [`Part`].
    pub(super) fn databases(&self) -> Vec<(u32, u64)> {
        let parts = self.parts.iter();
        parts.map(|part| (part.database, part.keys)).collect()
    }

    pub(super) fn keep_only_db0(&mut self) {
        self.parts.retain(|part| part.database == 0);
    }

    /// Skips to `position`. Returns `false` if it is no longer valid, as after a server restart.
    pub(super) fn seek(&mut self, position: &Position) -> bool {
        let Position::Scan { server, cursor } = position else {
            return false;
        };
        let found = self.parts.iter().position(|part| part.text() == *server);
        if let Some(found) = found {
            self.parts.drain(..found);
            self.scan = Scan::at(cursor.clone().into());
        }
        found.is_some()
    }

    /// Reads the next batch of keys and values. Returns `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>, String> {
        while let Some(part) = self.parts.front() {
            let scan = &mut self.scan;
            if scan.waiting.is_empty() && scan.next.is_none() {
                self.parts.pop_front();
                *scan = Scan::at(START);
                continue;
            }
            let with_context = |failure: Failure| {
                let node = &part.node;
                format!("{node}: {failure}. Run the same command to resume the import")
            };
            let mut client = match scan.client.take() {
                Some(client) => client,
                None => {
                    let mut client = connect(&self.access, &part.node).await?;
                    if part.database != 0 {
                        let database = part.database.to_string();
                        client
                            .ask(&["SELECT", &database])
                            .await
                            .map_err(with_context)?;
                    }
                    client
                }
            };
            if scan.waiting.is_empty() {
                scan.find_keys(&mut client).await.map_err(with_context)?;
            }
            let keys = scan.take_keys();
            let mut request = Vec::new();
            for key in &keys {
                // DUMP is last: a server evicts before a command, so none may follow a value that
                // exceeds the budget while that value is in the output buffer.
                write_command(&mut request, &[b"PTTL", key]);
                write_command(&mut request, &[b"DUMP", key]);
            }
            let frames = client.exchange(&request, 2 * keys.len()).await;
            let frames = frames.map_err(with_context)?;
            scan.client = Some(client);
            if !keys.is_empty() {
                return part.batch(&scan.cursor, keys, &frames).map(Some);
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
            let reply = client.ask_frame(&functions::LIST).await;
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

/// Returns why the primaries of a cluster may not hold all of its keys, if they may not.
///
/// A server that denies these commands is not checked.
async fn cluster_incompleteness(client: &mut Client) -> Option<&'static str> {
    let state = client.info(&["CLUSTER", "INFO"]).await.unwrap_or_default();
    if state.get("cluster_state") == Some("fail") {
        return Some("reports that its cluster is down. Run the command again when it is up");
    }
    // Search the text, so that the check also works on lines that a parser would reject.
    let nodes = client.ask(&["CLUSTER", "NODES"]).await.unwrap_or_default();
    nodes
        .contains("->-")
        .then_some("is migrating a slot. Finish the migration, then run the command again")
}

impl Scan {
    fn at(cursor: Bytes) -> Self {
        Self {
            client: None,
            next: Some(cursor.clone()),
            cursor,
            waiting: VecDeque::new(),
            budget: Budget::SMALLEST,
        }
    }

    /// Runs one SCAN, measures the keys that it returns, and adapts the budget to the free memory.
    async fn find_keys(&mut self, client: &mut Client) -> Result<(), Failure> {
        let Some(cursor) = self.next.take() else {
            return Ok(());
        };
        let count = KEYS.min(self.budget.bytes() / NAME_BYTES).to_string();
        let mut request = Vec::new();
        write_command(&mut request, &[b"INFO", b"memory"]);
        write_command(
            &mut request,
            &[b"SCAN", &cursor, b"COUNT", count.as_bytes()],
        );
        let mut frames = client.exchange(&request, 2).await?;
        frames.iter().try_for_each(Failure::check)?;
        let unexpected = || Failure::Refused("unexpected reply to SCAN".into());
        let (next, keys) = frames
            .pop()
            .and_then(parse_scan_reply)
            .ok_or_else(unexpected)?;
        let free = frames.first().and_then(|info| free_memory(&info.into()));
        self.budget = Budget { free };

        request.clear();
        for key in &keys {
            Budget::measure(key, &mut request);
        }
        let sizes = client.exchange(&request, keys.len()).await?;
        let sizes = sizes.iter().map(|reply| self.budget.size_in(Some(reply)));
        self.waiting = keys.into_iter().zip(sizes).collect();
        self.cursor = cursor;
        self.next = (next != START).then_some(next);
        Ok(())
    }

    /// Takes the waiting keys whose values fit into the budget, and at least one.
    fn take_keys(&mut self) -> Vec<Bytes> {
        let count = self
            .budget
            .fitting(self.waiting.iter().map(|(_, size)| *size));
        self.waiting.drain(..count).map(|(key, _)| key).collect()
    }
}

/// The cursor that starts a `SCAN`, and that the server returns at its end.
const START: Bytes = Bytes::from_static(b"0");

impl Part {
    /// Returns the identifier of this database in the state file.
    fn text(&self) -> String {
        format!("{} {} {}", self.node, self.run, self.database)
    }

    /// Builds a batch from the replies to PTTL and DUMP for `keys`, which `cursor` produced.
    fn batch(&self, cursor: &[u8], keys: Vec<Bytes>, frames: &[Frame]) -> Result<Batch, String> {
        let (mut entries, mut refused) = (Vec::with_capacity(keys.len()), Vec::new());
        let read = keys.len();
        for (key, frames) in keys.into_iter().zip(frames.chunks(2)) {
            let (payload, expires) = match frames {
                // The key has expired or was deleted, perhaps between the two replies.
                [_, Frame::Null] | [Frame::Integer(-2), _] => continue,
                [_, Frame::Bulk(payload)] if payload.len() > PAYLOAD_MAX => {
                    refused.push(refusal(self.database, &key, TOO_LONG));
                    continue;
                }
                [Frame::Integer(expires), Frame::Bulk(payload)] => (payload, *expires),
                other => {
                    let mut errors = other.iter().filter_map(Frame::as_error);
                    let error = String::from_utf8_lossy(errors.next().unwrap_or_default());
                    return Err(format!("{}: {error}", self.node));
                }
            };
            let lowered = dump::for_version(payload, VERSION)
                .or_else(|_| dump::for_version(payload, VERSION_WITH_TIMED_FIELDS));
            match lowered {
                Ok(lowered) => entries.push(Entry {
                    database: self.database,
                    payload: match lowered {
                        std::borrow::Cow::Borrowed(_) => payload.clone(),
                        std::borrow::Cow::Owned(payload) => payload.into(),
                    },
                    key,
                    expires: Entry::expires_in(expires),
                }),
                Err(error) => refused.push(refusal(self.database, &key, &error.to_string())),
            }
        }
        // A resumed import repeats this cursor, because more of its keys may be waiting.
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

/// Parses a `SCAN` reply into the next cursor and the keys.
fn parse_scan_reply(reply: Frame) -> Option<(Bytes, Vec<Bytes>)> {
    let [cursor, keys] = reply.as_items()? else {
        return None;
    };
    let bytes = |frame: &Frame| match frame {
        Frame::Bulk(bytes) => Some(bytes.clone()),
        _ => None,
    };
    let keys = keys.as_items()?.iter().map(bytes);
    Some((bytes(cursor)?, keys.collect::<Option<_>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_skips_key_that_pttl_reports_missing() {
        let part = Part {
            node: Address::local(6379),
            run: String::new(),
            database: 0,
            keys: 0,
        };
        let value = || Frame::Bulk(dump::string(b"x", VERSION, false).into());
        let frames = [Frame::Integer(-2), value(), Frame::Integer(-1), value()];
        let keys = vec!["gone".into(), "there".into()];
        let batch = part.batch(&START, keys, &frames).unwrap();
        let entries = batch
            .entries
            .iter()
            .map(|entry| (&entry.key[..], entry.expires));
        assert_eq!(entries.collect::<Vec<_>>(), [(&b"there"[..], None)]);
    }
}
