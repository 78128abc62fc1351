//! Non-recursive construction of nested frames in wire order, using a stack of open aggregates.

use alloc::vec::Vec;

use crate::{Attributed, DecodeError, Frame, Items, Pairs};

/// Length in bytes of the shortest possible RESP value, the null `_\r\n`.
const ELEMENT_LEN_MIN: usize = 3;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kind {
    Array,
    Map,
    Set,
    Push,
    Attributed,
}

impl Kind {
    /// Returns which kind of aggregate `frame` is: an array, map, set, push or attributed frame.
    /// Returns `Array` if `frame` is not an aggregate.
    pub(crate) fn of(frame: &Frame) -> Self {
        match frame {
            Frame::Map(_) => Self::Map,
            Frame::Set(_) => Self::Set,
            Frame::Push(_) => Self::Push,
            Frame::Attributed(_) => Self::Attributed,
            _ => Self::Array,
        }
    }

    pub(crate) fn finish_empty(self) -> Frame {
        self.finish(Vec::new())
    }

    fn finish(self, frames: Vec<Frame>) -> Frame {
        let items = Items(frames);
        match self {
            Self::Array => Frame::Array(items),
            Self::Map => Frame::Map(Pairs(items)),
            Self::Set => Frame::Set(items),
            Self::Push => Frame::Push(items),
            Self::Attributed => Frame::Attributed(Attributed(items)),
        }
    }
}

/// An aggregate (such as an array or map) whose elements have not all arrived yet.
#[derive(Debug)]
struct OpenAggregate {
    kind: Kind,
    frames: Items,
    /// Number of elements still expected. A RESP3 streamed aggregate declares no length, so its
    /// count starts at the maximum number of elements allowed.
    missing: usize,
    /// Whether the aggregate ends with a `.` terminator instead of having a declared length.
    streamed: bool,
}

/// A stack of incomplete aggregates, with the innermost on top.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    open: Vec<OpenAggregate>,
    /// Number of unused `Vec` entries that the open aggregates have preallocated in total.
    /// `Builder::open` limits this number, so that a huge declared length cannot exhaust memory.
    preallocated: usize,
}

impl Builder {
    pub(crate) fn depth(&self) -> usize {
        self.open.len()
    }

    /// Opens an aggregate of `len` frames, which must be nonzero.
    ///
    /// Because `len` is untrusted, the total preallocated capacity is limited to the number of
    /// frames that could fit in `available` bytes of input.
    pub(crate) fn open(&mut self, kind: Kind, len: usize, available: usize) {
        let budget = (available / ELEMENT_LEN_MIN).saturating_sub(self.preallocated);
        let reserved = len.min(budget);
        self.preallocated += reserved;
        let frames = Items(Vec::with_capacity(reserved));
        self.open.push(OpenAggregate {
            kind,
            frames,
            missing: len,
            streamed: false,
        });
    }

    pub(crate) fn open_streamed(&mut self, kind: Kind, max: usize) {
        self.open.push(OpenAggregate {
            kind,
            frames: Items::default(),
            missing: max,
            streamed: true,
        });
    }

    /// Adds a frame to the innermost aggregate and closes every aggregate that this completes.
    /// Returns the top-level frame once it is complete.
    pub(crate) fn push(&mut self, mut frame: Frame) -> Result<Option<Frame>, DecodeError> {
        while let Some(innermost) = self.open.last_mut() {
            let Some(missing) = innermost.missing.checked_sub(1) else {
                return Err(DecodeError::StreamTooLong);
            };
            innermost.missing = missing;
            innermost.frames.0.push(frame);
            self.preallocated = self.preallocated.saturating_sub(1);
            if missing > 0 || innermost.streamed {
                return Ok(None);
            }
            match self.close() {
                Some(whole) => frame = whole,
                None => return Ok(None),
            }
        }
        self.preallocated = 0;
        Ok(Some(frame))
    }

    fn close(&mut self) -> Option<Frame> {
        self.open
            .pop()
            .map(|open| open.kind.finish(open.frames.into_vec()))
    }

    /// Closes and returns the innermost aggregate when the `.` terminator of a RESP3 streamed
    /// aggregate arrives. The caller must pass the returned frame to `push`.
    ///
    /// Fails if the innermost aggregate is not streamed. Also fails for a map whose last key has no
    /// value.
    pub(crate) fn end_streamed(&mut self) -> Result<Frame, DecodeError> {
        let innermost = self.open.last().filter(|open| open.streamed);
        let innermost = innermost.ok_or(DecodeError::UnexpectedEnd)?;
        if innermost.kind == Kind::Map && innermost.frames.len() % 2 == 1 {
            return Err(DecodeError::OddMap);
        }
        self.close().ok_or(DecodeError::UnexpectedEnd)
    }
}
