//! Reads the indexes of an archive.

use core::cell::RefCell;
use core::ops::Range;
use std::collections::VecDeque;
use std::rc::Rc;

use shoal_slots::UnixMillis;

use crate::error::{Error, Result};
use crate::format::{
    Cut, INDEX_PREFIX, Index, PRECISION_MS, Series, Snapshot, decode, index_name, index_number,
    open,
};
use crate::io::Job;
use crate::libraries::Libraries;
use crate::receipt;
use crate::store::Store;

/// The number of indexes that stay in memory, because a follower reads each once per shard.
const CACHE_LEN: usize = 8;
/// The number of names among which the head must be. A store can have foreign files.
const HEAD_CANDIDATES: usize = 16;
/// The number of indexes, and of segments, that are requested ahead.
pub(crate) const READ_AHEAD: usize = 12;

#[derive(Clone)]
pub(crate) struct Archive {
    pub(crate) store: Store,
    cache: Rc<RefCell<VecDeque<Rc<Index>>>>,
}

impl Archive {
    pub(crate) fn new(store: Store) -> Self {
        let cache = Rc::default();
        Self { store, cache }
    }

    pub(crate) async fn head(&self) -> Result<Rc<Index>> {
        self.index(self.head_number().await?).await
    }

    /// Returns the newest index that is neither damaged nor missing, and the number of the head.
    pub(crate) async fn readable_head(&self) -> Result<(Rc<Index>, u64)> {
        let newest = self.head_number().await?;
        for number in (1..=newest).rev().take(HEAD_CANDIDATES) {
            match self.index(number).await {
                Err(error) if error.is_loss() => {}
                result => {
                    let index = result?;
                    let newest = self.skip_lost(index.archive, newest).await?;
                    return Ok((index, newest));
                }
            }
        }
        Err(Error::Damaged(index_name(newest)))
    }

    /// Returns the error for a head that [`Self::readable_head`] could not read.
    pub(crate) async fn loss_of(&self, number: u64) -> Error {
        let error = self.index(number).await.err();
        error.unwrap_or_else(|| Error::Damaged(index_name(number)))
    }

    /// Returns the last of the lost indexes that directly follow `number`, or else `number`.
    async fn skip_lost(&self, archive: u64, mut number: u64) -> Result<u64> {
        let mut step = 1;
        while step > 0 {
            // In this order, the reads cannot mistake a new commit for a loss.
            let next = number + step;
            match receipt::exists(&self.store, archive, next).await? && !self.exists(next).await? {
                true => (number, step) = (next, step * 2),
                false => step /= 2,
            }
        }
        Ok(number)
    }

    async fn head_number(&self) -> Result<u64> {
        let names = self.store.list(INDEX_PREFIX, None, HEAD_CANDIDATES).await?;
        let listed = names.iter().filter_map(|name| index_number(name)).max();
        // The listings of some stores are outdated, or not sorted.
        let (mut number, mut step) = (listed.ok_or(Error::NoArchive)?, 1);
        while step < u32::MAX.into() && self.exists(number + step).await? {
            (number, step) = (number + step, step * 2);
        }
        self.edge(number, number + step).await
    }

    /// Returns `head.first`, or a later number if another program has deleted the oldest indexes.
    pub(crate) async fn oldest(&self, head: &Index) -> Result<u64> {
        match self.exists(head.first).await? {
            true => Ok(head.first),
            false => self.edge(head.number, head.first).await,
        }
    }

    /// Returns the number of an index between the two whose neighbor toward `absent` is missing.
    async fn edge(&self, mut present: u64, mut absent: u64) -> Result<u64> {
        while present.abs_diff(absent) > 1 {
            let middle = present.midpoint(absent);
            match self.exists(middle).await? {
                true => present = middle,
                false => absent = middle,
            }
        }
        Ok(present)
    }

    async fn exists(&self, number: u64) -> Result<bool> {
        match self.index(number).await {
            Err(Error::Missing(_)) => Ok(false),
            Ok(_) | Err(Error::Damaged(_)) => Ok(true),
            Err(error) => Err(error),
        }
    }

    pub(crate) const fn indexes(&self, numbers: Range<u64>) -> Indexes<'_> {
        Indexes {
            archive: self,
            unrequested: numbers,
            reads: VecDeque::new(),
        }
    }

    pub(crate) async fn index(&self, number: u64) -> Result<Rc<Index>> {
        if let Some(index) = self.cache.borrow().iter().find(|it| it.number == number) {
            return Ok(index.clone());
        }
        let name = index_name(number);
        let content = open(&name, &self.store.clone().get(name.clone()).await?)?;
        let is_valid = |index: &Rc<Index>| {
            let mut points = index.points.iter().chain(index.latest.points());
            index.number == number
                && index.first <= number
                && index.earlier_listing < Some(number)
                && points.all(|it| (it.snapshot.keys.index..=number).contains(&it.index))
        };
        let index = decode(&content)
            .filter(is_valid)
            .ok_or(Error::Damaged(name))?;
        let mut cache = self.cache.borrow_mut();
        cache.truncate(CACHE_LEN - 1);
        cache.push_front(index.clone());
        Ok(index)
    }

    /// Returns the last index in `range` that `is_early` accepts, which must accept a prefix of it.
    ///
    /// An unreadable index makes the result earlier at most, so that it affects only the restores
    /// that need its content.
    pub(crate) async fn search(
        &self,
        mut range: Range<u64>,
        is_early: &dyn Fn(&Index) -> bool,
    ) -> Result<Option<Rc<Index>>> {
        let mut found = None;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            let mut readable = None;
            for number in (middle..range.end).take(CACHE_LEN) {
                match self.index(number).await {
                    Err(Error::Missing(_) | Error::Damaged(_)) => continue,
                    result => readable = Some(result?),
                }
                break;
            }
            match readable.filter(|it| is_early(it)) {
                Some(index) => (range.start, found) = (index.number + 1, Some(index)),
                None => range.end = middle,
            }
        }
        Ok(found)
    }

    /// Returns the last index that is too old to have a mark that stands for `time`.
    pub(crate) async fn index_before(
        &self,
        head: &Index,
        time: UnixMillis,
    ) -> Result<Option<Rc<Index>>> {
        let is_early = |index: &Index| index.time.0 + PRECISION_MS <= time.0;
        let oldest = self.oldest(head).await?;
        self.search(oldest..head.number, &is_early).await
    }

    /// Returns the empty start of the data in `snapshot`, if that is stored.
    pub(crate) async fn empty_start(&self, snapshot: &Snapshot) -> Result<Option<u64>> {
        self.read_empty_start(snapshot.empty_start_name()).await
    }

    async fn read_empty_start(&self, name: String) -> Result<Option<u64>> {
        match self.store.clone().get(name.clone()).await {
            Err(Error::Missing(_)) => Ok(None),
            object => (decode(&open(&name, &object?)?).map(Some)).ok_or(Error::Damaged(name)),
        }
    }

    /// Returns the first empty start after `time` that the track of `snapshot` has imported.
    pub(crate) async fn imported_empty_start(
        &self,
        snapshot: &Snapshot,
        time: u64,
    ) -> Result<Option<u64>> {
        let prefix = snapshot.imported_empty_start_prefix();
        let after = snapshot.imported_empty_start_name(time);
        match self.store.list(&prefix, Some(after), 1).await?.pop() {
            Some(name) => self.read_empty_start(name).await,
            None => Ok(None),
        }
    }

    pub(crate) async fn libraries(&self, segment: Option<Series>) -> Result<Libraries> {
        let Some(name) = segment.map(|it| it.name(0)) else {
            return Ok(Libraries::default());
        };
        let payload = open(&name, &self.store.clone().get(name.clone()).await?)?;
        Libraries::parse(&payload).ok_or(Error::Damaged(name))
    }

    /// Returns the libraries of all shards. If their code differs, the lowest slot decides.
    pub(crate) async fn libraries_at(&self, cut: &Cut) -> Result<Libraries> {
        let mut all = Libraries::default();
        for segment in cut.libraries().into_iter().rev() {
            all.0.extend(self.libraries(Some(segment)).await?.0);
        }
        Ok(all)
    }
}

/// Reads consecutive indexes, with several requests at a time.
pub(crate) struct Indexes<'a> {
    archive: &'a Archive,
    unrequested: Range<u64>,
    reads: VecDeque<(u64, Job<Result<Rc<Index>>>)>,
}

impl Indexes<'_> {
    /// Returns the next number, and the result of reading that index.
    pub(crate) async fn next(&mut self) -> Option<(u64, Result<Rc<Index>>)> {
        while self.reads.len() < READ_AHEAD
            && let Some(number) = self.unrequested.next()
        {
            let archive = self.archive.clone();
            let read = Job::start(async move { archive.index(number).await });
            self.reads.push_back((number, read));
        }
        let (number, read) = self.reads.pop_front()?;
        Some((number, read.join().await))
    }
}
