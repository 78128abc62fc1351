//! Encoders for the compact encodings inside RDB values. Each chooses among the valid forms.
#![allow(dead_code, reason = "each target uses only some of the encoders")]

use super::draw::Draw;

/// Returns a string. Half of them are integers, or differ only slightly from an integer.
pub fn element(draw: &mut Draw, max: usize) -> Vec<u8> {
    match draw.below(8) {
        0..=2 => draw.signed().to_string().into_bytes(),
        3 => draw
            .pick(&["-0", "01", "+1", "1 ", "9223372036854775808"])
            .into(),
        _ => draw.bytes(max),
    }
}

/// Returns the integer whose canonical text is `text`.
pub fn integer(text: &[u8]) -> Option<i64> {
    let number: i64 = str::from_utf8(text).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == text).then_some(number)
}

pub fn fits(number: i64, bits: usize) -> bool {
    matches!(number >> (bits - 1), 0 | -1)
}

/// Returns the first of `forms`, which is the shortest, or sometimes another one.
pub fn choose(draw: &mut Draw, mut forms: Vec<Vec<u8>>) -> Vec<u8> {
    let index = if draw.one_in(4) {
        draw.below(forms.len())
    } else {
        0
    };
    forms.swap_remove(index)
}

/// Returns the little-endian forms of `number`, for each tag whose width in bytes suffices.
pub fn tagged(number: i64, tags: &[(u8, usize)]) -> Vec<Vec<u8>> {
    let tags = tags.iter().filter(|(_, width)| fits(number, width * 8));
    tags.map(|&(tag, width)| [&[tag], &number.to_le_bytes()[..width]].concat())
        .collect()
}

/// Returns all forms of a listpack entry without its back length, the canonical one first.
pub fn listpack_forms(text: &[u8]) -> Vec<Vec<u8>> {
    let (mut forms, len) = (Vec::new(), text.len());
    if let Some(number) = integer(text) {
        forms.extend((0..128).contains(&number).then(|| vec![number as u8]));
        forms.extend(
            fits(number, 13).then(|| (0xc000 | number as u16 & 0x1fff).to_be_bytes().into()),
        );
        forms.extend(tagged(
            number,
            &[(0xf1, 2), (0xf2, 3), (0xf3, 4), (0xf4, 8)],
        ));
    }
    forms.extend((len < 64).then(|| [&[0x80 | len as u8], text].concat()));
    forms.extend((len < 4096).then(|| [&(0xe000 | len as u16).to_be_bytes(), text].concat()));
    forms.push([&[0xf0][..], &(len as u32).to_le_bytes(), text].concat());
    forms
}

/// Adds the back lengths, the header and the terminator to `entries`.
pub fn listpack_of(entries: &[Vec<u8>], count: u16) -> Vec<u8> {
    let mut body = Vec::new();
    for entry in entries {
        body.extend(entry);
        // Redis takes a further byte for 16383 and 2097151, although it is not needed.
        let width = 1 + [128, 16383, 2_097_151].partition_point(|len| *len <= entry.len());
        for group in (0..width).rev() {
            let continues = if group + 1 < width { 0x80 } else { 0 };
            body.push((entry.len() >> (7 * group)) as u8 & 0x7f | continues);
        }
    }
    let size = (body.len() as u32 + 7).to_le_bytes();
    [&size[..], &count.to_le_bytes(), &body, &[0xff]].concat()
}

/// Returns the count for a header, in which 65535 means unknown.
pub fn count(draw: &mut Draw, len: usize) -> u16 {
    if draw.one_in(8) { u16::MAX } else { len as u16 }
}

pub fn listpack(draw: &mut Draw, texts: &[Vec<u8>]) -> Vec<u8> {
    let entries: Vec<_> = texts
        .iter()
        .map(|text| choose(draw, listpack_forms(text)))
        .collect();
    listpack_of(&entries, count(draw, texts.len()))
}

pub fn ziplist(draw: &mut Draw, texts: &[Vec<u8>]) -> Vec<u8> {
    let (mut body, mut tail) = (Vec::new(), 0);
    for text in texts {
        let (previous, len) = (body.len() - tail, text.len());
        tail = body.len();
        if previous < 254 && !draw.one_in(8) {
            body.push(previous as u8);
        } else {
            body.push(254);
            body.extend((previous as u32).to_le_bytes());
        }
        let mut forms = Vec::new();
        if let Some(number) = integer(text) {
            forms.extend(
                (0..=12)
                    .contains(&number)
                    .then(|| vec![0xf1 + number as u8]),
            );
            forms.extend(tagged(
                number,
                &[(0xfe, 1), (0xc0, 2), (0xf0, 3), (0xd0, 4), (0xe0, 8)],
            ));
        }
        forms.extend((len < 64).then(|| [&[len as u8], &text[..]].concat()));
        forms.extend(
            (len < 16384).then(|| [&(0x4000 | len as u16).to_be_bytes(), &text[..]].concat()),
        );
        forms.push([&[0x80][..], &(len as u32).to_be_bytes(), text].concat());
        body.extend(choose(draw, forms));
    }
    let header = [body.len() as u32 + 11, tail as u32 + 10].map(u32::to_le_bytes);
    [
        header.as_flattened(),
        &count(draw, texts.len()).to_le_bytes(),
        &body,
        &[0xff],
    ]
    .concat()
}

/// Encodes alternating fields and values.
pub fn zipmap(draw: &mut Draw, texts: &[Vec<u8>]) -> Vec<u8> {
    let length = |text: &[u8]| match text.len() {
        len @ ..254 => vec![len as u8],
        len => [&[254][..], &(len as u32).to_le_bytes()].concat(),
    };
    let mut out = vec![count(draw, texts.len() / 2).min(254) as u8];
    for pair in texts.chunks(2) {
        let (field, value, padding) = (&pair[0], &pair[1], draw.bytes(4));
        out.extend(
            [
                &length(field)[..],
                field,
                &length(value),
                &[padding.len() as u8],
                value,
                &padding,
            ]
            .concat(),
        );
    }
    out.push(0xff);
    out
}

/// Returns distinct integers in ascending order, all of which have at most 16, 32 or 64 bits.
pub fn intset_members(draw: &mut Draw) -> Vec<i64> {
    let (len, bits) = (draw.size(300).max(1), draw.pick(&[16, 32, 64]));
    let mut members = draw.list(len, |draw| {
        let number = draw.number((1 << (bits - 1)) - 1) as i64;
        if draw.flag() { number } else { !number }
    });
    members.sort_unstable();
    members.dedup();
    members
}

pub fn intset(draw: &mut Draw, members: &[i64]) -> Vec<u8> {
    let mut widths = vec![2, 4, 8];
    widths.retain(|width| members.iter().all(|&member| fits(member, width * 8)));
    let width = draw.pick(&widths);
    let mut out = [width as u32, members.len() as u32]
        .map(u32::to_le_bytes)
        .concat();
    for member in members {
        out.extend(&member.to_le_bytes()[..width]);
    }
    out
}

/// Returns an LZF back-reference to between 3 and 264 bytes, from 1 to 8192 bytes back.
pub fn lzf_reference(len: usize, distance: usize) -> Vec<u8> {
    let [high, low] = (distance as u16 - 1).to_be_bytes();
    match len - 2 {
        short @ ..7 => vec![(short as u8) << 5 | high, low],
        long => vec![0xe0 | high, (long - 7) as u8, low],
    }
}

/// Compresses `text`, looking for matches only at the period of the strings of `Draw`.
pub fn lzf(draw: &mut Draw, text: &[u8]) -> Vec<u8> {
    const PERIOD: usize = 37;
    let (mut out, mut done) = (Vec::new(), 0);
    while done < text.len() {
        let repeats = |&index: &usize| index >= PERIOD && text[index] == text[index - PERIOD];
        let matched = (done..text.len()).take(264).take_while(repeats).count();
        if matched >= 3 {
            out.extend(lzf_reference(matched, PERIOD));
            done += matched;
        } else {
            let len = (1 + draw.below(32)).min(text.len() - done);
            out.push(len as u8 - 1);
            out.extend(&text[done..][..len]);
            done += len;
        }
    }
    out
}
