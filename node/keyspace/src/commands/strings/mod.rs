//! Commands on strings.

mod condition;
mod counters;
mod get;
mod increx;
mod lcs;
mod multi_key;
mod ranges;
mod set;
mod store;

pub(crate) use condition::{Condition, delex, delifeq, digest};
pub(crate) use counters::{decr, decrby, incr, incrby, incrbyfloat};
pub(crate) use get::{get, getdel, getex, strlen};
pub(crate) use increx::increx;
pub(crate) use lcs::lcs;
pub(crate) use multi_key::{mget, mset, msetex, msetnx};
pub(crate) use ranges::{append, getrange, setrange, substr};
pub(crate) use set::{getset, psetex, set, setex, setnx};
pub(crate) use store::{store_computed, zero_filled};
