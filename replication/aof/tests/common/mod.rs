//! Shared helpers that read an AOF in chunks into owned items.

use shoal_aof::{LogError, LogItem, LogLimits, LogReader, Place, Torn};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum OwnedItem {
    Command {
        args: Vec<Vec<u8>>,
        offset: u64,
        place: Place,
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
) -> (Vec<OwnedItem>, Result<Result<(), Torn>, LogError>) {
    let mut reader = LogReader::new(LogLimits::default());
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
    (seen, Ok(reader.finish()))
}

fn own(item: &LogItem<'_>) -> OwnedItem {
    match *item {
        LogItem::Command {
            args,
            offset,
            place,
            ..
        } => OwnedItem::Command {
            args: args.iter().map(<[u8]>::to_vec).collect(),
            offset,
            place,
        },
        LogItem::Annotation {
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

#[allow(dead_code, reason = "not every test counts")]
pub(crate) fn commands(seen: &[OwnedItem]) -> usize {
    let is_command = |seen: &&OwnedItem| matches!(seen, OwnedItem::Command { .. });
    seen.iter().filter(is_command).count()
}
