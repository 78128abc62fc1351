//! A set, sorted set or hash of which only the members that the next writes need are in memory.

use std::collections::HashSet;
use std::rc::Rc;

use foldhash::fast::FixedState;
use shoal_resp::Args;

use super::resident::{Resident, index_range};
use super::shelf::{Page, Shelf};
use crate::command::number;
use crate::error::Result;
use crate::format::Records;
use crate::piece::{Cutter, Elements, Kind};
use crate::restore::spool::Spool;
use crate::restore::usage::hash;

/// The commands that access only the members among their arguments.
const BY_MEMBER: &str = "hset hdel sadd srem zadd zrem zincrby hincrby hpexpireat hsetex hmset hsetnx \
    hpersist hincrbyfloat hgetdel hgetex hexpire hexpireat hpexpire geoadd";

/// Each member is either in one page or in memory. At least one is in memory.
#[derive(Clone)]
pub(super) struct Members {
    kind: Kind,
    pages: Vec<Stored>,
    /// Whether the members that the current window of writes names are in memory.
    pub(super) is_prepared: bool,
}

#[derive(Clone)]
struct Stored {
    elements: Rc<Page>,
    /// The hash of each member, which is faster to search.
    hashes: Rc<Page>,
    count: usize,
    len: usize,
    /// The lowest and the highest member of a sorted set.
    bounds: [Rank; 2],
}

type Rank = (f64, Vec<u8>);

impl Members {
    pub(super) const fn new(kind: Kind) -> Self {
        Self {
            kind,
            pages: Vec::new(),
            is_prepared: false,
        }
    }

    pub(super) fn stored_len(&self) -> usize {
        self.pages.iter().map(|it| it.len).sum()
    }

    pub(super) async fn receive(&mut self, body: &[u8], shelf: &Shelf) -> Result<()> {
        let mut ranks = Elements(body).map(|it| (it.score(), it.name));
        let Some(first) = ranks.next() else {
            return Ok(());
        };
        let bounds = match self.kind {
            Kind::Zset => ranks.fold([first; 2], |[low, high], it| {
                [
                    if it < low { it } else { low },
                    if it > high { it } else { high },
                ]
            }),
            _ => Default::default(),
        };
        let hashes = Vec::from_iter(Elements(body).map(|it| hash(it.name).to_le_bytes()));
        self.pages.push(Stored {
            elements: shelf.put(body).await?,
            hashes: shelf.put(hashes.as_flattened()).await?,
            count: hashes.len(),
            len: body.len(),
            bounds: bounds.map(|it| (it.0, it.1.into())),
        });
        self.is_prepared = false;
        Ok(())
    }

    /// Moves the next page to `cutter`. Returns `false` at the end.
    pub(super) async fn drain(&mut self, cutter: &mut Cutter, key: &Resident<'_>) -> Result<bool> {
        let Some(page) = self.pages.pop() else {
            return key.cut(cutter).map(|()| false);
        };
        for element in Elements(&key.shelf.get(&page.elements).await?) {
            cutter.add(self.kind, element.name, element.data);
        }
        Ok(true)
    }

    /// Executes a command of `window`, or returns `false` if it needs the whole value.
    pub(super) async fn apply(
        &mut self,
        name: &str,
        args: Args<'_>,
        window: &[u8],
        key: &mut Resident<'_>,
    ) -> Result<bool> {
        let expiry = key.expiry()?;
        match name {
            "zpopmin" | "zpopmax" => {
                self.pop(name == "zpopmax", number(args, 2).unwrap_or(1), key)
                    .await?
            }
            "zremrangebyrank" => {
                let len = key.count("ZCARD")? + self.pages.iter().map(|it| it.count).sum::<usize>();
                match index_range(args, len).filter(|it| it.start == 0 || it.end == len) {
                    Some(range) => self.pop(range.start > 0, range.len(), key).await?,
                    None => return Ok(false),
                }
            }
            "zremrangebyscore" => {
                let bound = |at| score(args.get(at).map(|it| it.strip_prefix(b"(").unwrap_or(it))?);
                let Some((min, max)) = bound(2).zip(bound(3)) else {
                    return Ok(false);
                };
                key.execute(args)?;
                let overlaps = |it: &Stored| it.bounds[0].0 <= max && min <= it.bounds[1].0;
                while let Some(at) = self.pages.iter().position(overlaps) {
                    self.load(at, key).await?;
                    key.execute(args)?;
                    key.replica.reclaim();
                }
            }
            _ if BY_MEMBER.split(' ').any(|it| it == name) => {
                if !self.is_prepared {
                    self.prepare(window, key).await?;
                }
                key.execute(args)?;
            }
            _ => return Ok(false),
        }
        // The part in memory has lost its TTL if it was empty at any point.
        self.refill(key).await?;
        key.set_expiry(expiry).map(|()| true)
    }

    /// Loads a page if no member is in memory.
    pub(super) async fn refill(&mut self, key: &mut Resident<'_>) -> Result<()> {
        if !self.pages.is_empty() && !key.replica.contains(key.db, key.key) {
            self.load(self.pages.len() - 1, key).await?;
        }
        Ok(())
    }

    /// Loads the members that are arguments of the key's commands in `window`.
    async fn prepare(&mut self, window: &[u8], key: &mut Resident<'_>) -> Result<()> {
        let mut wanted = HashSet::with_hasher(FixedState::default());
        let mut records = Records::new(Spool::NAME, window);
        while let Some(record) = records.next()? {
            if record.arg(1) == key.key || record.arg(2) == key.key {
                wanted.extend(record.args.iter().skip(2).map(hash));
            }
        }
        for page in core::mem::take(&mut self.pages) {
            let hashes = key.shelf.get(&page.hashes).await?;
            let mut hashes = hashes.as_chunks().0.iter();
            if !hashes.any(|it| wanted.contains(&usize::from_le_bytes(*it))) {
                self.pages.push(page);
                continue;
            }
            let (mut loaded, mut kept) = (Vec::new(), Vec::new());
            for element in Elements(&key.shelf.get(&page.elements).await?) {
                let is_wanted = wanted.contains(&hash(element.name));
                element.write(if is_wanted { &mut loaded } else { &mut kept });
            }
            key.append(self.kind, &loaded)?;
            self.receive(&kept, key.shelf).await?;
        }
        self.is_prepared = true;
        Ok(())
    }

    /// Removes the `count` lowest or highest members of a sorted set.
    async fn pop(&mut self, is_max: bool, mut count: usize, key: &mut Resident<'_>) -> Result<()> {
        let (side, index): (_, &[u8]) = if is_max { (1, b"-1") } else { (0, b"0") };
        let precedes = |one: &Rank, other: &Rank| if is_max { one > other } else { one < other };
        while count > 0 {
            let bounds = self.pages.iter().map(|it| &it.bounds[side]).enumerate();
            let next = bounds.reduce(|best, it| if precedes(it.1, best.1) { it } else { best });
            while count > 0
                && let Some(rank) = rank_at(index, key)?
                && next.is_none_or(|it| precedes(&rank, it.1))
            {
                key.call("ZREM", &[&rank.1])?;
                count -= 1;
            }
            match next {
                Some((at, _)) if count > 0 => self.load(at, key).await?,
                _ => break,
            }
        }
        Ok(())
    }

    async fn load(&mut self, at: usize, key: &mut Resident<'_>) -> Result<()> {
        let page = self.pages.swap_remove(at);
        key.append(self.kind, &key.shelf.get(&page.elements).await?)
    }
}

fn rank_at(index: &[u8], key: &mut Resident<'_>) -> Result<Option<Rank>> {
    let reply = key.call("ZRANGE", &[index, index, b"WITHSCORES"])?;
    let item = |at: usize| reply.as_items()?.get(at)?.as_bytes();
    Ok(item(1).and_then(score).zip(item(0).map(Vec::from)))
}

fn score(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok()
}
