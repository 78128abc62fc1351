//! Generates an RDB file or a DUMP payload together with its content, and compares what is read.

use shoal_rdb::{Attributes, Checksum, Item, Limits, Reader, Value, dump};

use super::draw::Draw;
use super::encodings::element;
use super::items_of;
use super::rdb_output::{Output, append_checksum, header};
use super::rdb_value::{Content, value, value_type};

/// An item of a file, with a value reduced to its content.
#[derive(Debug, PartialEq)]
enum Expected {
    Entry(Vec<u8>, Attributes, Content),
    Other(Item),
}

pub fn check(draw: &mut Draw) {
    let version = draw.pick(&[5, 8, 9, 10, 11, 12, 13, 17, 80, 81]);
    let output = Output::new(draw);
    match output.draw.flag() {
        true => check_file(output, version),
        false => check_payload(output, version),
    }
}

/// Truncates `bytes`, or changes one bit.
fn damage(draw: &mut Draw, bytes: &mut Vec<u8>, first: usize) {
    let offset = first + draw.number((bytes.len() - first - 1) as u64) as usize;
    match draw.flag() {
        true => bytes.truncate(offset),
        false => bytes[offset] ^= 1 << draw.below(8),
    }
}

fn check_payload(mut output: Output<'_>, version: u16) {
    let kind = value_type(&mut output, version);
    output.out.push(kind);
    let content = value(&mut output, kind, version);
    let Output {
        draw,
        mut out,
        is_damaged,
        ..
    } = output;
    out.extend(version.to_le_bytes());
    append_checksum(&mut out);
    if !is_damaged {
        let value = dump::read(&out, &Limits::default());
        let value = value.unwrap_or_else(|error| panic!("type {kind}: {error}"));
        assert_eq!(Content::of(&value), content, "type {kind}");
        let written = dump::write(version.min(12), draw.flag(), |writer| writer.value(&value));
        let copy = dump::read(&written, &Limits::default()).unwrap();
        assert_eq!(Content::of(&copy), content, "type {kind}");
        damage(draw, &mut out, 0);
    }
    assert!(
        dump::read(&out, &Limits::default()).is_err(),
        "type {kind}: {out:?}"
    );
}

fn check_file(mut output: Output<'_>, version: u16) {
    output.out = header(version);
    let mut expected = Vec::new();
    for _ in 0..=output.draw.below(4) {
        expected.push(match output.draw.flag() {
            true => entry(&mut output, version),
            false => Expected::Other(metadata(&mut output)),
        });
    }
    let Output {
        draw,
        mut out,
        is_damaged,
        ..
    } = output;
    out.push(0xff);
    let checksum = draw.pick(&[Checksum::Verified, Checksum::Verified, Checksum::NotChecked]);
    match checksum {
        Checksum::Verified => append_checksum(&mut out),
        Checksum::NotChecked => out.extend([0; 8]),
    }
    expected.push(Expected::Other(Item::Eof(checksum)));
    let size = draw.read_size(out.len());
    let read = |file: &[u8]| items_of(Reader::new(Limits::default()), file, size);
    if !is_damaged {
        let (items, end, _) = read(&out);
        assert_eq!(end, Ok(()), "{expected:?}");
        assert_eq!(contents(items), expected);
        // A change elsewhere could make the reader take zeros for a missing checksum.
        match checksum {
            Checksum::Verified if draw.flag() => {
                let first = out.len() - 8;
                damage(draw, &mut out, first);
            }
            _ => out.truncate(draw.number(out.len() as u64 - 1) as usize),
        }
    }
    assert!(read(&out).1.is_err(), "{expected:?}");
}

fn contents(items: Vec<Item>) -> Vec<Expected> {
    let (mut found, mut items) = (Vec::new(), items.into_iter().peekable());
    while let Some(item) = items.next() {
        let Item::Entry {
            key,
            mut value,
            attributes,
        } = item
        else {
            found.push(Expected::Other(item));
            continue;
        };
        let continues = |item: &Item| matches!(item, Item::More { key: same, .. } if *same == key);
        while let Some(Item::More { value: part, .. }) = items.next_if(continues) {
            value = Value::joined(value, part);
        }
        found.push(Expected::Entry(key.into(), attributes, Content::of(&value)));
    }
    found
}

fn metadata(output: &mut Output<'_>) -> Item {
    let opcode = output.draw.pick(&[0xf5, 0xfa, 0xfb, 0xfe]);
    output.out.push(opcode);
    match opcode {
        0xf5 => Item::Function(string(output).into()),
        0xfa => Item::Aux {
            name: string(output).into(),
            value: string(output).into(),
        },
        0xfb => Item::ResizeDb {
            keys: number(output, u64::MAX),
            expires: number(output, u64::MAX),
        },
        _ => Item::SelectDb(number(output, i32::MAX as u64 - 1) as u32),
    }
}

fn entry(output: &mut Output<'_>, version: u16) -> Expected {
    let mut attributes = Attributes::default();
    if output.draw.flag() {
        let millis = output.draw.signed();
        output.out.push(0xfc);
        output.out.extend(millis.to_le_bytes());
        attributes.expire_at = Some(millis);
    } else if output.draw.flag() {
        let seconds = output.draw.number(i32::MAX as u64) as i32;
        output.out.push(0xfd);
        output.out.extend(seconds.to_le_bytes());
        attributes.expire_at = Some(i64::from(seconds) * 1000);
    }
    if output.draw.one_in(3) {
        output.out.push(0xf8);
        attributes.idle_secs = Some(number(output, u64::MAX));
    }
    if output.draw.one_in(3) {
        let frequency = output.draw.number(255) as u8;
        output.out.extend([0xf9, frequency]);
        attributes.freq = Some(frequency);
    }
    let kind = value_type(output, version);
    output.out.push(kind);
    Expected::Entry(string(output), attributes, value(output, kind, version))
}

fn string(output: &mut Output<'_>) -> Vec<u8> {
    let text = element(output.draw, 300);
    output.string(&text);
    text
}

fn number(output: &mut Output<'_>, max: u64) -> u64 {
    let number = output.draw.number(max);
    output.length(number);
    number
}
