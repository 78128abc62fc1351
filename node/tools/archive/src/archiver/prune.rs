//! Deletes the objects that no kept time needs.

use std::rc::Rc;

use shoal_slots::UnixMillis;

use crate::archive::Archive;
use crate::error::{Error, Result};
use crate::format::{INDEX_PREFIX, Index, SEGMENT_PREFIX, Series, index_name, index_number};
use crate::io::Job;
use crate::store::Store;
use crate::{listing, receipt};

const PAGE_LEN: usize = 1000;
const CONCURRENCY: usize = 16;

/// Deletes the objects that `head` has given up. Returns the first index that the times from
/// `horizon` on need, so that the next call deletes only after an index has announced it.
pub(super) async fn prune(
    archive: Archive,
    head: Rc<Index>,
    horizon: UnixMillis,
) -> Result<(u64, UnixMillis)> {
    // After a long suspension, a commit can succeed because pruning has freed its name.
    if archive.head().await?.writer != head.writer {
        return Err(Error::Superseded);
    }
    // If the horizon is in a gap, the state before the gap may be the only copy of the data.
    let (listing, loss) = listing::recorded(&archive, &head).await?;
    let last = listing.periods.iter().rfind(|it| *it.start() <= horizon);
    if let (None, Some(loss)) = (last, loss) {
        return Err(loss);
    }
    let horizon = last.map_or(horizon, |it| horizon.min(*it.end()));
    let (store, first) = (&archive.store, head.first);
    let is_old = |name: &str| receipt::number(name).is_some_and(|it| it < first);
    let after = receipt::name(u64::MAX, first);
    delete(store, receipt::PREFIX, Some(after), &is_old).await?;
    delete(store, SEGMENT_PREFIX, None, &|name| {
        Series::is_before(name, first)
    })
    .await?;
    let is_old = |name: &str| index_number(name).is_some_and(|it| it < first);
    delete(store, INDEX_PREFIX, Some(index_name(first)), &is_old).await?;
    Ok(match archive.index_before(&head, horizon).await? {
        Some(index) if index.needs > first => (index.needs, horizon),
        _ => (first, head.kept_from),
    })
}

async fn delete(
    store: &Store,
    prefix: &str,
    mut after: Option<String>,
    is_old: &dyn Fn(&str) -> bool,
) -> Result<()> {
    loop {
        let mut names = store.list(prefix, after, PAGE_LEN).await?;
        names.retain(|name| is_old(name));
        for names in names.chunks(CONCURRENCY) {
            let jobs = names
                .iter()
                .map(|it| Job::start(store.clone().delete(it.clone())));
            for job in Vec::from_iter(jobs) {
                job.join().await?;
            }
        }
        after = names.pop();
        if after.is_none() {
            return Ok(());
        }
    }
}
