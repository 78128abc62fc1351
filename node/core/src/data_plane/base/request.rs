//! A parsed request, which borrows a client's input, and a copy for a command that runs later.

use shoal_keyspace::command::{CommandFlags, CommandSpec, Group};
use shoal_resp::{ArgRange, Args, write_args};
use smallvec::SmallVec;

/// The number of arguments, including the command name, whose ranges need no allocation.
const INLINE_ARGS: usize = 4;

/// The flags of the commands that a write pause postpones.
pub(crate) const MAY_WRITE: CommandFlags = CommandFlags::WRITE.union(CommandFlags::MAY_REPLICATE);

/// A parsed request.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) args: Args<'a>,
    /// The request's RESP encoding, which contains `args`, if it can be propagated unchanged. `None`
    /// for a request in the inline (plain text) protocol.
    pub(crate) raw: Option<&'a [u8]>,
}

impl Request<'_> {
    /// Returns the length in bytes of the request as a RESP array.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self.raw {
            Some(raw) => raw.len(),
            None => encoded_len(self.args),
        }
    }
}

/// A RESP-encoded request and the byte ranges of its arguments.
#[derive(Debug)]
pub(crate) struct OwnedRequest {
    pub(crate) spec: &'static CommandSpec,
    bytes: Vec<u8>,
    args: SmallVec<ArgRange, INLINE_ARGS>,
}

impl OwnedRequest {
    /// Returns whether the request is a write, or a script that may write.
    pub(crate) fn may_change_data(&self) -> bool {
        let flags = self.spec.flags;
        flags.contains(CommandFlags::WRITE)
            || (flags.intersects(MAY_WRITE) && self.spec.group == Group::Scripting)
    }

    pub(crate) fn new(spec: &'static CommandSpec, args: Args<'_>) -> Self {
        // `write_args` reserves 32 bytes more than the length of each argument.
        let mut bytes = Vec::with_capacity(encoded_len(args) + 32);
        write_args(&mut bytes, args);
        let mut at = header_len(args.len());
        let range = |arg: &[u8]| {
            let start = at + header_len(arg.len());
            let end = start + arg.len();
            at = end + 2;
            ArgRange { start, end }
        };
        let mut ranges = SmallVec::with_capacity(args.len());
        ranges.extend(args.iter().map(range));
        Self {
            spec,
            bytes,
            args: ranges,
        }
    }

    /// Like [`Self::new`], but copies the request's own encoding if it has one.
    pub(crate) fn copy_of(spec: &'static CommandSpec, request: Request<'_>) -> Self {
        let Some(raw) = request.raw else {
            return Self::new(spec, request.args);
        };
        let mut args = SmallVec::with_capacity(request.args.len());
        for arg in request.args {
            debug_assert!(raw.as_ptr_range().contains(&arg.as_ptr()));
            let start = arg.as_ptr().addr() - raw.as_ptr().addr();
            let end = start + arg.len();
            args.push(ArgRange { start, end });
        }
        let bytes = raw.to_vec();
        Self { spec, bytes, args }
    }

    pub(crate) fn args(&self) -> Args<'_> {
        Args::from_ranges(&self.bytes, &self.args)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> + Clone {
        self.spec.keys(self.args()).map(|position| position.key)
    }

    pub(crate) fn request(&self) -> Request<'_> {
        Request {
            args: self.args(),
            raw: Some(&self.bytes),
        }
    }

    /// Returns a copy of the encoding.
    pub(crate) fn to_vec(&self) -> Vec<u8> {
        self.bytes.clone()
    }

    pub(crate) fn memory(&self) -> usize {
        let ranges = usize::from(self.args.spilled()) * size_of_val::<[ArgRange]>(&self.args);
        size_of::<Self>() + self.bytes.len() + ranges
    }
}

/// Returns the length of `*n\r\n` or `$n\r\n`.
fn header_len(number: usize) -> usize {
    number.checked_ilog10().unwrap_or(0) as usize + 1 + 3
}

/// Returns the length in bytes of `args` as a RESP array of bulk strings.
pub(crate) fn encoded_len(args: Args<'_>) -> usize {
    let each = |arg: &[u8]| header_len(arg.len()) + arg.len() + 2;
    header_len(args.len()) + args.iter().map(each).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_keyspace::command::lookup;

    #[test]
    fn copy_of_a_request_has_the_same_arguments_as_the_original() {
        let long = vec![b'x'; 1234];
        for words in [
            &[&b"set"[..], b"", b"0123456789"][..],
            &[
                b"mset",
                b"a",
                &long,
                b"b",
                b"123456789",
                b"\r\n",
                b"$1\r\n",
                b"",
                b"",
                b"",
            ],
        ] {
            let given = Args::from_slices(words);
            let request = OwnedRequest::new(lookup(words[0]).unwrap(), given);
            let found: Vec<&[u8]> = request.args().iter().collect();
            assert_eq!(found, words);
            assert_eq!(request.bytes.len(), encoded_len(given));
            let copy = OwnedRequest::copy_of(request.spec, request.request());
            assert_eq!((copy.bytes, copy.args), (request.bytes, request.args));
        }
    }
}
