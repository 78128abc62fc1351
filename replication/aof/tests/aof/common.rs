//! Shared helpers that read an AOF in chunks into owned items.

use shoal_aof::{AofEntry, AofError, AofLimits, AofReader, TransactionPosition, TruncatedAof};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum OwnedItem {
    Command {
        args: Vec<Vec<u8>>,
        offset: u64,
        place: TransactionPosition,
    },
    Annotation {
        text: Vec<u8>,
        offset: u64,
        timestamp: Option<i64>,
    },
}

/// Reads `file` in chunks of `chunk_len` bytes, and returns its items and the final result.
pub(crate) fn read(
    file: &[u8],
    chunk_len: usize,
) -> (Vec<OwnedItem>, Result<Result<(), TruncatedAof>, AofError>) {
    let mut reader = AofReader::new(AofLimits::default());
    let mut seen = Vec::new();
    for chunk in file.chunks(chunk_len) {
        reader.feed(chunk);
        loop {
            match reader.next() {
                Ok(Some(item)) => seen.push(own(&item)),
                Ok(None) => break,
                Err(error) => return (seen, Err(error)),
            }
        }
    }
    (seen, reader.check_end().map(|()| reader.finish()))
}

fn own(item: &AofEntry<'_>) -> OwnedItem {
    match *item {
        AofEntry::Command {
            args,
            offset,
            place,
            ..
        } => OwnedItem::Command {
            args: args.iter().map(<[u8]>::to_vec).collect(),
            offset,
            place,
        },
        AofEntry::Annotation {
            text,
            offset,
            timestamp,
        } => OwnedItem::Annotation {
            text: text.to_vec(),
            offset,
            timestamp,
        },
    }
}

#[allow(dead_code, reason = "not every test binary uses it")]
pub(crate) fn commands(seen: &[OwnedItem]) -> usize {
    let is_command = |seen: &&OwnedItem| matches!(seen, OwnedItem::Command { .. });
    seen.iter().filter(is_command).count()
}
