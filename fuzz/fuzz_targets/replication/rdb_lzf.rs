//! Fuzzes LZF. Decompression must yield the declared length or fail; compression must round-trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use shoal_rdb::lzf::{compress, decompress};

fuzz_target!(|data: &[u8]| {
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
