//! Access to the arguments and the documents of a command, with the errors of Redis.

use shoal_keyspace::Version;
use shoal_keyspace::extension::{Call, Database, Edit, Error, Key};

use crate::limits::Source;
use crate::path::Path;
use crate::text::{self, Canonical};
use crate::tree::{Node, Value};

pub(super) const NO_KEY: Error =
    Error::from_static("ERR could not perform this operation on a key that doesn't exist");
pub(super) const NO_PATH: Error = Error::from_static("ERR Path does not exist");
pub(super) const NO_ARRAY: Error = Error::from_static("ERR Path does not exist or not an array");
pub(super) const EXPECTED_STRING: Error =
    Error::from_static("WRONGTYPE wrong type of path value - expected string");
pub(super) const WRONG_REPLY_FORMAT: Error = Error::from_static("ERR wrong reply format");

pub(super) fn source(call: &Call<'_>) -> Source {
    if call.is_replay() {
        Source::Replay
    } else {
        Source::Client
    }
}

/// Parses the path at `index`. The default is the root as a legacy path.
#[inline]
pub(super) fn path<'a>(call: &Call<'a>, index: usize) -> Result<Path<'a>, Error> {
    Path::parse(call.args.get(index).unwrap_or(b"."), source(call))
}

/// Parses a value that the command stores.
pub(super) fn value<'a>(call: &Call<'a>, index: usize) -> Result<Canonical<'a>, Error> {
    text::parse(call.arg(index), source(call)).map_err(Error::new)
}

/// Like [`value`], for an operand. Redis gives only these errors a code.
pub(super) fn operand<'a>(call: &Call<'a>, index: usize) -> Result<Canonical<'a>, Error> {
    text::parse(call.arg(index), source(call)).map_err(|reason| Error::new(format!("ERR {reason}")))
}

pub(super) fn integer(call: &Call<'_>, index: usize) -> Result<i64, Error> {
    (call.integer(index)).map_err(|_| Error::from_static("Couldn't parse as integer"))
}

pub(super) fn is_keyword(call: &Call<'_>, index: usize, keyword: &str) -> bool {
    call.arg(index).eq_ignore_ascii_case(keyword.as_bytes())
}

/// Returns the argument at `index`, which is required.
pub(super) fn required<'a>(call: &Call<'a>, index: usize) -> Result<&'a [u8], Error> {
    call.args.get(index).ok_or_else(|| wrong_arity(call))
}

/// Fails if the command has more than `max` arguments, including its name.
pub(super) fn check_at_most(call: &Call<'_>, max: usize) -> Result<(), Error> {
    if call.args.len() > max {
        return Err(wrong_arity(call));
    }
    Ok(())
}

pub(super) fn wrong_arity(call: &Call<'_>) -> Error {
    let name = String::from_utf8_lossy(call.arg(0)).to_lowercase();
    Error::new(format!(
        "ERR wrong number of arguments for '{name}' command"
    ))
}

/// Fails unless the client can receive the replies of the `FORMAT` option.
pub(super) fn check_format_protocol(call: &Call<'_>) -> Result<(), Error> {
    if call.reply.version() == Version::Resp2 && !call.is_replay() {
        return Err(Error::new("ERR FORMAT argument is not supported on RESP2"));
    }
    Ok(())
}

pub(super) fn read<'d>(db: &'d mut Database<'_>, key: Key<'_>) -> Result<Option<Value<'d>>, Error> {
    let document = db.get::<Node>(key).map_err(reword)?;
    Ok(document.map(Node::value))
}

pub(super) fn edit<R>(
    db: &mut Database<'_>,
    key: Key<'_>,
    change: impl FnOnce(&mut Edit<'_, Node>) -> Result<R, Error>,
) -> Result<Option<R>, Error> {
    db.update(key, change).map_err(reword)
}

/// Creates `key` with the document `empty` if a replayed command adds to a missing document.
///
/// Redis deletes a key when `JSON.DEL` empties its document, and so does this crate. A Valkey
/// primary keeps the key, and can later replicate an addition to it.
pub(super) fn revive(call: &mut Call<'_>, key: Key<'_>, empty: &[u8]) -> Result<(), Error> {
    if call.is_replay() && read(&mut call.db, key)?.is_none() {
        call.db.insert(key, Node::new(empty))?;
    }
    Ok(())
}

fn reword(error: Error) -> Error {
    if error == Error::WRONG_TYPE {
        Error::from_static("Existing key has wrong Redis type")
    } else {
        error
    }
}
