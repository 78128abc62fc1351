//! Commands on hashes.

mod combined;
mod expiry;
mod fields;
mod get;
mod increment;
mod propagate;
mod random;
mod scan;
mod set;

pub(crate) use combined::{hgetdel, hgetex, hsetex};
pub(crate) use expiry::{
    hexpire, hexpireat, hexpiretime, hpersist, hpexpire, hpexpireat, hpexpiretime, hpttl, httl,
};
pub(crate) use get::{hexists, hget, hgetall, hkeys, hlen, hmget, hstrlen, hvals};
pub(crate) use increment::{hincrby, hincrbyfloat};
pub(crate) use propagate::propagate_hash;
pub(crate) use random::hrandfield;
pub(crate) use scan::hscan;
pub(crate) use set::{hdel, hmset, hset, hsetnx};

use crate::encodings::collection::Collection;
use crate::encodings::hash::{Hash, HashRef};
use crate::entry::Entry;
use crate::error_reply::ErrorReply;

fn hash_of(entry: &Entry) -> Result<HashRef<'_>, ErrorReply> {
    Hash::view(entry).ok_or(ErrorReply::WrongType)
}
