//! Reads keys from a running server or cluster, with replies of bounded size.

use bytes::Bytes;
use shoal_resp::Frame;
use shoal_slots::UnixMillis;

use super::{Checksum, KeyHasher, Value};
use crate::error::{Error, Result};
use crate::piece::{RangeError, RangeReader};
use crate::writer::Command;

/// The memory of the values that one pipeline reads. A larger value is read in ranges.
const READ_LEN: usize = 256 << 10;

/// The connections through which keys are read.
pub(crate) trait Server {
    /// Returns the replies to reads in `db`, including errors.
    async fn ask(&mut self, db: u32, commands: &[Command]) -> Result<Vec<Frame>>;

    /// Classifies the error reply to a read of `key`.
    fn refusal(&self, db: u32, key: &[u8], error: &[u8]) -> Error;
}

/// Returns the checksum of each of `keys`, or `None` if it counts as absent.
pub(crate) async fn read(
    server: &mut impl Server,
    hasher: &mut KeyHasher,
    db: u32,
    mut keys: &[Bytes],
    horizon: UnixMillis,
) -> Result<Vec<Option<Checksum>>> {
    let mut checksums = Vec::with_capacity(keys.len());
    let usages = ask_each(server, db, keys, &["MEMORY", "USAGE"]).await?;
    let mut lens = (usages.iter())
        .map(|usage| usage.as_integer().unwrap_or(0) as usize)
        .peekable();
    while let Some(first_len) = lens.next() {
        let (mut count, mut total) = (1, first_len);
        while let Some(len) = lens.next_if(|len| total.saturating_add(*len) <= READ_LEN) {
            (count, total) = (count + 1, total + len);
        }
        let group = keys.split_off(..count).unwrap_or_default();
        let expiries = ask_each(server, db, group, &["PEXPIRETIME"]).await?;
        let is_read =
            total > READ_LEN && read_ranges(server, hasher, db, &group[0], horizon).await?;
        let payloads = match is_read {
            true => vec![Frame::Null],
            false => ask_each(server, db, group, &["DUMP"]).await?,
        };
        for (expiry, payload) in expiries.iter().zip(payloads) {
            if let Some(payload) = payload.as_bytes()
                && hasher.add(payload, horizon).is_err()
            {
                hasher.resume(Some(Value::unreadable(payload, horizon)));
            }
            let expiry = expiry.as_integer().filter(|time| *time >= 0);
            checksums.push(hasher.finish(expiry, horizon)?);
        }
    }
    Ok(checksums)
}

/// Adds a large value to `hasher`. Returns `false` if only `DUMP` can read its type.
async fn read_ranges(
    server: &mut impl Server,
    hasher: &mut KeyHasher,
    db: u32,
    key: &Bytes,
    horizon: UnixMillis,
) -> Result<bool> {
    let mut reader = RangeReader::new(key.clone(), READ_LEN, READ_LEN);
    while let Some(request) = reader.request() {
        let replies = server.ask(db, &[Command::new(db, key, &request)]).await?;
        // The time affects only delivery times, which a checksum omits.
        match reader.handle(&replies[0], horizon.0) {
            Ok(()) => {}
            Err(RangeError::Type) => return Ok(false),
            // A client has deleted the key, changed its type, or removed a group of its stream.
            Err(RangeError::Reply(text)) if text.starts_with("ERR no such key") => {
                hasher.resume(None);
                break;
            }
            Err(RangeError::Reply(text))
                if text.starts_with("WRONGTYPE") || text.starts_with("NOGROUP") =>
            {
                hasher.resume(Some(Value::torn(horizon)));
                break;
            }
            Err(RangeError::Reply(text)) => return Err(server.refusal(db, key, text.as_bytes())),
        }
        while let Some(piece) = reader.pop() {
            hasher.add(&piece, horizon)?;
        }
    }
    Ok(true)
}

/// Executes `command` for each of `keys`, which is its last argument. Fails at any error reply.
async fn ask_each(
    server: &mut impl Server,
    db: u32,
    keys: &[Bytes],
    command: &[&str],
) -> Result<Vec<Frame>> {
    let commands = keys.iter().map(|key| {
        let words = command.iter().map(|word| word.as_bytes());
        Command::new(db, key, &Vec::from_iter(words.chain([&key[..]])))
    });
    let replies = server.ask(db, &Vec::from_iter(commands)).await?;
    for (key, reply) in keys.iter().zip(&replies) {
        if let Some(error) = reply.as_error() {
            return Err(server.refusal(db, key, error));
        }
    }
    Ok(replies)
}
