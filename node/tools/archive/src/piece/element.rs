//! The content of a piece, and the commands that append it to a key.

use shoal_rdb::StreamId;

use super::stream;
use crate::format::{Codec, read_bytes, write_bytes};

/// The number of arguments at which a command ends.
const ARGS_MAX: usize = 2048;

/// The meaning of the name and the data of each [`Element`]. Archives store the discriminants.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kind {
    /// Some bytes of a string.
    Text = 0,
    List = 1,
    Set = 2,
    /// A member, and its score as a little-endian double.
    Zset = 3,
    /// A field, and its expiry time or 0 followed by its value.
    Hash = 4,
    /// The ID of a stream entry, and its packed fields and values.
    Entries = 5,
    /// A command that follows the entries of a stream, and its packed arguments other than the key.
    StreamState = 6,
}

impl Kind {
    pub(super) const ALL: [Self; 7] = [
        Self::Text,
        Self::List,
        Self::Set,
        Self::Zset,
        Self::Hash,
        Self::Entries,
        Self::StreamState,
    ];

    /// Passes the commands that append the elements in `body` to `run`.
    pub(crate) fn append(self, key: &[u8], body: &[u8], run: &mut dyn FnMut(&[&[u8]])) {
        let elements = Elements(body);
        match self {
            Self::Text => elements.for_each(|it| run(&[b"APPEND", key, it.name])),
            Self::List => in_batches(b"RPUSH", key, elements.map(|it| it.name), run),
            Self::Set => in_batches(b"SADD", key, elements.map(|it| it.name), run),
            Self::Zset => {
                let scored = elements.map(|it| (format!("{:?}", it.score()), it.name));
                let scored = Vec::from_iter(scored);
                let args = scored.iter().flat_map(|it| [it.0.as_bytes(), it.1]);
                in_batches(b"ZADD", key, args, run);
            }
            Self::Hash => {
                let args = elements.flat_map(|it| [it.name, it.field().1]);
                in_batches(b"HSET", key, args, run);
                for element in Elements(body).filter(|it| it.field().0 > 0) {
                    let time = element.field().0.to_string();
                    run(&[
                        b"HPEXPIREAT",
                        key,
                        time.as_bytes(),
                        b"FIELDS",
                        b"1",
                        element.name,
                    ]);
                }
            }
            Self::Entries => elements.for_each(|entry| {
                let id = entry.id().to_string();
                let head = [b"XADD", key, id.as_bytes()];
                run(&Vec::from_iter(head.into_iter().chain(unpack(entry.data))));
            }),
            Self::StreamState => elements.for_each(|it| stream::expand(it, key, run)),
        }
    }
}

fn in_batches<'a>(
    name: &'a [u8],
    key: &'a [u8],
    mut rest: impl Iterator<Item = &'a [u8]>,
    run: &mut dyn FnMut(&[&[u8]]),
) {
    let mut args = vec![name, key];
    loop {
        args.extend(rest.by_ref().take(ARGS_MAX));
        if args.len() == 2 {
            return;
        }
        run(&args);
        args.truncate(2);
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Element<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) data: &'a [u8],
}

impl<'a> Element<'a> {
    /// The size that counts for an element besides its bytes, which limits the elements of a piece.
    pub(crate) const OVERHEAD: usize = 16;

    pub(crate) fn write(self, out: &mut Vec<u8>) {
        write_bytes(self.name, out);
        write_bytes(self.data, out);
    }

    pub(crate) fn score(self) -> f64 {
        self.data.try_into().map_or(f64::NAN, f64::from_le_bytes)
    }

    pub(crate) fn id(self) -> StreamId {
        StreamId::from_bytes(self.name.try_into().unwrap_or_default())
    }

    /// Returns the expiry time or 0, and the value of a hash field.
    pub(super) fn field(mut self) -> (u64, &'a [u8]) {
        (u64::read(&mut self.data).unwrap_or(0), self.data)
    }
}

pub(crate) struct Elements<'a>(pub(crate) &'a [u8]);

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    fn next(&mut self) -> Option<Element<'a>> {
        let (name, data) = (read_bytes(&mut self.0)?, read_bytes(&mut self.0)?);
        Some(Element { name, data })
    }
}

pub(crate) fn pack<'a>(strings: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut packed = Vec::new();
    for string in strings {
        write_bytes(string, &mut packed);
    }
    packed
}

pub(super) fn unpack(mut packed: &[u8]) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || read_bytes(&mut packed))
}
