//! Hash templates, which let hashes share their field names.
//!
//! Redis 8.10 writes each template once, before the keys, and then writes only the values of each
//! hash. In a DUMP payload, the names directly precede the values.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::check;
use crate::cursor::Stop;
use crate::error::RdbErrorKind;
use crate::input::Input;
use crate::listpack::{Element, Listpack, ListpackRef};
use crate::value::Value;

/// The names of the fields, in the order of the values.
pub(crate) type Names = Arc<[Bytes]>;

#[derive(Debug, Default)]
pub(crate) struct Templates(BTreeMap<u64, Names>);

impl Templates {
    pub(crate) fn insert(&mut self, id: u64, names: Vec<Bytes>) {
        self.0.insert(id, names.into());
    }

    pub(crate) fn get(&self, id: u64) -> Result<Names, RdbErrorKind> {
        let names = self.0.get(&id).cloned();
        names.ok_or(RdbErrorKind::UnknownTemplate(id))
    }

    /// Decodes a hash whose field names are stored in a shared template. `bytes` is a listpack that
    /// holds the ID of the template, followed by one value per field.
    pub(crate) fn hash(&self, bytes: &[u8]) -> Result<Value, RdbErrorKind> {
        let first = elements(bytes)?.iter().next();
        let id = match first {
            Some(Element::Int(id)) => u64::try_from(id).ok(),
            _ => None,
        };
        named_hash(&self.get(id.ok_or(RdbErrorKind::OddHash)?)?, bytes)
    }
}

/// Builds a hash by pairing the field `names` with the values in the listpack `bytes`. The values
/// start at the second element of the listpack. The first element is ignored.
pub(crate) fn named_hash(names: &[Bytes], bytes: &[u8]) -> Result<Value, RdbErrorKind> {
    let values = elements(bytes)?;
    if values.len() != names.len() + 1 {
        return Err(RdbErrorKind::OddHash);
    }
    let mut pairs = Listpack::new();
    for (name, value) in names.iter().zip(values.iter().skip(1)) {
        for text in [name, &Bytes::from(value.to_vec())] {
            // This fails only if the result exceeds the listpack size limit.
            pairs.push(text).map_err(|_| RdbErrorKind::OddHash)?;
        }
    }
    check::hash_listpack(pairs.into_bytes().into())
}

/// Reads the field names that precede the values of a template-encoded hash in a DUMP payload. The
/// names are stored either as one listpack or as separate strings.
pub(crate) fn read_names(input: &mut Input) -> Result<Names, Stop> {
    let encoding: u64 = input.record()?;
    if encoding == 0 {
        let bytes: Bytes = input.record()?;
        let list = elements(&bytes).map_err(|kind| Stop::bad(kind, 0))?;
        return Ok(list.iter().map(|name| Bytes::from(name.to_vec())).collect());
    }
    let count: u64 = input.record()?;
    let mut names = Vec::new();
    for _ in 0..count {
        names.push(input.record()?);
    }
    Ok(names.into())
}

fn elements(bytes: &[u8]) -> Result<ListpackRef<'_>, RdbErrorKind> {
    ListpackRef::parse(bytes).map_err(RdbErrorKind::Listpack)
}
