//! Writes a file in generated steps, and reads it back.

use std::sync::mpsc;

use shoal_rdb::{Attributes, Checksum, Item, Reader, Value, Writer, WriterConfig};

use super::draw::Draw;
use super::rdb_output::{append_checksum, header};
use super::rdb_value::Content;
use super::values::generate;

pub fn check(draw: &mut Draw) {
    let (asked, mut version) = draw.pick(&[
        (0, 10),
        (10, 10),
        (11, 11),
        (12, 12),
        (79, 12),
        (80, 80),
        (81, 80),
    ]);
    let config = WriterConfig {
        version: asked,
        compress: draw.flag(),
        checksum: draw.flag(),
    };
    let (chunk, (sender, chunks)) = (draw.maybe(|draw| 1 + draw.size(100)), mpsc::channel());
    let mut writer = match chunk {
        Some(len) => Writer::with_sink(config, len, move |chunk| sender.send(chunk).unwrap()),
        None => Writer::new(config),
    };
    let (mut file, mut expected, mut is_too_old) = (Vec::new(), Vec::new(), false);
    for _ in 0..draw.below(6) {
        let can_have_ttls = version >= 12 || file.is_empty();
        let mut has_ttls = false;
        match draw.below(8) {
            0 => file.extend(writer.take()),
            1 => {
                let len = file.len() + writer.buffered();
                writer.drain_into(&mut file);
                assert_eq!((file.len(), writer.buffered()), (len, 0));
            }
            2 => {
                assert_eq!(writer.allow_field_ttls().is_ok(), can_have_ttls);
                has_ttls = can_have_ttls;
            }
            3 => expected.push(metadata(draw, &mut writer)),
            step => {
                let value = generate(draw);
                has_ttls = matches!(value, Value::TimedHash(_));
                if step == 4 {
                    let mut side = writer.side_buffer();
                    expected.push(entry(draw, &mut side, value));
                    writer.append(side);
                } else {
                    expected.push(entry(draw, &mut writer, value));
                    assert!(chunk.is_none_or(|len| writer.buffered() < len));
                }
            }
        }
        match can_have_ttls {
            true if has_ttls => version = version.max(12),
            _ => is_too_old |= has_ttls,
        }
        assert_eq!(
            (writer.version(), writer.check_version().is_err()),
            (version, is_too_old)
        );
        for taken in chunks.try_iter() {
            assert!(Some(taken.len()) >= chunk);
            file.extend(taken);
        }
    }
    file.extend(writer.finish());
    assert!(file.starts_with(&header(version)));
    let mut summed = file[..file.len() - 8].to_vec();
    match config.checksum {
        true => append_checksum(&mut summed),
        false => summed.extend([0; 8]),
    }
    assert!(file == summed);
    let checksum = if config.checksum {
        Checksum::Verified
    } else {
        Checksum::NotChecked
    };
    expected.push(Item::Eof(checksum));
    compare(&file, expected);
}

fn compare(file: &[u8], expected: Vec<Item>) {
    let mut reader = Reader::new(Default::default());
    reader.feed(file);
    let mut items = std::iter::from_fn(|| reader.next().unwrap()).peekable();
    for item in expected {
        match (items.next().unwrap(), item) {
            (
                Item::Entry {
                    key,
                    mut value,
                    attributes,
                },
                Item::Entry {
                    key: name,
                    value: written,
                    attributes: given,
                },
            ) => {
                while let Some(Item::More { value: part, .. }) =
                    items.next_if(|it| matches!(it, Item::More { .. }))
                {
                    value = value.joined(part);
                }
                assert_eq!(
                    (key, attributes, Content::of(&value)),
                    (name, given, Content::of(&written))
                );
            }
            (found, item) => assert_eq!(found, item),
        }
    }
}

fn metadata(draw: &mut Draw, writer: &mut Writer) -> Item {
    let (name, value) = (draw.bytes(70), draw.bytes(70));
    let (keys, expires, db) = (
        draw.number(u64::MAX),
        draw.number(u64::MAX),
        draw.number(1 << 30) as u32,
    );
    let ((), item) = match draw.below(4) {
        0 => (
            writer.aux(&name, &value),
            Item::Aux {
                name: name.into(),
                value: value.into(),
            },
        ),
        1 => (writer.function(&value), Item::Function(value.into())),
        2 => (writer.select_db(db), Item::SelectDb(db)),
        _ => (
            writer.resize_db(keys, expires),
            Item::ResizeDb { keys, expires },
        ),
    };
    item
}

fn entry(draw: &mut Draw, writer: &mut Writer, value: Value) -> Item {
    let attributes = Attributes {
        expire_at: draw.maybe(Draw::signed),
        idle_secs: draw.maybe(|draw| draw.number(u64::MAX)),
        freq: draw.maybe(|draw| draw.number(255) as u8),
    };
    let key = draw.bytes(70);
    match &value {
        _ if draw.flag() => writer.entry(&attributes, &key).value(&value),
        Value::String(text) => writer.string(&attributes, &key, text),
        Value::Hash(pairs) => writer.hash(
            &attributes,
            &key,
            pairs.iter().map(|it| (&it.0[..], &it.1[..])),
        ),
        Value::HashListpack(list) => writer.hash_listpack(&attributes, &key, list),
        Value::Set(members) => {
            let _ = writer.entry(&attributes, &key).set(members.len());
            members
                .iter()
                .for_each(|member| writer.resume_collection().member(member));
        }
        _ => writer.entry(&attributes, &key).value(&value),
    }
    Item::Entry {
        key: key.into(),
        value,
        attributes,
    }
}
