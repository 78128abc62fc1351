//! The buffer of a unit: the commands that are propagated together.

use core::ops::Range;

use bytes::Bytes;
use shoal_resp::{Args, write_args};

use super::stream::Destinations;
use crate::data_plane::base::Pieces;

/// The most bytes that RESP adds to an argument, or to a whole command.
const FRAMING_MAX: usize = 16;

/// The database of a command, and its destinations.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Route {
    pub(super) db: u32,
    pub(super) destinations: Destinations,
}

/// RESP-encoded commands with their routes. A large unit is stored in [`Pieces`], which the backlog
/// and the AOF then share.
#[derive(Debug, Default)]
pub(super) struct Unit {
    bytes: Pieces,
    /// On a replica, the latest commands as a range of a part of the primary's stream. They follow
    /// `bytes`.
    borrowed: Option<(Bytes, Range<usize>)>,
    /// The route and the total length of each run of commands that have the same route.
    runs: Vec<(Route, usize)>,
    len: usize,
    count: usize,
    longest: usize,
}

impl Unit {
    /// Returns the number of commands.
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// Returns the length of the longest command.
    pub(super) const fn longest(&self) -> usize {
        self.longest
    }

    /// Returns the bytes of the commands and of their routes.
    pub(super) const fn size(&self) -> usize {
        self.len + size_of_val(self.runs.as_slice())
    }

    /// Returns the bytes that an empty unit keeps for reuse.
    pub(super) const fn memory(&self) -> usize {
        self.bytes.memory() + self.runs.capacity() * size_of::<(Route, usize)>()
    }

    pub(super) fn first_db(&self) -> Option<u32> {
        self.runs.first().map(|(route, _)| route.db)
    }

    /// Appends an encoded command.
    #[inline]
    pub(super) fn push(&mut self, route: Route, command: &[u8]) {
        self.store_borrowed();
        self.bytes.extend(command);
        self.note(route, command.len());
    }

    /// Encodes and appends a command.
    pub(super) fn push_args(&mut self, route: Route, args: Args<'_>) {
        self.store_borrowed();
        let start = self.bytes.len();
        if encoded_len_max(args) <= self.bytes.room() {
            write_args(self.bytes.tail(), args);
        } else {
            encode_in_parts(args, |part| self.bytes.extend(part));
        }
        self.note(route, self.bytes.len() - start);
    }

    /// Appends the encoded command at `range` of `part`. Adjacent commands that make up most of the
    /// part are not copied.
    pub(super) fn push_shared(&mut self, route: Route, part: &Bytes, range: Range<usize>) {
        self.note(route, range.len());
        match &mut self.borrowed {
            Some((known, earlier))
                if core::ptr::eq(&known[..], &part[..]) && earlier.end == range.start =>
            {
                earlier.end = range.end;
            }
            _ => {
                self.store_borrowed();
                self.borrowed = Some((part.clone(), range));
            }
        }
    }

    #[inline]
    fn store_borrowed(&mut self) {
        if let Some((part, range)) = self.borrowed.take() {
            self.bytes.push(Pieces::excerpt(&part, range));
        }
    }

    #[inline]
    fn note(&mut self, route: Route, len: usize) {
        match self.runs.last_mut() {
            Some((last, run_len)) if *last == route => *run_len += len,
            _ => self.runs.push((route, len)),
        }
        self.len += len;
        self.count += 1;
        self.longest = self.longest.max(len);
    }

    /// Passes all commands to `send`, in order, and empties the unit.
    #[inline]
    pub(super) fn drain(&mut self, mut send: impl FnMut(Route, Portion<'_>)) {
        if self.count == 0 {
            return;
        }
        self.store_borrowed();
        if self.bytes.has_sealed() {
            self.drain_pieces(send);
        } else {
            let mut rest = self.bytes.front();
            for &(route, len) in &self.runs {
                let commands = rest.split_off(..len).unwrap_or_default();
                send(route, Portion::Commands(commands));
            }
        }
        self.clear();
    }

    /// Releases each piece before the next, so that a copy can reuse its memory.
    #[cold]
    fn drain_pieces(&mut self, mut send: impl FnMut(Route, Portion<'_>)) {
        self.bytes.seal();
        let (mut piece, mut start) = (Bytes::new(), 0);
        for &(route, mut len) in &self.runs {
            while len > 0 {
                if start == piece.len() {
                    let Some(next) = self.bytes.pop(usize::MAX) else {
                        return;
                    };
                    (piece, start) = (next, 0);
                }
                let end = piece.len().min(start + len);
                send(route, Portion::Piece(Pieces::excerpt(&piece, start..end)));
                len -= end - start;
                start = end;
            }
        }
    }

    #[inline]
    pub(super) fn clear(&mut self) {
        if self.count == 0 {
            return;
        }
        self.bytes.clear();
        self.borrowed = None;
        self.runs.clear();
        (self.len, self.count, self.longest) = (0, 0, 0);
    }
}

/// Consecutive bytes of a unit that have the same route.
#[derive(Debug)]
pub(super) enum Portion<'a> {
    /// Whole commands of a small unit.
    Commands(&'a [u8]),
    /// Bytes of a large unit, which can begin and end inside a command.
    Piece(Bytes),
}

/// Returns an upper bound of the length of a command in RESP.
pub(super) fn encoded_len_max(args: Args<'_>) -> usize {
    let lens = args.iter().map(|arg| arg.len() + FRAMING_MAX);
    FRAMING_MAX + lens.sum::<usize>()
}

/// Passes a command in RESP to `write`, without copying its arguments.
#[cold]
pub(super) fn encode_in_parts(args: Args<'_>, mut write: impl FnMut(&[u8])) {
    write(format!("*{}\r\n", args.len()).as_bytes());
    for arg in args {
        write(format!("${}\r\n", arg.len()).as_bytes());
        write(arg);
        write(b"\r\n");
    }
}
