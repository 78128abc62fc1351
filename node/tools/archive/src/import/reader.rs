//! Reads the keys of a live source with `SCAN` and `DUMP`.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_rdb::VERSION_WITH_FIELD_TTLS;
use shoal_resp::{Frame, write_command};

use super::entry::{Entry, expires_in};
use super::large_read::{LargeRead, Next};
use super::scan::Scan;
use super::servers::{Servers, SourceDatabase};
use super::source::{Batch, KeyError, Position, VERSION, convert_payload};
use crate::connection::Connection;
use crate::io::Io;
use crate::link::{Link, LinkError};
use crate::piece::{PIECE_LEN, Piece, split};
use crate::writer::Refusal;

/// A pass over the databases of [`Servers`], which are scanned one at a time.
pub(super) struct Reader {
    /// The handle for the source.
    pub(super) io: Io,
    pub(super) servers: Servers,
    /// The databases that are still to be read, lowest first. The first one is being read.
    source_dbs: VecDeque<SourceDatabase>,
    /// The connection for the first of `source_dbs`, with its database selected.
    link: Option<Connection>,
    scan: Scan,
    /// The keys of the scan's last group that are still to be read in ranges.
    large: Vec<LargeRead>,
}

impl Reader {
    pub(super) fn new(io: Io, servers: Servers) -> Self {
        Self {
            io,
            source_dbs: servers.databases.clone().into(),
            servers,
            link: None,
            scan: Scan::new(),
            large: Vec::new(),
        }
    }

    /// Returns to the first key.
    pub(super) fn rewind(&mut self) {
        self.source_dbs = self.servers.databases.clone().into();
        self.link = None;
        self.scan = Scan::new();
        self.large.clear();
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
            (self.link, self.scan) = (None, Scan::at(cursor.clone().into()));
        }
        found.is_some()
    }

    /// Reads the next batch of keys and values. Returns `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>, String> {
        while let Some(source_db) = self.source_dbs.front() {
            let scan = &mut self.scan;
            if scan.is_done() && self.large.is_empty() {
                self.source_dbs.pop_front();
                (self.link, *scan) = (None, Scan::new());
                continue;
            }
            let with_context = |failure: LinkError| {
                let node = &source_db.node;
                format!("{node}: {failure}. Run the same command to resume the import")
            };
            let mut link = match self.link.take() {
                Some(link) => link,
                None => {
                    let mut link = Connection::open(&self.io, &source_db.node);
                    if source_db.database != 0 {
                        let database = source_db.database.to_string();
                        link.request(&["SELECT", &database])
                            .await
                            .map_err(with_context)?;
                    }
                    link
                }
            };
            let batch = source_db
                .read(&self.io, &mut link, scan, &mut self.large)
                .await;
            let batch = batch.map_err(with_context)?;
            self.link = Some(link);
            if batch.read > 0 || !batch.entries.is_empty() {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }
}

/// Returns the replies to `PTTL` and `DUMP` for each key.
async fn dump(link: &mut Connection, keys: &[Bytes]) -> Result<Vec<Frame>, LinkError> {
    let mut request = Vec::new();
    for key in keys {
        // Send `PTTL` before `DUMP`, so that `DUMP` is the last command of the pipeline.
        // This matters for a huge value, which is requested alone. Its `DUMP` reply can
        // push the server over `maxmemory`, and the server would then evict keys before it
        // runs a following `PTTL`.
        write_command(&mut request, &[b"PTTL", key]);
        write_command(&mut request, &[b"DUMP", key]);
    }
    link.exchange(&request, 2 * keys.len()).await
}

impl SourceDatabase {
    /// Reads the next piece of one of the `large` keys, or else the next keys of `scan`.
    async fn read(
        &self,
        io: &Io,
        link: &mut Connection,
        scan: &mut Scan,
        large: &mut Vec<LargeRead>,
    ) -> Result<Batch, LinkError> {
        if let Some(mut read) = large.pop() {
            let mut batch = self.batch(&scan.cursor, Vec::new(), &[], io.unix().0)?;
            match read.next(link, io).await? {
                Next::Piece(entry) => {
                    batch.read = Piece::ends_key(&entry.payload).into();
                    large.extend((batch.read == 0).then_some(read));
                    batch.entries.push(entry);
                }
                Next::Gone => batch.read = 1,
                Next::NeedsDump(key) => {
                    let keys = vec![key];
                    let frames = dump(link, &keys).await?;
                    batch = self.batch(&scan.cursor, keys, &frames, io.unix().0)?;
                }
            }
            return Ok(batch);
        }
        let mut keys = scan.next_keys(link).await?;
        let in_ranges = |key| LargeRead::new(self.database, key, scan.budget);
        if scan.is_large {
            large.extend(keys.drain(..).map(in_ranges));
        }
        let mut frames = dump(link, &keys).await?;
        for at in (0..keys.len()).rev() {
            let refusal = frames[2 * at + 1].as_error().map(Refusal::of);
            if matches!(refusal, Some(Refusal::Full | Refusal::Invalid)) {
                frames.drain(2 * at..2 * at + 2);
                large.push(in_ranges(keys.remove(at)));
            }
        }
        self.batch(&scan.cursor, keys, &frames, io.unix().0)
    }

    /// Builds a batch from `frames`, the replies to `PTTL` and `DUMP` for each of `keys`. `cursor`
    /// is the cursor of the `SCAN` call that returned those keys.
    fn batch(
        &self,
        cursor: &[u8],
        keys: Vec<Bytes>,
        frames: &[Frame],
        now: i64,
    ) -> Result<Batch, LinkError> {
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
                    return Err(LinkError::Refused(error.into()));
                }
            };
            let entry = |payload| Entry {
                database: self.database,
                key: key.clone(),
                payload,
                expires: expires_in(expires, now),
            };
            let added = match split(payload, PIECE_LEN) {
                Some(pieces) => (pieces.collect::<Result<Vec<_>, _>>())
                    .map(|all| entries.extend(all.into_iter().map(Bytes::from).map(entry)))
                    .map_err(|error| error.to_string()),
                None => convert_payload(payload, [VERSION, VERSION_WITH_FIELD_TTLS], now)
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
    use shoal_slots::Address;

    use super::*;

    #[test]
    fn import_skips_a_key_that_no_longer_exists_according_to_pttl() {
        let source_db = SourceDatabase {
            node: Address::new("127.0.0.1", 6379),
            run_id: String::new(),
            database: 0,
            keys: 0,
        };
        let value = || Frame::Bulk(dump::string(b"x", VERSION, false).into());
        let frames = [Frame::Integer(-2), value(), Frame::Integer(-1), value()];
        let keys = vec!["gone".into(), "there".into()];
        let batch = source_db.batch(b"0", keys, &frames, 0).unwrap();
        let entries = batch
            .entries
            .iter()
            .map(|entry| (&entry.key[..], entry.expires));
        assert_eq!(entries.collect::<Vec<_>>(), [(&b"there"[..], None)]);
    }
}
