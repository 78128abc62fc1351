//! Generates the content of a key, and encodes it as any RDB type that can hold it.

use shoal_rdb::Value;

use super::draw::Draw;
use super::encodings::{
    element, intset, intset_members, listpack, listpack_forms, listpack_of, ziplist, zipmap,
};
use super::rdb_output::Output;

/// The meaning of a value, independent of its encoding. Only lists are not sorted.
#[derive(Debug, PartialEq)]
pub enum Content {
    String(Vec<u8>),
    List(Vec<Vec<u8>>),
    Set(Vec<Vec<u8>>),
    Zset(Vec<(Vec<u8>, f64)>),
    /// Fields, values and expiry times.
    Hash(Vec<(Vec<u8>, Vec<u8>, Option<i64>)>),
}

impl Content {
    pub fn of(value: &Value) -> Self {
        let texts = |texts: Vec<bytes::Bytes>| texts.into_iter().map(Vec::from).collect();
        let content = if let Value::String(text) = value {
            Self::String(text.to_vec())
        } else if let Some(elements) = value.list_elements() {
            Self::List(texts(elements))
        } else if let Some(members) = value.set_members() {
            Self::Set(texts(members))
        } else if let Some(members) = value.zset_members() {
            Self::Zset(
                members
                    .into_iter()
                    .map(|(member, score)| (member.into(), score))
                    .collect(),
            )
        } else {
            let fields = value.fields_with_ttls().unwrap().into_iter();
            Self::Hash(
                fields
                    .map(|it| (it.field.into(), it.value.into(), it.expire_at))
                    .collect(),
            )
        };
        content.sorted()
    }

    fn sorted(mut self) -> Self {
        match &mut self {
            Self::String(_) | Self::List(_) => {}
            Self::Set(members) => members.sort(),
            Self::Zset(members) => members.sort_by(|one, other| one.0.cmp(&other.0)),
            Self::Hash(fields) => fields.sort(),
        }
        self
    }
}

/// Returns a value type that exists in RDB `version`.
pub fn value_type(output: &mut Output<'_>, version: u16) -> u8 {
    let mut kinds = vec![0, 0, 1, 2, 3, 4, 5, 9, 10, 11, 12, 13, 14];
    match version {
        ..10 => {}
        10 => kinds.extend([16, 17, 18]),
        11 => kinds.extend([16, 17, 18, 20]),
        12..80 => kinds.extend([16, 17, 18, 20, 22, 23, 24, 24, 25, 25]),
        _ => kinds.extend([16, 17, 18, 20, 22, 22]),
    }
    output.draw.pick(&kinds)
}

/// Appends a value of type `kind`, without the type byte.
pub fn value(output: &mut Output<'_>, kind: u8, version: u16) -> Content {
    let content = match kind {
        0 => {
            let text = element(output.draw, 140_000);
            output.string(&text);
            Content::String(text)
        }
        1 | 10 | 14 | 18 => list(output, kind),
        2 | 11 | 20 => set(output, kind),
        3 | 5 | 12 | 17 => zset(output, kind),
        _ => hash(output, kind, version),
    };
    content.sorted()
}

/// Returns at least one string. The reader splits a value after 1024 elements.
fn elements(output: &mut Output<'_>) -> Vec<Vec<u8>> {
    if output.draw.one_in(100) {
        let len = output.draw.pick(&[1023, 1024, 1025, 2049]);
        return (0..len).map(|number| number.to_string().into()).collect();
    }
    let len = output.draw.size(130).max(1);
    output.draw.list(len, |draw| {
        element(draw, if len < 6 { 20_000 } else { 300 })
    })
}

fn members(output: &mut Output<'_>) -> Vec<Vec<u8>> {
    let mut members = elements(output);
    members.sort();
    members.dedup();
    output.draw.shuffle(&mut members);
    members
}

fn strings(output: &mut Output<'_>, texts: &[Vec<u8>]) {
    output.length(texts.len() as u64);
    texts.iter().for_each(|text| output.string(text));
}

/// Appends a ziplist. Damage changes its header, the first previous length or the terminator.
fn write_ziplist(output: &mut Output<'_>, texts: &[Vec<u8>]) {
    let mut bytes = ziplist(output.draw, texts);
    if output.damages() {
        let (last, count) = (bytes.len() - 1, texts.len() as u16);
        bytes[8..10].copy_from_slice(&count.to_le_bytes());
        bytes[output.draw.pick(&[0, 3, 4, 7, 8, 9, 10, last])] ^= 1;
    }
    output.string(&bytes);
}

/// Appends groups of `width` strings. Damage repeats the last group, or leaves it incomplete.
fn compact(output: &mut Output<'_>, kind: u8, mut texts: Vec<Vec<u8>>, width: usize) {
    if output.draw.flag() && output.damages() {
        texts.extend_from_within(texts.len() - width..);
        if kind != 9 && width > 1 && output.draw.flag() {
            texts.truncate(texts.len() - width - 1);
        }
    }
    let bytes = match kind {
        9 => zipmap(output.draw, &texts),
        12 | 13 => return write_ziplist(output, &texts),
        // An expiry time must have the form of an integer.
        23 | 25 => {
            let entries = texts.iter().map(|text| listpack_forms(text).remove(0));
            listpack_of(&entries.collect::<Vec<_>>(), texts.len() as u16)
        }
        _ => listpack(output.draw, &texts),
    };
    output.string(&bytes);
}

fn list(output: &mut Output<'_>, kind: u8) -> Content {
    let elements = elements(output);
    let nodes = elements.chunks(1 + output.draw.size(elements.len()));
    if let 14 | 18 = kind {
        output.length(nodes.len() as u64);
    }
    match kind {
        1 => strings(output, &elements),
        10 => write_ziplist(output, &elements),
        14 => nodes.for_each(|node| write_ziplist(output, node)),
        _ => nodes.for_each(|node| list_node(output, node)),
    }
    Content::List(elements)
}

fn list_node(output: &mut Output<'_>, elements: &[Vec<u8>]) {
    let (container, bytes) = match elements {
        [text] if !text.is_empty() && output.draw.flag() => (1, text.clone()),
        _ => (2, listpack(output.draw, elements)),
    };
    let container = if output.damages() {
        output.draw.pick(&[0, 3])
    } else {
        container
    };
    output.length(container);
    output.string(&bytes);
}

fn set(output: &mut Output<'_>, kind: u8) -> Content {
    if kind == 11 {
        let mut members = intset_members(output.draw);
        if output.damages() {
            members.push(members[0]);
        }
        let bytes = intset(output.draw, &members);
        output.string(&bytes);
        return Content::Set(members.iter().map(|it| it.to_string().into()).collect());
    }
    let members = members(output);
    match kind {
        2 => strings(output, &members),
        _ => compact(output, kind, members.clone(), 1),
    }
    Content::Set(members)
}

fn zset(output: &mut Output<'_>, kind: u8) -> Content {
    let (names, tie) = (members(output).into_iter(), output.draw.double());
    let mut members: Vec<_> = names
        .map(|name| (output.draw.maybe(Draw::double).unwrap_or(tie), name))
        .collect();
    members.sort_by(|one, other| one.partial_cmp(other).unwrap());
    if output.draw.one_in(3) && output.damages() {
        match kind {
            17 if members.len() > 1 => members.swap(0, 1),
            _ => members[0].0 = f64::NAN,
        }
    }
    let text = |score: f64| match score.abs() {
        1e-5..1e19 => score.to_string().into_bytes(),
        _ => format!("{score:e}").into_bytes(),
    };
    if let 12 | 17 = kind {
        let texts = members
            .iter()
            .flat_map(|(score, name)| [name.clone(), text(*score)]);
        compact(output, kind, texts.collect(), 2);
    } else {
        output.length(members.len() as u64);
        for (score, name) in &members {
            output.string(name);
            match (kind, text(*score)) {
                (5, _) => output.out.extend(score.to_le_bytes()),
                _ if score.is_nan() => output.out.push(253),
                _ if score.is_infinite() => output.out.push(254 + u8::from(*score < 0.0)),
                (_, text) => output.out.extend([&[text.len() as u8], &text[..]].concat()),
            }
        }
    }
    Content::Zset(
        members
            .into_iter()
            .map(|(score, name)| (name, score))
            .collect(),
    )
}

fn hash(output: &mut Output<'_>, kind: u8, version: u16) -> Content {
    let mut fields = Vec::new();
    for name in members(output) {
        let time = output
            .draw
            .maybe(|draw| draw.number((1 << 48) - 1).max(1) as i64);
        fields.push((name, element(output.draw, 300), time.filter(|_| kind >= 22)));
    }
    let base = fields.iter().filter_map(|field| field.2).min().unwrap_or(0);
    if kind >= 24 {
        output.out.extend(base.to_le_bytes());
    }
    if let 4 | 22 | 24 = kind {
        output.length(fields.len() as u64);
        for (name, value, time) in &fields {
            if kind == 24 {
                output.length(time.map_or(0, |time| (time - base) as u64 + 1));
            } else if kind == 22 && version < 80 {
                output.length(time.unwrap_or(0) as u64);
            }
            output.string(name);
            output.string(value);
            if kind == 22 && version >= 80 {
                output.out.extend(time.unwrap_or(-1).to_le_bytes());
            }
        }
    } else {
        let width = if matches!(kind, 23 | 25) { 3 } else { 2 };
        let texts = fields.iter().cloned().flat_map(|(name, value, time)| {
            [name, value, time.unwrap_or(0).to_string().into()]
                .into_iter()
                .take(width)
        });
        compact(output, kind, texts.collect(), width);
    }
    Content::Hash(fields)
}
