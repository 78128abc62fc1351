//! Compares the output of a `ReplyWriter` with the encoding of each value, within a size limit.

use shoal_resp::{ReplyWriter, SimpleStr, Version, push_double, seventeen_digits, write_command};

use super::draw::Draw;
use super::multibulk::multibulk;

pub fn check(draw: &mut Draw) {
    // Short values take another path if the buffer has spare capacity.
    let mut out = Vec::with_capacity(draw.pick(&[0, 40, 4096]));
    let (limit, has_seventeen) = (draw.maybe(|draw| draw.below(60)), draw.flag());
    let mut writer =
        ReplyWriter::new(&mut out, Version::Resp2).limited(limit.unwrap_or(usize::MAX));
    if has_seventeen {
        writer = writer.with_seventeen_digits(true);
    }
    let (mut expected, mut marks) = (Vec::new(), Vec::new());
    for _ in 0..8 {
        if draw.one_in(3) {
            writer.set_version(draw.pick(&[Version::Resp2, Version::Resp3]));
        }
        marks.push((writer.mark(), expected.len()));
        let was_full = limit.is_some_and(|limit| expected.len() > limit);
        assert_eq!(
            (writer.is_full(), writer.is_empty()),
            (was_full, expected.is_empty())
        );
        let (mark, start) = draw.pick(&marks);
        if draw.one_in(6) {
            let (len, is_resp3) = (draw.size(200), writer.version() == Version::Resp3);
            let kind = draw.pick(b"*~%");
            match kind {
                b'*' => writer.array_since(mark, len),
                b'~' => writer.set_since(mark, len),
                _ => writer.map_since(mark, len),
            }
            if !was_full {
                expected.splice(start..start, header(kind, len, is_resp3));
            }
        } else {
            let encoded = write(draw, &mut writer.reborrow(), has_seventeen);
            expected.extend(encoded.into_iter().filter(|_| !was_full));
        }
        assert!(
            writer.since(mark) == &expected[start..],
            "{}",
            expected.escape_ascii()
        );
        assert_eq!(writer.len(), expected.len());
    }
    let len = draw.below(expected.len() + 2);
    writer.truncate(len);
    expected.truncate(len);
    assert_eq!(out, expected);

    let arguments = draw.up_to(3, |draw| draw.bytes(40));
    write_command(
        &mut out,
        &Vec::from_iter(arguments.iter().map(Vec::as_slice)),
    );
    assert_eq!(out[expected.len()..], multibulk(&arguments));

    if draw.one_in(16) {
        check_long_bulk(draw);
    }
}

/// A string of more than 64 KiB is not copied if it is longer than the rest of the limit.
fn check_long_bulk(draw: &mut Draw) {
    let payload = vec![b'x'; 65536 + draw.below(2)];
    let (room, mut out) = (
        draw.pick(&[0, payload.len() - 1, payload.len()]),
        vec![0; 3],
    );
    let mut writer = ReplyWriter::new(&mut out, Version::Resp2).limited(3 + room);
    writer.bulk(&payload);
    assert!(writer.is_full());
    match payload.len() > room.max(65536) {
        true => assert_eq!(out.len(), 3 + room + 1),
        false => assert!(out[3..] == sized(b'$', &payload)),
    }
}

fn line(kind: u8, text: impl AsRef<[u8]>) -> Vec<u8> {
    let text = text
        .as_ref()
        .iter()
        .map(|it| if b"\r\n".contains(it) { b' ' } else { *it });
    [kind].into_iter().chain(text).chain(*b"\r\n").collect()
}

fn sized(kind: u8, payload: &[u8]) -> Vec<u8> {
    [&line(kind, payload.len().to_string()), payload, b"\r\n"].concat()
}

fn header(kind: u8, len: usize, is_resp3: bool) -> Vec<u8> {
    match (is_resp3, kind) {
        (true, _) => line(kind, len.to_string()),
        (false, b'|') => Vec::new(),
        (false, b'%') => line(b'*', (2 * len).to_string()),
        (false, _) => line(b'*', len.to_string()),
    }
}

/// Writes one value, and returns its encoding.
fn write(draw: &mut Draw, writer: &mut ReplyWriter<'_>, has_seventeen: bool) -> Vec<u8> {
    let is_resp3 = writer.version() == Version::Resp3;
    let either = |resp2, resp3| if is_resp3 { resp3 } else { resp2 };
    let len = draw.below(40);
    let (bytes, text) = (
        draw.list(len, |draw| draw.word() as u8),
        draw.text("ab\r\n", 40),
    );
    let number = draw.signed() % draw.pick(&[i64::MAX, 200_000_000]);
    let (len, value) = (
        number.unsigned_abs() as usize / 2,
        super::numbers::double(draw),
    );
    let ((), encoded) = match draw.below(20) {
        0 => (writer.ok(), line(b'+', "OK")),
        1 => (writer.simple(&text), line(b'+', &text)),
        2 => (writer.error(&text), line(b'-', &text)),
        3 => (writer.error_bytes(&bytes), line(b'-', &bytes)),
        4 => (
            writer.simple_str(&SimpleStr::lossy(&bytes)),
            line(b'+', &bytes),
        ),
        5 => (
            writer.bulk_error(&bytes),
            either(line(b'-', &bytes), sized(b'!', &bytes)),
        ),
        6 => (writer.bulk(&bytes), sized(b'$', &bytes)),
        7 => (
            writer.bulk_of(&[&bytes, b"", b"ab"]),
            sized(b'$', &[&bytes[..], b"ab"].concat()),
        ),
        8 => (writer.integer(number), line(b':', number.to_string())),
        9 => (
            writer.bulk_integer(number),
            sized(b'$', number.to_string().as_bytes()),
        ),
        10 => (writer.null(), either(line(b'$', "-1"), line(b'_', ""))),
        11 => (
            writer.null_array(),
            either(line(b'*', "-1"), line(b'_', "")),
        ),
        12 => (writer.array(len), header(b'*', len, is_resp3)),
        13 => (writer.map(len), header(b'%', len, is_resp3)),
        14 => (writer.set(len), header(b'~', len, is_resp3)),
        15 => (writer.push(len), header(b'>', len, is_resp3)),
        16 => (
            assert_eq!(writer.attribute(len), is_resp3),
            header(b'|', len, is_resp3),
        ),
        17 => (writer.raw(&bytes), bytes.clone()),
        _ => {
            let mut digits = Vec::new();
            match has_seventeen {
                true => digits = seventeen_digits(value),
                false => push_double(&mut digits, value),
            }
            (
                writer.double(value),
                either(sized(b'$', &digits), line(b',', &digits)),
            )
        }
    };
    encoded
}
