//! Generates the entries of an AOF together with the file, and compares what the reader returns
//! for the whole file, for a truncated one and for a corrupt one.

use shoal_aof::TransactionPosition::{self, Alone, Begin, End, NestedBegin, StrayEnd, Within};
use shoal_aof::{AofEntry, AofLimits, AofReader, TruncatedAof, TruncationKind};

use super::draw::Draw;
use super::multibulk::multibulk;

const LIMITS: AofLimits = AofLimits {
    bulk_len_max: 300,
    line_len_max: 64,
};

const DAMAGED: &[&str] = &[
    "\0",
    "\r\n",
    "PING\r\n",
    "*0\r\n",
    "*-1\r\n",
    "*1\r\n:1\r\n",
    "*1\r\n$1\r\nab\r\n",
    "*1\r\n$301\r\n",
    "#a\0\r\n",
];

/// An entry and its offset.
#[derive(Debug, PartialEq)]
enum Entry {
    Command(u64, Vec<Vec<u8>>, TransactionPosition),
    Annotation(u64, Vec<u8>, Option<i64>),
}

pub fn check(draw: &mut Draw) {
    let start = draw.number(1 << 40);
    let (mut file, mut entries, mut open) = (Vec::new(), Vec::new(), None);
    // For each number of entries, their length in bytes and the offset of an open MULTI.
    let mut ends = vec![(0, None)];
    for _ in 0..=draw.below(8) {
        let offset = start + file.len() as u64;
        entries.push(match draw.one_in(4) {
            true => annotation(draw, offset, &mut file),
            false => command(draw, offset, &mut file, &mut open),
        });
        ends.push((file.len(), open));
    }
    let size = draw.read_size(file.len());

    for len in [file.len(), draw.below(file.len())] {
        let count = ends.iter().rposition(|&(end, _)| end <= len).unwrap();
        let (end, open) = ends[count];
        let (found, error, reader) = read(start, &file[..len], size);
        assert_eq!((&found[..], error), (&entries[..count], None));
        let keep = open.unwrap_or(start + end as u64);
        let kind = match end < len {
            true => Some(TruncationKind::Item),
            false => open.map(|_| TruncationKind::Transaction),
        };
        assert_eq!(
            reader.finish().err(),
            kind.map(|kind| TruncatedAof { keep, kind })
        );
        assert_eq!(
            (reader.valid_len(), reader.position()),
            (keep, start + end as u64)
        );
    }

    let too_long = "#".repeat(LIMITS.line_len_max) + "\n";
    let damaged = if draw.one_in(8) {
        &too_long
    } else {
        draw.pick(DAMAGED)
    };
    let count = draw.below(ends.len());
    let (before, after) = file.split_at(ends[count].0);
    let (found, error, _) = read(start, &[before, damaged.as_bytes(), after].concat(), size);
    assert_eq!(
        (&found[..], error),
        (&entries[..count], Some(start + before.len() as u64))
    );
}

fn annotation(draw: &mut Draw, offset: u64, file: &mut Vec<u8>) -> Entry {
    let timestamp = draw.maybe(|draw| draw.number(i64::MAX as u64) as i64);
    let text = match timestamp {
        Some(seconds) => format!("#TS:{seconds}"),
        None => format!("#{}", draw.text("TS*$x", LIMITS.line_len_max - 3)),
    };
    file.extend(text.bytes().chain(draw.pick(&["\r\n", "\n"]).bytes()));
    Entry::Annotation(offset, text.into(), timestamp)
}

fn command(draw: &mut Draw, offset: u64, file: &mut Vec<u8>, open: &mut Option<u64>) -> Entry {
    let (names, outside, inside) = draw.pick(&[
        (["MULTI", "multi", "Multi"], Begin, NestedBegin),
        (["EXEC", "exec", "Exec"], StrayEnd, End),
        (["SET", "MULTIX", "EXECS"], Alone, Within),
        (["RPUSH", "INCR", ""], Alone, Within),
    ]);
    let place = if open.is_some() { inside } else { outside };
    match place {
        Begin => *open = Some(offset),
        End => *open = None,
        _ => {}
    }
    let mut arguments = vec![draw.pick(&names).into()];
    if outside == Alone {
        arguments.extend(draw.up_to(3, |draw| draw.bytes(LIMITS.bulk_len_max as usize)));
    }
    file.extend(multibulk(&arguments));
    Entry::Command(offset, arguments, place)
}

/// Returns the entries, the offset of any error, and the reader.
fn read(start: u64, file: &[u8], size: usize) -> (Vec<Entry>, Option<u64>, AofReader) {
    let (mut reader, mut found) = (AofReader::starting_at(start, LIMITS), Vec::new());
    for bytes in file.chunks(size) {
        reader.feed(bytes);
        loop {
            found.push(match reader.next() {
                Ok(Some(AofEntry::Command {
                    args,
                    raw,
                    offset,
                    place,
                })) => {
                    let arguments: Vec<_> = args.iter().map(<[u8]>::to_vec).collect();
                    assert_eq!(raw, multibulk(&arguments));
                    Entry::Command(offset, arguments, place)
                }
                Ok(Some(AofEntry::Annotation {
                    text,
                    offset,
                    timestamp,
                })) => Entry::Annotation(offset, text.to_vec(), timestamp),
                Ok(None) => break,
                Err(error) => return (found, Some(error.offset), reader),
            });
        }
    }
    (found, None, reader)
}
