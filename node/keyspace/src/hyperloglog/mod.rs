//! HyperLogLog values, which estimate the number of distinct elements.
//!
//! A value is a string with exactly the same layout as in Redis, because clients can read and write
//! it as a string and servers exchange it:
//!
//! ```text
//! "HYLL" | encoding u8 | 3 unused | cached cardinality u64 LE (top bit: stale) | registers
//! ```
//!
//! There are 2^14 registers. The dense encoding (`dense.rs`) uses six bits for each. The sparse
//! encoding (`sparse.rs`) is run-length encoded, and is used until it would exceed
//! `hll-sparse-max-bytes` or a register exceeds 32. Any client can `SET` such a string, so its
//! contents are untrusted.

mod dense;
mod estimate;
mod hash;
mod sparse;
#[cfg(test)]
mod tests;

pub(crate) use sparse::Run;

pub(crate) const REGISTERS: usize = 1 << 14;
const HEADER: usize = 16;
const MAGIC: &[u8; 4] = b"HYLL";
const AT_ENCODING: usize = 4;
/// Offset of the cached cardinality, a little-endian `u64`.
pub(crate) const AT_CARDINALITY: usize = 8;
/// Offset of the byte whose top bit marks the cached cardinality as stale.
const AT_STALE: usize = 15;
const STALE: u8 = 0x80;

/// The error for a sparse HyperLogLog whose run lengths do not add up to the number of registers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Corrupt;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Encoding {
    Dense,
    Sparse,
}

/// Unpacked HyperLogLog registers, one byte each, for computing the union of several HyperLogLogs.
#[derive(Clone, Debug)]
pub(crate) struct Registers(Box<[u8; REGISTERS]>);

impl Registers {
    pub(crate) fn new() -> Self {
        Self(Box::new([0; REGISTERS]))
    }

    /// Returns the estimated cardinality.
    pub(crate) fn count(&self) -> u64 {
        estimate::cardinality(&dense::histogram(&self.0))
    }

    /// Returns the values of the registers, in the order of their indexes.
    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = u8> {
        (0..REGISTERS).map(|index| self.0[dense::position(index)])
    }

    fn merge_sparse(&mut self, body: &[u8]) -> Result<(), Corrupt> {
        for (first, run) in sparse::checked_runs(body)?.filter(|(_, run)| run.value > 0) {
            for index in first..first + run.len {
                let register = &mut self.0[dense::position(index)];
                *register = run.value.max(*register);
            }
        }
        Ok(())
    }

    /// Returns the index and the value of each nonzero register.
    fn filled(&self) -> impl Iterator<Item = (usize, u8)> {
        let all = self.values().enumerate();
        all.filter(|&(_, register)| register != 0)
    }
}

/// A string with a valid HyperLogLog header and length. Sparse runs are not yet validated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hll<'a> {
    encoding: Encoding,
    header: &'a [u8; HEADER],
    body: &'a [u8],
}

impl<'a> Hll<'a> {
    /// Interprets a string value as a HyperLogLog. Returns `None` if its header or its length is
    /// invalid.
    pub(crate) fn new(text: &'a [u8]) -> Option<Self> {
        let (header, body) = text.split_first_chunk::<HEADER>()?;
        let encoding = match header[AT_ENCODING] {
            0 if body.len() == dense::LEN => Encoding::Dense,
            1 => Encoding::Sparse,
            _ => return None,
        };
        header.starts_with(MAGIC).then_some(Self {
            encoding,
            header,
            body,
        })
    }

    pub(crate) const fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Returns the length of the whole string in bytes.
    pub(crate) const fn text_len(&self) -> usize {
        HEADER + self.body.len()
    }

    /// Returns the cached cardinality, unless it is stale.
    pub(crate) fn cached(&self) -> Option<u64> {
        let bytes = self.header.last_chunk::<8>()?;
        (self.header[AT_STALE] & STALE == 0).then(|| u64::from_le_bytes(*bytes))
    }

    /// Computes the estimated cardinality, ignoring the cache.
    pub(crate) fn count(&self) -> Result<u64, Corrupt> {
        if self.encoding == Encoding::Dense {
            let mut registers = Registers::new();
            self.merge_into(&mut registers)?;
            return Ok(registers.count());
        }
        let mut histogram = [0; 64];
        for (_, run) in sparse::checked_runs(self.body)? {
            histogram[usize::from(run.value)] += run.len as u32;
        }
        Ok(estimate::cardinality(&histogram))
    }

    /// Merges this HyperLogLog into `registers`, keeping the larger value of each register. An
    /// error may leave the merge incomplete.
    pub(crate) fn merge_into(&self, registers: &mut Registers) -> Result<(), Corrupt> {
        match self.encoding {
            Encoding::Dense => dense::merge_into(self.body, &mut registers.0),
            Encoding::Sparse => registers.merge_sparse(self.body)?,
        }
        Ok(())
    }

    /// Returns the runs of a sparse value without validating them, or `None` for a dense value.
    pub(crate) fn runs(&self) -> Option<impl Iterator<Item = Run> + use<'a>> {
        (self.encoding == Encoding::Sparse).then(|| sparse::runs(self.body))
    }
}

/// A mutable string with a valid HyperLogLog header and length.
#[derive(Debug)]
pub(crate) struct HllMut<'a> {
    text: &'a mut Vec<u8>,
    /// The size in bytes above which the sparse encoding is converted to dense
    /// (`hll-sparse-max-bytes`).
    sparse_max: usize,
}

impl<'a> HllMut<'a> {
    /// Interprets a string value as a mutable HyperLogLog. Returns `None` if its header or its
    /// length is invalid.
    pub(crate) fn new(text: &'a mut Vec<u8>, sparse_max: usize) -> Option<Self> {
        Hll::new(text)?;
        Some(Self { text, sparse_max })
    }

    /// Returns the string value of an empty HyperLogLog, in the sparse encoding.
    pub(crate) fn empty_text() -> Vec<u8> {
        let mut text = vec![0; HEADER];
        text[..MAGIC.len()].copy_from_slice(MAGIC);
        text[AT_ENCODING] = 1;
        sparse::push_zeros(&mut text, REGISTERS);
        text
    }

    /// Adds an element. Returns `true` if a register changed.
    pub(crate) fn add(&mut self, element: &[u8]) -> Result<bool, Corrupt> {
        let (index, value) = hash::register_of(element);
        self.raise(index, value)
    }

    /// Raises register `index` to `value`, which must be at least 1, unless the register is already
    /// that high. Returns `true` if the register changed.
    pub(crate) fn raise(&mut self, index: usize, value: u8) -> Result<bool, Corrupt> {
        if self.encoding() == Encoding::Sparse {
            match sparse::raise(self.text, index, value, self.sparse_max)? {
                sparse::Raised::No => return Ok(false),
                sparse::Raised::Yes => {
                    self.mark_stale();
                    return Ok(true);
                }
                sparse::Raised::NoRoom => self.make_dense()?,
            }
        }
        Ok(dense::raise(&mut self.text[HEADER..], index, value))
    }

    /// Overwrites this HyperLogLog's registers with `registers`. Each new value must be at least
    /// the old one. The caller ensures that by first merging this HyperLogLog into `registers`.
    pub(crate) fn raise_all(&mut self, registers: &Registers) -> Result<(), Corrupt> {
        for (index, value) in registers.filled() {
            if self.encoding() == Encoding::Dense {
                break;
            }
            self.raise(index, value)?;
        }
        if self.encoding() == Encoding::Dense {
            dense::write(&mut self.text[HEADER..], &registers.0);
        }
        Ok(())
    }

    pub(crate) fn make_dense(&mut self) -> Result<(), Corrupt> {
        if self.encoding() == Encoding::Dense {
            return Ok(());
        }
        let mut registers = Registers::new();
        registers.merge_sparse(&self.text[HEADER..])?;
        self.text.resize(HEADER + dense::LEN, 0);
        self.text[AT_ENCODING] = 0;
        dense::write(&mut self.text[HEADER..], &registers.0);
        Ok(())
    }

    pub(crate) fn encoding(&self) -> Encoding {
        match self.text[AT_ENCODING] {
            0 => Encoding::Dense,
            _ => Encoding::Sparse,
        }
    }

    /// Invalidates the cached cardinality.
    pub(crate) fn mark_stale(&mut self) {
        self.text[AT_STALE] |= STALE;
    }
}
