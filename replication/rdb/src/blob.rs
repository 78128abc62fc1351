//! Values that are stored as one RDB string: either a string value or a compact encoding.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::check;
use crate::error::RdbErrorKind;
use crate::types::ValueType;
use crate::value::Value;

/// The encoding of a value that is stored as one string.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Blob {
    String,
    ListZiplist,
    SetIntset,
    SetListpack,
    ZsetListpack,
    ZsetZiplist,
    HashListpack,
    HashZiplist,
    HashZipmap,
    HashTimedListpack,
}

impl Blob {
    /// Returns the encoding for `kind`, or `None` if that type is not stored as one string.
    pub(crate) const fn of(kind: ValueType) -> Option<Self> {
        Some(match kind {
            ValueType::String => Self::String,
            ValueType::ListZiplist => Self::ListZiplist,
            ValueType::SetIntset => Self::SetIntset,
            ValueType::SetListpack => Self::SetListpack,
            ValueType::ZsetListpack => Self::ZsetListpack,
            ValueType::ZsetZiplist => Self::ZsetZiplist,
            ValueType::HashListpack => Self::HashListpack,
            ValueType::HashZiplist => Self::HashZiplist,
            ValueType::HashZipmap => Self::HashZipmap,
            ValueType::HashTimedListpack => Self::HashTimedListpack,
            _ => return None,
        })
    }

    pub(crate) fn decode(self, bytes: Bytes) -> Result<Value, RdbErrorKind> {
        match self {
            Self::String => Ok(Value::String(bytes)),
            Self::ListZiplist => {
                let mut nodes = Vec::new();
                check::list_ziplist(&bytes, &mut nodes)?;
                Ok(Value::List(nodes))
            }
            Self::SetIntset => check::set_intset(bytes),
            Self::SetListpack => check::set_listpack(bytes),
            Self::ZsetListpack => check::zset_listpack(bytes),
            Self::ZsetZiplist => check::zset_ziplist(&bytes),
            Self::HashListpack => check::hash_listpack(bytes),
            Self::HashZiplist => check::hash_ziplist(&bytes),
            Self::HashZipmap => check::hash_zipmap(&bytes),
            Self::HashTimedListpack => check::hash_listpack_with_ttls(&bytes),
        }
    }
}
