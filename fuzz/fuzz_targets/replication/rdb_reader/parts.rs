//! The division of a large collection: a part ends after 1024 elements or 64 KiB.

use shoal_rdb::dump::{self, Parts};
use shoal_rdb::{Item, Limits, ListNode, Reader, Value};

use super::draw::Draw;
use super::rdb_output::{Output, header, payload};
use super::source::read;

fn len(value: &Value) -> usize {
    let plain = value
        .list_elements()
        .or(value.set_members())
        .map(|it| it.len());
    let scored = value.zset_members().map(|it| it.len());
    plain
        .or(scored)
        .or(value.hash_pairs().map(|it| it.len()))
        .unwrap()
}

pub fn check(draw: &mut Draw) {
    let kind = draw.pick(&[1, 1, 2, 4, 5, 22]);
    let (count, padding) = draw.pick(&[
        (3, 0),
        (1024, 0),
        (1025, 0),
        (2049, 0),
        (4, 32762),
        (4, 32763),
        (18, 8192),
        (18, 8193),
        (40, 3000),
    ]);
    let (repeated, timed) = (
        draw.maybe(|draw| draw.pick(&[1, count - 1])),
        draw.pick(&[0, count - 1]),
    );
    let mut output = Output::canonical(draw);
    output.length(count as u64);
    let (mut sizes, mut part_start) = (vec![0], output.out.len());
    for index in 0..count {
        if sizes.last() == Some(&1024) || output.out.len() - part_start >= 65536 {
            sizes.push(0);
            part_start = output.out.len();
        }
        *sizes.last_mut().unwrap() += 1;
        let mut name =
            format!("member{}", if Some(index) == repeated { 0 } else { index }).into_bytes();
        name.resize(name.len().max(padding), b' ');
        output.length(name.len() as u64);
        output.out.extend(name);
        match kind {
            4 => output.out.push(0),
            5 => output.out.extend([0; 8]),
            22 => output
                .out
                .extend([0].into_iter().chain(i64::to_le_bytes(if index == timed {
                    0
                } else {
                    -1
                }))),
            _ => {}
        }
    }
    let value = output.out;

    let bytes = payload(&[&[kind], &value[..]].concat(), 80);
    let (mut parts, mut left) = (Parts::new(&bytes, &Limits::default()).unwrap(), count);
    for &size in &sizes {
        let hint = parts.remaining_hint();
        assert_eq!(hint, if matches!(kind, 2 | 4) { left } else { 0 });
        assert!(!parts.is_empty());
        assert_eq!(len(&parts.next().unwrap().unwrap()), size);
        left -= size;
    }
    assert!(parts.is_empty() && parts.next() == Ok(None));

    let whole = dump::read(&bytes, &Limits::default()).ok();
    assert_eq!(
        whole.as_ref().map(len),
        (kind == 1 || repeated.is_none()).then_some(count)
    );
    match whole {
        Some(Value::TimedHash(fields)) => {
            let expected = (0..count).map(|index| (index == timed).then_some(0));
            assert!(fields.iter().map(|it| it.expire_at).eq(expected));
        }
        Some(Value::List(nodes)) => nodes.iter().for_each(|node| match node {
            ListNode::Plain(element) => assert!(element.len() > 8192),
            ListNode::Listpack(list) => assert!(padding <= 8192 && list.len() <= 8192 + 14),
        }),
        whole => assert!(whole.is_none() || kind != 22),
    }

    let file = [
        &header(80)[..],
        &[0xf9, 7, kind, 1, b'k'],
        &value,
        &[0xff],
        &[0; 8],
    ]
    .concat();
    let items = read(draw, Reader::new(Limits::default()), &file).items;
    let found = items
        .iter()
        .enumerate()
        .filter_map(|(index, item)| match item {
            Item::Entry {
                value, attributes, ..
            } if index == 0 && attributes.freq == Some(7) => Some(len(value)),
            Item::More { key, value } if index > 0 && key == "k" => Some(len(value)),
            _ => None,
        });
    assert_eq!(Vec::from_iter(found), sizes);
}
