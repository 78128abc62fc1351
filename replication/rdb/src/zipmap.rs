//! Reader for zipmaps, the compact encoding of hashes before Redis 2.6.
//!
//! The layout is a count byte (254 or more means unknown), the entries, and the terminator `0xff`.
//! Each entry holds the key length, the key, the value length, a one-byte padding length, the value
//! and the padding. A length is one byte below 254, or 254 and a little-endian `u32`.

/// An error from parsing a zipmap.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ZipmapError {
    /// The entry at this offset is invalid.
    #[error("invalid zipmap entry at offset {0}")]
    BadEntry(usize),
    /// The terminator is missing or is followed by more bytes.
    #[error("zipmap has no terminator or has trailing bytes")]
    WrongSize,
    /// The number of entries differs from the count in the first byte.
    #[error("zipmap entry count does not match its header")]
    WrongCount,
}

const LONG: u8 = 254;
const END: u8 = 255;

/// An iterator over the pairs of a zipmap, which stops after an error.
#[derive(Clone, Debug)]
pub(crate) struct Zipmap<'a> {
    count: u8,
    total: usize,
    rest: &'a [u8],
    seen: usize,
    done: bool,
}

impl<'a> Zipmap<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, ZipmapError> {
        let (&count, rest) = bytes.split_first().ok_or(ZipmapError::WrongSize)?;
        Ok(Self {
            count,
            total: bytes.len(),
            rest,
            seen: 0,
            done: false,
        })
    }

    fn read(&mut self) -> Result<Option<Pair<'a>>, ZipmapError> {
        match self.rest {
            [] => return Err(ZipmapError::WrongSize),
            [END] if self.count < LONG && usize::from(self.count) != self.seen => {
                return Err(ZipmapError::WrongCount);
            }
            [END] => return Ok(None),
            [END, ..] => return Err(ZipmapError::WrongSize),
            _ => {}
        }
        let bad = ZipmapError::BadEntry(self.total - self.rest.len());
        let (pair, rest) = pair(self.rest).ok_or(bad)?;
        self.rest = rest;
        self.seen += 1;
        Ok(Some(pair))
    }
}

impl<'a> Iterator for Zipmap<'a> {
    type Item = Result<Pair<'a>, ZipmapError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let pair = self.read();
        self.done = !matches!(pair, Ok(Some(_)));
        pair.transpose()
    }
}

type Pair<'a> = (&'a [u8], &'a [u8]);

fn pair(bytes: &[u8]) -> Option<(Pair<'_>, &[u8])> {
    let (key_len, rest) = length(bytes)?;
    let (key, rest) = rest.split_at_checked(key_len)?;
    let (value_len, rest) = length(rest)?;
    let (&free, rest) = rest.split_first()?;
    let (value, rest) = rest.split_at_checked(value_len)?;
    Some(((key, value), rest.get(usize::from(free)..)?))
}

fn length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    match bytes.split_first()? {
        (&END, _) => None,
        (&LONG, rest) => {
            let (len, rest) = rest.split_first_chunk()?;
            Some((usize::try_from(u32::from_le_bytes(*len)).ok()?, rest))
        }
        (&len, rest) => Some((usize::from(len), rest)),
    }
}
