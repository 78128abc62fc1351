//! A compressed string of about 1 MiB, above which the reader decodes a string in steps.

use shoal_rdb::{Attributes, Item, Limits, RdbErrorKind, Reader, Value};

use super::draw::Draw;
use super::rdb_output::{Output, header};

const STEP: usize = 1 << 20;
/// The length of the longest back reference.
const MATCH_MAX: usize = 264;

pub fn check(draw: &mut Draw) {
    let len = draw.pick(&[STEP, STEP + 1, 2 * STEP + 1]);
    // One period as literals, and then references to the previous period.
    let period = (len - 1) % MATCH_MAX + 1;
    let pattern = draw.list(period, |draw| draw.word() as u8);
    let mut packed = Vec::new();
    for literal in pattern.chunks(32) {
        packed.push(literal.len() as u8 - 1);
        packed.extend(literal);
    }
    let [high, low] = (period as u16 - 1).to_be_bytes();
    packed.extend([0xe0 | high, 0xff, low].repeat((len - period) / MATCH_MAX));

    let (mut declared, is_damaged) = (len, draw.flag());
    match draw.below(3) {
        _ if !is_damaged => {}
        0 => declared -= 1,
        1 => declared += 1,
        _ => packed.truncate(packed.len() - 1),
    }
    let mut output = Output::canonical(draw);
    output.out.extend(b"\0\x01k\xc3");
    output.length(packed.len() as u64);
    output.length(declared as u64);
    let entry = [output.out, packed].concat();

    let mut reader = Reader::new(Limits::default());
    reader.feed(&header(11));
    let mut result = reader.next();
    let read_size = draw.read_size(entry.len());
    for read in entry.chunks(draw.pick(&[read_size, entry.len()])) {
        assert!(result == Ok(None), "the result precedes the last bytes");
        reader.feed(read);
        result = reader.next();
    }
    if is_damaged {
        assert!(result.is_err_and(|error| matches!(error.kind, RdbErrorKind::Lzf(_))));
    } else {
        let mut text = pattern.repeat(len.div_ceil(period));
        text.truncate(len);
        let expected = Item::Entry {
            key: "k".into(),
            value: Value::String(text.into()),
            attributes: Attributes::default(),
        };
        assert!(result == Ok(Some(expected)), "the string differs");
    }
}
