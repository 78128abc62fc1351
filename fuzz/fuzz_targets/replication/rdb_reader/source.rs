//! Passes a file to a reader, directly or through an `ItemIter` whose source fails at times.

use std::io::{self, ErrorKind, Read};

use shoal_rdb::{Item, ItemIter, RdbError, RdbErrorKind, Reader};

use super::draw::Draw;

pub struct Outcome {
    pub items: Vec<Item>,
    pub end: Result<(), RdbError>,
    pub reader: Reader,
    /// The number of bytes that the reader has not received.
    pub unread: usize,
}

struct Source<'a> {
    bytes: &'a [u8],
    size: usize,
    draw: &'a mut Draw,
    reads: usize,
}

impl Read for Source<'_> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        self.reads += 1;
        assert!(self.reads < 10_000, "the iterator does not end");
        match self.draw.below(16) {
            0 => Err(ErrorKind::Interrupted.into()),
            1 => Err(ErrorKind::TimedOut.into()),
            _ => (&mut self.bytes).take(self.size as u64).read(target),
        }
    }
}

pub fn read(draw: &mut Draw, mut reader: Reader, mut bytes: &[u8]) -> Outcome {
    let (size, mut items) = (draw.read_size(bytes.len()), Vec::new());
    if draw.flag() {
        return iterate(
            reader,
            Source {
                bytes,
                size,
                draw,
                reads: 0,
            },
        );
    }
    let total = bytes.len();
    loop {
        match reader.next() {
            Ok(Some(item)) => items.push(item),
            Ok(None) if !bytes.is_empty() && !reader.is_done() => {
                assert_eq!(
                    reader.offset() as usize + reader.buffered(),
                    total - bytes.len()
                );
                assert!(reader.rest().is_empty());
                reader.feed(bytes.split_off(..size.min(bytes.len())).unwrap());
            }
            _ => break,
        }
    }
    Outcome {
        items,
        end: reader.finish(),
        reader,
        unread: bytes.len(),
    }
}

fn iterate(reader: Reader, source: Source<'_>) -> Outcome {
    let (mut iter, mut items, mut end) = (ItemIter::new(reader, source), Vec::new(), Ok(()));
    while let Some(result) = iter.next() {
        assert_eq!(end, Ok(()), "the iteration continues after an error");
        match result.map_err(|error| (error.kind(), error)) {
            Ok(item @ Item::Eof(_)) => {
                items.push(item);
                // The source must not be read again.
                let (reader, source) = iter.into_parts();
                iter = ItemIter::new(
                    reader,
                    Source {
                        reads: 10_000,
                        ..source
                    },
                );
            }
            Ok(item) => items.push(item),
            Err((ErrorKind::TimedOut, _)) => {
                assert!(iter.next().is_none());
                let (reader, source) = iter.into_parts();
                iter = ItemIter::new(reader, source);
            }
            Err((kind, error)) => {
                let error: RdbError = error.downcast().unwrap();
                let is_cut = error.kind == RdbErrorKind::UnexpectedEnd;
                assert_eq!(
                    kind,
                    if is_cut {
                        ErrorKind::UnexpectedEof
                    } else {
                        ErrorKind::InvalidData
                    }
                );
                end = Err(error);
            }
        }
    }
    let (reader, source) = iter.into_parts();
    Outcome {
        items,
        end,
        reader,
        unread: source.bytes.len(),
    }
}
