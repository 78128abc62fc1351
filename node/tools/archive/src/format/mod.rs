//! The stored format, which `node/docs/internals/archive.md` specifies.

mod codec;
mod cut;
mod index;
mod object;
mod record;

pub(crate) use codec::{Codec, decode, encode, read_bytes, struct_codec, write_bytes};
pub(crate) use cut::{Cut, PRECISION_MS, Part, Point, Snapshot};
pub(crate) use index::{Index, TrackState};
pub(crate) use object::{
    INDEX_PREFIX, SEGMENT_PREFIX, Series, index_name, index_number, open, seal, seal_pieces,
};
pub(crate) use record::{Record, Records};
