//! The names of objects, and the envelope around their content.

use bytes::Bytes;
use shoal_rdb::Crc64;

use super::codec::{Codec, read_bytes, struct_codec, write_bytes};
use crate::error::{Error, Result};

pub(crate) const INDEX_PREFIX: &str = "index/";
pub(crate) const SEGMENT_PREFIX: &str = "segment/";
const MAGIC: &[u8] = b"SHOALARC";
const VERSION: u8 = 1;
/// The version of a segment with pieces, which earlier releases would take for `DUMP` payloads.
const VERSION_WITH_PIECES: u8 = 2;
const NUMBER_MAX: u64 = (1 << 48) - 1;
/// The greatest compression ratio of LZ4.
const RATIO_MAX: usize = 255;

/// Segments that are numbered from 0.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Series {
    /// The number of the first index that was written after the series began.
    pub(crate) index: u64,
    /// A random number, so that two archivers never choose the same name.
    pub(crate) id: u64,
    pub(crate) count: u32,
}

struct_codec!(Series: index, id, count);

impl Series {
    pub(crate) fn name(&self, part: u32) -> String {
        format!(
            "{SEGMENT_PREFIX}{}-{:016x}-{part}",
            path(self.index),
            self.id
        )
    }

    pub(crate) fn names(self) -> impl Iterator<Item = String> {
        (0..self.count).map(move |part| self.name(part))
    }

    /// Returns whether `name` is that of a segment whose series began before `index`.
    pub(crate) fn is_before(name: &str, index: u64) -> bool {
        let start = name
            .strip_prefix(SEGMENT_PREFIX)
            .and_then(|it| it.split_once('-'));
        start
            .and_then(|it| parse_path(it.0))
            .is_some_and(|it| it < index)
    }
}

/// Returns the name of an index. The number is inverted, so that a listing starts with the newest.
pub(crate) fn index_name(number: u64) -> String {
    format!("{INDEX_PREFIX}{}", path(number ^ NUMBER_MAX))
}

pub(crate) fn index_number(name: &str) -> Option<u64> {
    Some(parse_path(name.strip_prefix(INDEX_PREFIX)?)? ^ NUMBER_MAX)
}

/// Splits a number into two levels, which keeps the directories of a file system small.
fn path(number: u64) -> String {
    format!("{:09x}/{:03x}", number >> 12, number & 0xfff)
}

fn parse_path(text: &str) -> Option<u64> {
    let number = u64::from_str_radix(&text.replace('/', ""), 16).ok()?;
    (number <= NUMBER_MAX && path(number) == text).then_some(number)
}

/// Returns the object with this name and content.
pub(crate) fn seal(name: &str, content: &[u8]) -> Bytes {
    seal_as(VERSION, name, content)
}

/// Like [`seal`], for a segment that has pieces of a large value.
pub(crate) fn seal_pieces(name: &str, content: &[u8]) -> Bytes {
    seal_as(VERSION_WITH_PIECES, name, content)
}

fn seal_as(version: u8, name: &str, content: &[u8]) -> Bytes {
    let mut header = [MAGIC, &[version]].concat();
    write_bytes(name.as_bytes(), &mut header);
    (content.len() as u64).write(&mut header);
    let (block, mut checksum) = (lz4_flex::block::compress(content), Crc64::new());
    checksum.update(&header);
    checksum.update(&block);
    [&header[..], &block, &checksum.value().to_le_bytes()]
        .concat()
        .into()
}

/// Returns the content of an object.
///
/// Fails if the object is damaged, was written under another name, or has a later version.
pub(crate) fn open(name: &str, object: &[u8]) -> Result<Vec<u8>> {
    let damaged = || Error::Damaged(name.into());
    let (body, checksum) = object.split_last_chunk().ok_or_else(damaged)?;
    if Crc64::of(body) != u64::from_le_bytes(*checksum) {
        return Err(damaged());
    }
    match body.strip_prefix(MAGIC) {
        Some([VERSION | VERSION_WITH_PIECES, rest @ ..]) => {
            decompress(name, rest).ok_or_else(damaged)
        }
        Some([version, ..]) => Err(Error::Version(*version)),
        _ => Err(damaged()),
    }
}

fn decompress(name: &str, mut input: &[u8]) -> Option<Vec<u8>> {
    read_bytes(&mut input).filter(|it| *it == name.as_bytes())?;
    let len = usize::try_from(u64::read(&mut input)?).ok();
    let len = len.filter(|len| len / RATIO_MAX <= input.len())?;
    let content = lz4_flex::block::decompress(input, len).ok();
    content.filter(|it| it.len() == len)
}
