//! Checks that the *chain* of a track exists: its newest snapshot, and all indexes and writes since.

use shoal_slots::UnixMillis;

use crate::archive::Archive;
use crate::error::{Error, Result};
use crate::format::{INDEX_PREFIX, Index, SEGMENT_PREFIX, Series, TrackState, index_name, open};
use crate::mark::TrackId;
use crate::store::Store;

const PAGE_LEN: usize = 1000;

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Depth {
    /// The snapshot, its first index and the libraries. A deletion by age removes those first.
    Start,
    /// All objects. Segments are only listed.
    Whole,
    /// Like `Whole`, but reads each segment, and verifies its checksum.
    Contents,
}

/// The first lost object of a chain.
pub(crate) struct Break {
    pub(crate) track: TrackId,
    /// The keys of the snapshot with which the chain starts.
    pub(crate) snapshot: Series,
    /// A whole second before which no restore needs the object.
    pub(crate) since: UnixMillis,
    pub(crate) cause: Error,
}

impl Break {
    const fn new(state: &TrackState, after: UnixMillis, cause: Error) -> Self {
        Self {
            track: state.id,
            snapshot: state.snapshot.keys,
            since: UnixMillis(after.0 / 1000 * 1000),
            cause,
        }
    }
}

/// Checks the chains of some `tracks` of `head`, except those that are known to be broken.
pub(crate) async fn find_breaks(
    archive: &Archive,
    head: &Index,
    tracks: Vec<TrackState>,
    depth: Depth,
) -> Result<Vec<Break>> {
    let mut segments = Objects {
        store: &archive.store,
        prefix: SEGMENT_PREFIX,
        verifies: depth == Depth::Contents,
        page: Vec::new(),
    };
    let (mut intact, mut breaks) = (Vec::new(), Vec::new());
    for state in tracks.into_iter().filter(|it| !it.snapshot.is_broken()) {
        let start = async {
            archive.index(state.snapshot.keys.index).await?;
            segments.find(state.snapshot.keys.names()).await?;
            archive.libraries(state.libraries).await
        };
        match start.await {
            Ok(_) => intact.push(state),
            Err(error) if error.is_loss() => {
                breaks.push(Break::new(&state, state.snapshot.time, error))
            }
            Err(error) => return Err(error),
        }
    }
    let first = intact.iter().map(|it| it.snapshot.keys.index).min();
    let Some(first) = first.filter(|_| depth != Depth::Start) else {
        return Ok(breaks);
    };
    let (mut indexes, mut settled) = (archive.indexes(first..head.number + 1), UnixMillis(0));
    while !intact.is_empty()
        && let Some((number, index)) = indexes.next().await
    {
        for state in intact.iter().filter(|it| it.snapshot.keys.index <= number) {
            let result = match index.as_ref().map(|it| it.track(state.id)) {
                Ok(Some(then)) => segments.find(then.writes.names()).await,
                Ok(None) => Ok(()),
                Err(error) => Err(error.clone()),
            };
            match result {
                Err(error) if error.is_loss() => {
                    breaks.push(Break::new(state, settled.max(state.snapshot.time), error))
                }
                result => result?,
            }
        }
        intact.retain(|state| breaks.iter().all(|it| it.track != state.id));
        settled = index.map_or(settled, |it| it.settled);
    }
    Ok(breaks)
}

/// Returns whether a chain of `head` lacks an index. Only lists them, because a day has thousands.
pub(crate) async fn lacks_index(archive: &Archive, head: &Index) -> Result<bool> {
    let mut indexes = Objects {
        store: &archive.store,
        prefix: INDEX_PREFIX,
        verifies: false,
        page: Vec::new(),
    };
    let tracks = head.tracks.iter().filter(|it| !it.snapshot.is_broken());
    let first = tracks.fold(head.number, |min, it| min.min(it.snapshot.keys.index));
    let names = (first..head.number).rev().map(index_name);
    match indexes.find(names).await {
        Err(Error::Missing(_)) => Ok(true),
        result => result.map(|()| false),
    }
}

/// The last page of a listing, which usually has the next objects too.
struct Objects<'a> {
    store: &'a Store,
    prefix: &'static str,
    /// Whether objects are read instead of listed.
    verifies: bool,
    page: Vec<String>,
}

impl Objects<'_> {
    /// Fails with [`Error::Missing`] unless all `names` exist, or with [`Error::Damaged`].
    async fn find(&mut self, names: impl Iterator<Item = String>) -> Result<()> {
        for name in names {
            if self.verifies {
                open(&name, &self.store.clone().get(name.clone()).await?)?;
                continue;
            }
            if self.page.binary_search(&name).is_ok() {
                continue;
            }
            let before = name[..name.len() - 1].to_owned();
            self.page = self.store.list(self.prefix, Some(before), PAGE_LEN).await?;
            // A listing can be outdated, so only a read proves a loss.
            if !self.page.contains(&name) {
                self.store.clone().get(name).await?;
            }
        }
        Ok(())
    }
}
