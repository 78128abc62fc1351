//! The *receipt* of an index, whose existence proves that the index was stored. Without it, an
//! archive that has lost its newest index would look like one whose archiver has stopped earlier.

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::format::{INDEX_PREFIX, index_name, index_number};
use crate::store::Store;

/// Sorts before the indexes, so that a copy in the order of names has each receipt's index.
pub(crate) const PREFIX: &str = "commit/";

/// Returns the name of the receipt for the index `number` of the archive with the ID `archive`.
pub(crate) fn name(archive: u64, number: u64) -> String {
    format!(
        "{PREFIX}{}-{archive:016x}",
        &index_name(number)[INDEX_PREFIX.len()..]
    )
}

pub(crate) fn number(name: &str) -> Option<u64> {
    let (path, _) = name.strip_prefix(PREFIX)?.split_once('-')?;
    index_number(&[INDEX_PREFIX, path].concat())
}

/// Stores a receipt. Its index must exist.
pub(crate) async fn put(store: Store, archive: u64, number: u64) -> Result<()> {
    store
        .put(name(archive, number), Bytes::from_static(b"\n"))
        .await
}

pub(crate) async fn exists(store: &Store, archive: u64, number: u64) -> Result<bool> {
    match store.clone().get(name(archive, number)).await {
        Err(Error::Missing(_)) => Ok(false),
        result => result.map(|_| true),
    }
}
