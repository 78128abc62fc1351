//! Generates LZF instructions together with their output, and compares the decompressed bytes.

use shoal_rdb::lzf::{compress, decompress};

use super::draw::Draw;
use super::encodings::lzf_reference;

pub fn check(draw: &mut Draw) {
    let (mut packed, mut text) = (Vec::new(), Vec::new());
    for _ in 0..=draw.size(300) {
        if text.is_empty() || draw.one_in(3) {
            let len = 1 + draw.number(31) as usize;
            let literal = draw.list(len, |draw| draw.word() as u8);
            packed.push(len as u8 - 1);
            packed.extend(&literal);
            text.extend(literal);
        } else {
            let distance = 1 + draw.number(text.len().min(8192) as u64 - 1) as usize;
            let len = 3 + draw.number(261) as usize;
            packed.extend(lzf_reference(len, distance));
            for _ in 0..len {
                text.push(text[text.len() - distance]);
            }
        }
    }
    let len = text.len();
    assert_eq!(decompress(&packed, len).as_deref(), Ok(&text[..]));
    if let Some(again) = compress(&text, len) {
        assert_eq!(decompress(&again, len).as_deref(), Ok(&text[..]));
    }

    let declared = match draw.below(4) {
        0 => draw.pick(&[len - 1, len + 1]),
        1 => {
            packed.truncate(draw.number(packed.len() as u64 - 1) as usize);
            len
        }
        2 if len < 8192 => {
            packed.extend(lzf_reference(3, len + 1));
            len + 3
        }
        _ => {
            packed.push(draw.word() as u8);
            len
        }
    };
    assert!(
        decompress(&packed, declared).is_err(),
        "{declared} {packed:?}"
    );
}
