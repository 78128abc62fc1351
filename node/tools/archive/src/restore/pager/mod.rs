//! Executes writes while most of each large value is in temporary storage.
//!
//! Each type has its own way to execute its common commands. Any other command first loads the whole
//! value, so only the memory usage depends on that coverage.

mod entries;
mod large;
mod list;
mod members;
mod resident;
mod shelf;
#[cfg(test)]
mod tests;
mod text;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use shoal_commands::Catalog;
use shoal_resp::{Args, Frame};

use super::config::RestoreConfig;
use super::spool::Spool;
use crate::command::{is, number};
use crate::error::Result;
use crate::format::{Record, Records};
use crate::io::Io;
use crate::piece::{Cutter, Piece, pieces_of, staging_name};
use crate::replica::Replica;
use large::Large;
use resident::Resident;
use shelf::Shelf;

/// The number of large values that would fill a partition, and of pages in the smallest of them.
const VALUES_PER_PARTITION: usize = 8;
const PAGES_PER_VALUE: usize = 16;
/// The greatest ratio of the stored members, which each window searches, to the size of a window.
const SEARCH_RATIO: usize = 128;

/// A database and a key.
type Name = (u32, Vec<u8>);

pub(super) struct Pager {
    io: Io,
    pub(super) replica: Replica,
    catalog: Catalog,
    shelf: Shelf,
    large: BTreeMap<Name, Large>,
    /// The keys that must stay in memory.
    pinned: BTreeSet<Name>,
    /// The memory usage above which a value is stored.
    large_len: usize,
    /// The bytes to write until the next written key is measured.
    unmeasured: usize,
    output: Cutter,
}

impl Pager {
    pub(super) fn new(io: &Io, replica: Replica, config: &RestoreConfig) -> Self {
        let large_len = (config.partition_len / VALUES_PER_PARTITION).max(512);
        Self {
            io: io.clone(),
            replica,
            catalog: config.extensions.catalog(),
            shelf: Shelf::new(io, large_len / PAGES_PER_VALUE),
            large: BTreeMap::new(),
            pinned: BTreeSet::new(),
            large_len,
            unmeasured: 0,
            output: Cutter::new(config.piece_len),
        }
    }

    /// Returns the number of bytes that [`Self::execute`] should get at a time.
    pub(super) fn window_len(&self) -> usize {
        let searched = self.large.values().filter_map(|it| match it {
            Large::Members(members) => Some(members.stored_len()),
            _ => None,
        });
        self.large_len.max(searched.sum::<usize>() / SEARCH_RATIO)
    }

    /// Executes the records in `window`.
    pub(super) async fn execute(&mut self, window: &[u8]) -> Result<()> {
        let mut records = Records::new(Spool::NAME, window);
        while let Some(record) = records.next()? {
            let Record { db, args, .. } = record;
            if is(args, 0, "RESTORE")
                && let Some(piece) = Piece::parse(record.arg(3))
            {
                let expiry = number(args, 2).filter(|it| *it > 0);
                self.receive(&(db, record.arg(1).into()), piece, expiry)
                    .await?;
            } else if self.large.is_empty() || !self.transfer(record, window).await? {
                self.apply(db, args, window).await?;
            }
        }
        for name in Vec::from_iter(self.large.keys().cloned()) {
            if let Some(Large::Members(members)) = self.large.get_mut(&name) {
                members.is_prepared = false;
                self.store_if_large(name).await?;
            }
        }
        self.replica.reclaim();
        self.shelf.sweep().await
    }

    /// Removes some of a large value, and writes its pieces as records to `out`. Returns `false` if
    /// only the keys of `replica` remain.
    pub(super) async fn drain(&mut self, out: &mut Vec<u8>) -> Result<bool> {
        let Some((name, mut value)) = self.large.pop_first() else {
            return Ok(false);
        };
        let mut key = resident(&mut self.replica, &self.shelf, &name);
        let expiry = key.expiry()?;
        let has_more = value.drain(&mut self.output, &mut key).await?;
        while let Some(piece) = self.output.pop() {
            Record::write_key(name.0, &name.1, expiry, &piece, out);
        }
        self.large.extend(has_more.then_some((name, value)));
        Ok(true)
    }

    /// Executes a command that moves an element from or to a large value, or returns `false`.
    async fn transfer(&mut self, record: Record<'_>, window: &[u8]) -> Result<bool> {
        let (Record { db, args, .. }, from, to) = (record, record.arg(1), record.arg(2));
        if !["LMOVE", "RPOPLPUSH", "SMOVE"]
            .iter()
            .any(|it| is(args, 0, it))
        {
            return Ok(false);
        }
        let source = (db, from.to_vec());
        let is_stored = self.large.contains_key(&source);
        if !is_stored && !self.large.contains_key(&(db, to.into())) {
            return Ok(false);
        } else if is(args, 0, "SMOVE") {
            // A server replicates the command only if it has moved the member.
            for step in [[b"SREM", from, record.arg(3)], [b"SADD", to, record.arg(3)]] {
                self.apply(db, Args::from_slices(&step), window).await?;
            }
            return Ok(true);
        }
        let is_left = is(args, 3, "LEFT");
        let element = match self.large.get_mut(&source) {
            Some(Large::List(list)) => list.pop(is_left, &self.shelf).await?,
            _ => {
                let pop = if is_left { b"LPOP" } else { b"RPOP" };
                self.replica
                    .call(db, &[pop, from])?
                    .as_bytes()
                    .map(Bytes::copy_from_slice)
            }
        };
        if let Some(element) = element {
            let push = if is(args, 4, "RIGHT") {
                b"RPUSH"
            } else {
                b"LPUSH"
            };
            self.apply(db, Args::from_slices(&[push, to, &element]), window)
                .await?;
        }
        self.remove_if_empty(&source).map(|()| true)
    }

    async fn apply(&mut self, db: u32, args: Args<'_>, window: &[u8]) -> Result<()> {
        if self.large.is_empty() || !self.apply_to_large(db, args, window).await? {
            self.replica.execute(db, args)?;
        }
        // The intervals are random, so that no pattern of writes hides a growing key.
        let len = args.iter().map(<[u8]>::len).sum();
        self.unmeasured = self.unmeasured.saturating_sub(len);
        if self.unmeasured == 0 {
            self.unmeasured = self.io.random() as usize % (self.shelf.page_len / 4);
            let is_move = is(args, 0, "LMOVE") || is(args, 0, "RPOPLPUSH");
            let name = (
                db,
                args.get(1 + usize::from(is_move))
                    .unwrap_or_default()
                    .into(),
            );
            if !self.large.contains_key(&name) {
                self.store_if_large(name).await?;
            }
        }
        Ok(())
    }

    /// Executes a command, or prepares the large values for its execution and returns `false`.
    async fn apply_to_large(&mut self, db: u32, args: Args<'_>, window: &[u8]) -> Result<bool> {
        let Some(command) = self.catalog.find(args) else {
            return Ok(false);
        };
        let mut names = Vec::from_iter(command.keys(args).map(|it| (db, it.key.to_vec())));
        let has =
            |words: &[&str]| (2..args.len()).any(|at| words.iter().any(|it| is(args, at, it)));
        match (command.name, &names[..]) {
            ("expire" | "pexpire" | "expireat" | "pexpireat" | "persist", [name]) => {
                self.replica.execute(db, args)?;
                return self.remove_if_empty(name).map(|()| true);
            }
            ("set", _) if has(&["IFEQ", "IFNE", "IFDEQ", "IFDNE"]) => {}
            ("unlink" | "del" | "set" | "setex" | "psetex" | "mset" | "restore", _) => {
                names.iter().for_each(|it| drop(self.large.remove(it)));
            }
            ("flushdb", _) => self.large.retain(|name, _| name.0 != db),
            ("swapdb", _) => {
                let [one, other] = [1, 2].map(|at| number(args, at).unwrap_or(0));
                for ((db, key), value) in core::mem::take(&mut self.large) {
                    let swapped = if db == one || db == other {
                        db ^ one ^ other
                    } else {
                        db
                    };
                    self.large.insert((swapped, key), value);
                }
            }
            ("rename" | "renamenx" | "move" | "copy", [source, ..]) => {
                return self.relocate(command.name, source, args).map(|()| true);
            }
            // The patterns can read any key.
            ("sort", _) if has(&["BY", "GET"]) => names = self.large.keys().cloned().collect(),
            (_, [name]) => {
                let mut key = resident(&mut self.replica, &self.shelf, name);
                if let Some(value) = self.large.get_mut(name)
                    && value.apply(command.name, args, window, &mut key).await?
                {
                    return self.remove_if_empty(name).map(|()| true);
                }
            }
            _ => {}
        }
        // The old value of a destination matters only if it is also a source.
        if let Some(key) = destination(command.name, args)
            && names.iter().filter(|it| it.1 == key).count() == 1
        {
            self.large.remove(&(db, key.into()));
        }
        for name in names {
            self.load(name).await?;
        }
        Ok(false)
    }

    /// Executes a command that gives a value another name or database.
    fn relocate(&mut self, command: &str, source: &Name, args: Args<'_>) -> Result<()> {
        self.replica.execute(source.0, args)?;
        if self.replica.reply()? == Frame::Integer(0) {
            return Ok(());
        }
        let key_at = if command == "move" { 1 } else { 2 };
        let db = (key_at + 1..args.len())
            .rev()
            .find_map(|at| number(args, at));
        let target = (
            db.unwrap_or(source.0),
            args.get(key_at).unwrap_or_default().into(),
        );
        if target == *source {
            return Ok(());
        }
        let mut value = match command {
            "copy" => self.large.get(source).cloned(),
            _ => self.large.remove(source),
        };
        if let Some(Large::Members(members)) = &mut value {
            members.is_prepared = false;
        }
        self.large.remove(&target);
        self.large.extend(value.map(|it| (target, it)));
        Ok(())
    }

    fn remove_if_empty(&mut self, name: &Name) -> Result<()> {
        if matches!(self.large.get(name), Some(Large::List(list)) if list.is_empty()) {
            self.replica.call(name.0, &[b"UNLINK", &name.1])?;
        }
        if !self.replica.contains(name.0, &name.1) {
            self.large.remove(name);
        }
        Ok(())
    }

    async fn receive(&mut self, name: &Name, piece: Piece<'_>, expiry: Option<i64>) -> Result<()> {
        let mut key = resident(&mut self.replica, &self.shelf, name);
        let value = self.large.entry(name.clone());
        let value = value.or_insert_with(|| Large::new(piece.kind));
        value.receive(piece, &mut key).await?;
        key.set_expiry(expiry.filter(|_| piece.is_last))
    }

    async fn store_if_large(&mut self, name: Name) -> Result<()> {
        let mut key = resident(&mut self.replica, &self.shelf, &name);
        if self.pinned.contains(&name) || key.memory()? <= self.large_len {
            return Ok(());
        }
        let payload = key.replica.payload(name.0, &name.1);
        let Some(pieces) = payload.and_then(|it| pieces_of(&it, key.shelf.page_len)) else {
            self.pinned.insert(name);
            return Ok(());
        };
        let expiry = key.expiry()?;
        key.call("UNLINK", &[])?;
        self.replica.reclaim();
        for payload in pieces {
            if let Some(piece) = Piece::parse(&payload?) {
                self.receive(&name, piece, expiry).await?;
            }
        }
        Ok(())
    }

    /// Moves a whole value to memory, where it stays, because the cause is likely to recur.
    async fn load(&mut self, name: Name) -> Result<()> {
        let Some(mut value) = self.large.remove(&name) else {
            return Ok(());
        };
        let (replica, shelf) = (&mut self.replica, &self.shelf);
        let staging = (name.0, staging_name(self.io.random(), &name.1));
        let expiry = resident(replica, shelf, &name).expiry()?;
        let (mut cutter, mut has_more) = (Cutter::new(shelf.page_len), true);
        while has_more {
            has_more = value
                .drain(&mut cutter, &mut resident(replica, shelf, &name))
                .await?;
            while let Some(piece) = cutter.pop().as_deref().and_then(Piece::parse) {
                resident(replica, shelf, &staging).append(piece.kind, piece.body)?;
            }
        }
        resident(replica, shelf, &staging).call("RENAME", &[&name.1])?;
        resident(replica, shelf, &name).set_expiry(expiry)?;
        self.pinned.insert(name);
        Ok(())
    }
}

/// Returns the key that a command replaces with a result that it computes from its other keys.
fn destination<'a>(command: &str, args: Args<'a>) -> Option<&'a [u8]> {
    let has = |word| (2..args.len()).any(|at| is(args, at, word));
    let option = args.len().checked_sub(2)?;
    let is_stored = is(args, option, "STORE") || is(args, option, "STOREDIST");
    match command {
        "bitop" => args.get(2),
        "sort" if has("BY") || has("GET") => None,
        "sort" | "georadius" | "georadiusbymember" if is_stored => args.get(option + 1),
        "sdiffstore" | "sinterstore" | "sunionstore" | "zdiffstore" | "zinterstore"
        | "zunionstore" | "zrangestore" | "geosearchstore" => args.get(1),
        _ => None,
    }
}

fn resident<'a>(replica: &'a mut Replica, shelf: &'a Shelf, name: &'a Name) -> Resident<'a> {
    let (db, key) = (name.0, &name.1);
    Resident {
        replica,
        shelf,
        db,
        key,
    }
}
