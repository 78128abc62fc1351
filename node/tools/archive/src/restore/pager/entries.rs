//! A stream whose IDs and groups are in memory, but not its fields and values.

use core::ops::RangeInclusive;
use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use shoal_rdb::StreamId;
use shoal_resp::Args;

use super::resident::Resident;
use super::shelf::{Page, Shelf};
use crate::command::{is, rewrite_idempotent_add};
use crate::connection::text;
use crate::error::Result;
use crate::piece::{Cutter, Element, Elements, Kind, pack};

/// All entries that were ever added. The stream in memory determines which of them still exist.
#[derive(Clone, Default)]
pub(super) struct Entries {
    /// Each page, with the IDs for which it is valid.
    pages: VecDeque<(Rc<Page>, RangeInclusive<u128>)>,
    tail: Vec<u8>,
    /// The first ID in `tail`, and the last ID that was added.
    first: u128,
    last: u128,
}

impl Entries {
    pub(super) async fn receive(
        &mut self,
        kind: Kind,
        body: &[u8],
        key: &mut Resident<'_>,
    ) -> Result<()> {
        if kind == Kind::StreamState {
            return key.append(kind, body);
        }
        for entry in Elements(body) {
            let id = entry.id().to_string();
            key.execute(Args::from_slices(&[
                b"XADD",
                key.key,
                id.as_bytes(),
                b"",
                b"",
            ]))?;
            self.record(entry, key.shelf).await?;
        }
        Ok(())
    }

    /// Moves the next page to `cutter`. Returns `false` at the end.
    pub(super) async fn drain(
        &mut self,
        cutter: &mut Cutter,
        key: &mut Resident<'_>,
    ) -> Result<bool> {
        self.store_tail(key.shelf).await?;
        let Some((page, ids)) = self.pages.pop_front() else {
            key.call("XTRIM", &[b"MAXLEN", b"0"])?;
            return key.cut(cutter).map(|()| false);
        };
        let [from, to] =
            [ids.start(), ids.end()].map(|it| StreamId::from_bytes(it.to_be_bytes()).to_string());
        let live = key.call("XRANGE", &[from.as_bytes(), to.as_bytes()])?;
        let live = live.as_items().unwrap_or_default().iter();
        let live = live.filter_map(|it| str::from_utf8(it.as_items()?.first()?.as_bytes()?).ok());
        let mut live = live.flat_map(str::parse::<StreamId>).peekable();
        for entry in Elements(&key.shelf.get(&page).await?) {
            if live.next_if_eq(&entry.id()).is_some() {
                cutter.add(Kind::Entries, entry.name, entry.data);
            }
        }
        Ok(true)
    }

    /// Executes a command, or returns `false` if it needs the whole value.
    pub(super) async fn apply(
        &mut self,
        name: &str,
        args: Args<'_>,
        key: &mut Resident<'_>,
    ) -> Result<bool> {
        if !name.starts_with('x') {
            return Ok(false);
        } else if name != "xadd" {
            return key.execute(args).map(|()| true);
        }
        let owned = Vec::from_iter(args.iter().map(Bytes::copy_from_slice));
        for command in rewrite_idempotent_add(&owned).unwrap_or(vec![owned]) {
            let args = Args::from_bytes(&command);
            if !is(args, 0, "XADD") {
                key.execute(args)?;
                continue;
            }
            let fields = id_index(args) + 1;
            let hollow = Vec::from_iter(args.iter().take(fields).chain([&b""[..]; 2]));
            key.execute(Args::from_slices(&hollow))?;
            let Ok(id) = text(&key.replica.reply()?).parse::<StreamId>() else {
                continue;
            };
            let (name, data) = (&id.to_bytes(), &pack(args.iter().skip(fields)));
            self.record(Element { name, data }, key.shelf).await?;
        }
        Ok(true)
    }

    async fn record(&mut self, entry: Element<'_>, shelf: &Shelf) -> Result<()> {
        let id = u128::from_be_bytes(entry.id().to_bytes());
        if id <= self.last || self.tail.len() >= shelf.page_len {
            self.store_tail(shelf).await?;
            // After `XSETID`, the IDs of deleted entries can recur.
            while self.pages.pop_back_if(|it| *it.1.start() >= id).is_some() {}
            if let Some((_, ids)) = self.pages.back_mut() {
                *ids = *ids.start()..=(id - 1).min(*ids.end());
            }
        }
        if self.tail.is_empty() {
            self.first = id;
        }
        self.last = id;
        entry.write(&mut self.tail);
        Ok(())
    }

    async fn store_tail(&mut self, shelf: &Shelf) -> Result<()> {
        if !self.tail.is_empty() {
            let page = shelf.put(&core::mem::take(&mut self.tail)).await?;
            self.pages.push_back((page, self.first..=self.last));
        }
        Ok(())
    }
}

/// Returns the position of the ID in an `XADD` without an idempotent ID.
fn id_index(args: Args<'_>) -> usize {
    let is_any = |at, words: &[&str]| words.iter().any(|it| is(args, at, it));
    let mut at = 2;
    loop {
        if is_any(at, &["MAXLEN", "MINID", "LIMIT"]) {
            at += 2 + usize::from(is_any(at + 1, &["=", "~"]));
        } else if is_any(at, &["NOMKSTREAM", "KEEPREF", "DELREF", "ACKED"]) {
            at += 1;
        } else {
            return at;
        }
    }
}
