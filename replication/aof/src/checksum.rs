//! The annotations that hold the checksums of an AOF, and their verification.
//!
//! ```text
//! #CRC:-                    begins a run
//! #CRC:<length> <checksum>  covers the run up to this line
//! #CRC:off                  ends the run, and waives its later checksums
//! ```
//!
//! A *run* is the part of a file that one writer has appended. Each writer begins its own, because
//! a server that writes no checksums may have appended to the file before it.

use alloc::vec::Vec;

use shoal_rdb::Crc64;

const PREFIX: &[u8] = b"#CRC:";
const START: &[u8] = b"#CRC:-\r\n";
/// The number of hexadecimal digits of a checksum, which is the lower half of the CRC-64.
const DIGITS: usize = 8;

/// The checksum of the bytes that one writer has appended to an AOF.
///
/// [`AofReader`](crate::AofReader) verifies the annotations that this type writes. Redis and Valkey
/// skip them.
///
/// ```
/// use shoal_aof::{AofChecksum, AofLimits, AofReader};
///
/// let command = b"*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n";
/// let mut file = Vec::new();
/// let mut checksum = AofChecksum::begin(&mut file);
/// file.extend_from_slice(command);
/// checksum.update(command);
/// checksum.write(&mut file);
///
/// let key = file.iter().position(|byte| *byte == b'k').unwrap();
/// file[key] = b'j';
/// let mut reader = AofReader::new(AofLimits::default());
/// reader.feed(&file);
/// while let Ok(Some(_)) = reader.next() {}
/// assert!(reader.next().is_err());
/// ```
#[derive(Clone, Debug)]
pub struct AofChecksum {
    crc: Crc64,
    len: u64,
}

impl AofChecksum {
    /// The annotation that ends verification until the next call of [`Self::begin`]. It can replace
    /// the first checksum after a deliberate edit, and may be padded with spaces.
    pub const WAIVER: &str = "#CRC:off";

    /// Appends the annotation at which verification begins.
    pub fn begin(out: &mut Vec<u8>) -> Self {
        out.extend_from_slice(START);
        Self::of(START)
    }

    /// Adds the next bytes of the file, other than those that this type has written.
    pub fn update(&mut self, bytes: &[u8]) {
        self.crc.update(bytes);
        self.len += bytes.len() as u64;
    }

    /// Appends the checksum of all bytes so far. It must not interrupt a command.
    pub fn write(&mut self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(PREFIX);
        out.extend_from_slice(itoa::Buffer::new().format(self.len).as_bytes());
        out.push(b' ');
        out.extend_from_slice(&digits(&self.crc));
        out.extend_from_slice(b"\r\n");
        self.update(out.get(start..).unwrap_or_default());
    }

    fn of(bytes: &[u8]) -> Self {
        let mut crc = Crc64::new();
        crc.update(bytes);
        let len = bytes.len() as u64;
        Self { crc, len }
    }
}

/// Returns the text of a checksum.
pub(crate) fn digits(crc: &Crc64) -> [u8; DIGITS] {
    core::array::from_fn(|index| {
        let digit = (crc.value() >> (4 * (DIGITS - 1 - index))) as u8 & 0xf;
        digit + if digit < 10 { b'0' } else { b'a' - 10 }
    })
}

/// Verifies the checksums of one file. An error is the file offset of a checksum annotation.
#[derive(Debug, Default)]
pub(crate) enum Verifier {
    /// No run has begun.
    #[default]
    Idle,
    Running(Run),
    Waived,
}

#[derive(Debug)]
pub(crate) struct Run {
    checksum: AofChecksum,
    /// The file offset at which the run begins.
    start: u64,
    /// The file offset of a checksum annotation that was read as a part of another item.
    swallowed: Option<u64>,
}

impl Verifier {
    /// Returns whether [`Self::handle_annotation`] must see the item `raw`.
    pub(crate) fn is_annotation(raw: &[u8]) -> bool {
        raw.starts_with(PREFIX)
    }

    /// Adds items whose checksum has not been read yet.
    pub(crate) fn add_unverified(&mut self, items: &[u8]) {
        if let Self::Running(run) = self {
            run.swallowed = run.find_swallowed(items);
            run.checksum.update(items);
        }
    }

    /// Handles the checksum annotation `line` at `offset`, and the `items` that precede it.
    pub(crate) fn handle_annotation(
        &mut self,
        items: &[u8],
        line: &[u8],
        offset: u64,
    ) -> Result<(), u64> {
        let text = line.trim_ascii_end();
        if text == START.trim_ascii_end() {
            self.check_end(items)?;
            *self = Self::Running(Run {
                checksum: AofChecksum::of(line),
                start: offset,
                swallowed: None,
            });
            return Ok(());
        }
        if text == AofChecksum::WAIVER.as_bytes() {
            *self = Self::Waived;
            return Ok(());
        }
        match self {
            Self::Running(run) => {
                run.checksum.update(items);
                let expected = (run.checksum.len, &digits(&run.checksum.crc)[..]);
                if parse(text) != Some(expected) {
                    return Err(offset);
                }
                run.checksum.update(line);
                // The text that looked like an annotation was a part of a value.
                run.swallowed = None;
                Ok(())
            }
            // The start of the run is missing.
            Self::Idle if parse(text).is_some() => Err(offset),
            Self::Idle | Self::Waived => Ok(()),
        }
    }

    /// Checks that the run can end with `rest`, which no checksum covers.
    ///
    /// A damaged length makes a command extend over the last checksums, and can even make the file
    /// look cut off. A write that was interrupted has no checksum after it.
    pub(crate) fn check_end(&self, rest: &[u8]) -> Result<(), u64> {
        match self {
            Self::Running(run) => run.find_swallowed(rest).map_or(Ok(()), Err),
            Self::Idle | Self::Waived => Ok(()),
        }
    }
}

impl Run {
    /// Returns the offset of the first checksum annotation since the last verified one. `next` are
    /// the bytes after those in the checksum.
    ///
    /// The text of a value counts only if it states its own distance from the start of the run.
    fn find_swallowed(&self, next: &[u8]) -> Option<u64> {
        self.swallowed.or_else(|| {
            memchr::memmem::find_iter(next, PREFIX).find_map(|index| {
                let len = self.checksum.len + index as u64;
                let (stated, _) = parse(next.get(index..)?)?;
                (stated == len).then_some(self.start + len)
            })
        })
    }
}

/// Returns the length that the annotation at the start of `text` states, and the bytes after it.
fn parse(text: &[u8]) -> Option<(u64, &[u8])> {
    let mut rest = text.strip_prefix(PREFIX)?;
    let mut len = 0_u64;
    for _ in 0..=u64::MAX.ilog10() {
        let (digit, tail) = rest
            .split_first()
            .filter(|(byte, _)| byte.is_ascii_digit())?;
        len = len.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
        rest = tail;
        if let Some(checksum) = rest.strip_prefix(b" ") {
            return Some((len, checksum));
        }
    }
    None
}
