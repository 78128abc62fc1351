//! The size of a connection's next read, predicted from its earlier reads.
//!
//! A read that is too short costs a second system call, and a copy of the request that it splits.
//! A read that is too long can hold so many commands that they delay the other clients.

/// Maximum bytes read from one connection before the next connection is served.
const LIMIT: usize = 16 * 1024;
/// The same limit for a client that is sending large arguments, and so only few commands.
const LIMIT_MAX: usize = 256 * 1024;
/// If more bytes than this are missing from an argument, they are read into their final place.
const DIRECT_MIN: usize = 128 * 1024;
/// Minimum buffer size in bytes of an io_uring read. It is deliberately not a power of two: the
/// buffers are adjacent in memory, and would then all compete for the same CPU cache sets.
pub(super) const RING_READ_MIN: usize = 1024 + 64;
/// Maximum buffer size in bytes of an io_uring read.
pub(super) const RING_READ_MAX: usize = 40 * 1024;

/// The recent reads of one connection.
#[derive(Debug, Default)]
pub(super) struct ReadSize {
    /// The length in bytes of the longest recent read. It decays with each shorter read.
    recent: usize,
    arguments: Arguments,
    /// The last read filled its buffer, so more input is probably waiting.
    was_full: bool,
}

/// The size of the arguments in a connection's last long read.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Arguments {
    #[default]
    Small,
    Large,
    /// An argument was read directly. The next request starts with a short read, so that little of
    /// such an argument has to be copied.
    Direct,
}

impl ReadSize {
    /// Returns the number of bytes to read before the next connection is served, if `missing` bytes
    /// of an argument are known to follow.
    pub(super) fn limit(&self, missing: usize) -> usize {
        let expected = match self.arguments {
            Arguments::Large => 2 * self.recent,
            Arguments::Small | Arguments::Direct => 0,
        };
        expected.max(missing).clamp(LIMIT, LIMIT_MAX)
    }

    /// Like [`Self::limit`], while the node has little room for requests. A new request starts with
    /// a short read, which is all that its client holds if it must wait.
    pub(super) fn sparing_limit(&self, missing: usize) -> usize {
        let is_pipeline = self.was_full && self.arguments == Arguments::Small;
        missing.clamp(if is_pipeline { LIMIT } else { LIMIT / 4 }, LIMIT_MAX)
    }

    /// Returns a higher limit if `input`, which has reached `limit`, ends in large arguments.
    pub(super) fn raised_limit(&self, limit: usize, input: &[u8]) -> Option<usize> {
        let may_rise = limit < LIMIT_MAX && self.arguments != Arguments::Direct;
        (may_rise && has_large_arguments(input)).then(|| LIMIT_MAX.min(4 * limit))
    }

    /// Returns the buffer size for an io_uring read, or `None` if the input is unlikely to fit.
    pub(super) fn for_ring(&self) -> Option<usize> {
        let len = RING_READ_MIN.max((self.recent + self.recent / 8).next_multiple_of(64));
        (!self.was_full && len <= self.limit(0).min(RING_READ_MAX)).then_some(len)
    }

    /// Returns whether all recent reads were too short to have ended inside a large argument.
    pub(super) const fn is_short(&self) -> bool {
        self.recent < RING_READ_MIN
    }

    /// Decides whether to read the `missing` bytes of an argument directly.
    pub(super) fn choose_direct(&mut self, missing: usize) -> bool {
        if missing > DIRECT_MIN {
            self.arguments = Arguments::Direct;
        }
        self.arguments == Arguments::Direct
    }

    /// Records a read of `len` bytes that ended with `input`.
    pub(super) fn record(&mut self, len: usize, input: &[u8], was_full: bool) {
        self.recent = len.max(self.recent - self.recent / 32);
        self.was_full = was_full;
        if input.len() >= LIMIT / 2 {
            self.arguments = match has_large_arguments(input) {
                true => Arguments::Large,
                false => Arguments::Small,
            };
        }
    }
}

/// Returns whether the end of `input` has so few lines that it must consist of large arguments.
fn has_large_arguments(input: &[u8]) -> bool {
    const SAMPLE_LEN: usize = 2048;
    /// The number of lines in four `SET` commands.
    const LINES_MAX: u16 = 28;
    // Counting in single bytes lets the compiler use every lane of a vector register.
    let lines = |part: &[u8; 128]| {
        part.iter()
            .fold(0_u8, |sum, &it| sum.wrapping_add(u8::from(it == b'\n')))
    };
    input.last_chunk::<SAMPLE_LEN>().is_some_and(|sample| {
        let parts = sample.as_chunks().0.iter();
        parts.map(lines).map(u16::from).sum::<u16>() <= LINES_MAX
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_rises_for_large_arguments_and_drops_after_one_read_of_short_commands() {
        let (large, short) = (vec![b'v'; LIMIT_MAX], b"PING\r\n".repeat(LIMIT));
        let mut size = ReadSize::default();
        assert_eq!(size.raised_limit(LIMIT, &short), None);
        assert_eq!(size.raised_limit(LIMIT, &large), Some(4 * LIMIT));
        assert_eq!(size.raised_limit(LIMIT_MAX, &large), None);
        size.record(large.len(), &large, true);
        assert_eq!(size.limit(0), LIMIT_MAX);
        size.record(short.len(), &short, false);
        assert_eq!((size.limit(0), size.for_ring()), (LIMIT, None));
    }

    #[test]
    fn ring_buffer_fits_a_value_that_alternates_with_short_requests() {
        let mut size = ReadSize::default();
        size.record(4000, &[], false);
        for _ in 0..3 {
            size.record(30, &[], false);
        }
        assert!(size.for_ring() > Some(4000));
        for _ in 0..200 {
            size.record(30, &[], false);
        }
        assert_eq!(size.for_ring(), Some(RING_READ_MIN));
    }
}
