//! `BF.SCANDUMP` and `BF.LOADCHUNK`.
//!
//! The first chunk is the [`Header`]. Each later chunk is a part of one bit array. The iterator of
//! a chunk is one more than the offset of the chunk's end in the concatenation of all bit arrays.
//! Neither command keeps any state between calls.

use shoal_keyspace::extension::{Call, Edit, Error};

use super::create::allocate;
use super::not_found;
use crate::filter::Filter;
use crate::header::Header;

/// The iterator that is returned with the header.
const HEADER: i64 = 1;
const CHUNK_LEN_MAX: usize = 16 << 20;
const BAD_DATA: &str = "ERR received bad data";

pub(crate) fn scandump(call: &mut Call<'_>) -> Result<(), Error> {
    let (key, iterator) = (call.key()?, call.integer(2));
    let filter = call.db.get::<Filter>(key)?.ok_or_else(not_found)?;
    let iterator = iterator.map_err(|_| Error::new("Second argument must be numeric"))?;
    call.reply.array(2);
    if iterator == 0 {
        call.reply.integer(HEADER);
        call.reply.bulk(&filter.header().encode());
    } else if let Some((index, offset)) = locate(filter, iterator) {
        let rest = &filter.sub_filters()[index].array()[offset..];
        let chunk = &rest[..rest.len().min(CHUNK_LEN_MAX)];
        call.reply.integer(iterator + chunk.len() as i64);
        call.reply.bulk(chunk);
    } else {
        call.reply.integer(0);
        call.reply.bulk(b"");
    }
    Ok(())
}

pub(crate) fn loadchunk(call: &mut Call<'_>) -> Result<(), Error> {
    let iterator = call.integer(2);
    let iterator = iterator.map_err(|_| Error::new("ERR Second argument must be numeric"))?;
    let (key, chunk) = (call.key()?, call.arg(3));
    let updated = call.db.update(key, |filter: &mut Edit<'_, Filter>| {
        if iterator < (chunk.len() as i64).max(1) {
            return Err(Error::new(BAD_DATA));
        }
        let (index, offset) = locate(filter, iterator - chunk.len() as i64)
            .ok_or_else(|| Error::new("ERR invalid offset - no link found"))?;
        let range = offset..offset + chunk.len();
        if range.end > filter.sub_filters()[index].array().len() {
            return Err(Error::new("ERR invalid chunk - Too big for current filter"));
        }
        filter.sub_filters_mut()[index].array_mut()[range].copy_from_slice(chunk);
        Ok(())
    })?;
    if updated.is_none() {
        if iterator != HEADER {
            return Err(not_found());
        }
        let header = Header::decode(chunk).ok_or_else(|| Error::new(BAD_DATA))?;
        let filter = allocate(call, &header, BAD_DATA)?;
        call.db.insert(key, filter)?;
    }
    call.reply.ok();
    Ok(())
}

/// Returns the sub-filter and the offset of the byte that follows the chunk of `iterator`.
fn locate(filter: &Filter, iterator: i64) -> Option<(usize, usize)> {
    filter.locate(u64::try_from(iterator).ok()?.checked_sub(1)?)
}
