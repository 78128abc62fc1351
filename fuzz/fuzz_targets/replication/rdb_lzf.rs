//! Fuzzes LZF. Decompression must yield the declared length or fail; compression must round-trip.
//!
//! Each input also seeds generated instructions, whose output is known.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/encodings.rs"]
mod encodings;
#[path = "generated/lzf.rs"]
mod generated;

use libfuzzer_sys::fuzz_target;
use shoal_rdb::lzf::{compress, decompress};

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    let Some((len, input)) = data.split_first_chunk::<2>() else {
        return;
    };
    let len = usize::from(u16::from_le_bytes(*len));
    if let Ok(output) = decompress(input, len) {
        assert_eq!(output.len(), len);
        assert!(len <= input.len() * 88);
    }
    // Repeating the input gives the compressor back-references to emit.
    for text in [input, &input.repeat(2)] {
        for limit in [len, text.len()] {
            let Some(packed) = compress(text, limit) else {
                continue;
            };
            assert!(packed.len() < limit);
            assert_eq!(decompress(&packed, text.len()).as_deref(), Ok(text));
        }
    }
});
