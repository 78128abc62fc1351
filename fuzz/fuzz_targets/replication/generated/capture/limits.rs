//! `change_len_max` admits a change of exactly that size, and refuses one that is a byte larger.

use shoal_capture::{Bytes, Capture, CaptureError, Config, FieldWithTtl, SlotSet};
use shoal_rdb::ListNode;

use super::basics::words;
use super::draw::Draw;
use super::{NOW, feed, multibulk};

pub fn check(draw: &mut Draw) {
    let mut config = Config::default();
    config.keep_encoding = draw.flag();
    let (mut file, mut stream) = (b"REDIS0012".to_vec(), Vec::new());
    let is_key = draw.flag();
    let size = match is_key {
        true => value(draw, config.keep_encoding, &mut file),
        false => block(draw, &mut stream),
    };
    // The reader refuses a long string before it has returned the key.
    let key = (is_key && !file.starts_with(b"REDIS0012\0")).then(|| Bytes::from("k"));
    file.extend(b"\xff\0\0\0\0\0\0\0\0");
    let header = format!(
        "+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+FULLRESYNC {} 0\r\n${}\r\n",
        draw.id(),
        file.len()
    );
    let bytes = [header.into_bytes(), file, stream].concat();
    for max in [size, size - 1] {
        config.change_len_max = max;
        let result = feed(
            &mut Capture::new(config.clone(), None, NOW),
            &bytes,
            bytes.len(),
        );
        let key = key.clone();
        assert_eq!(
            result.err(),
            (max < size).then_some(CaptureError::TooLarge { key, max })
        );
    }
}

/// Appends the key `k`, and returns the memory that its elements use.
fn value(draw: &mut Draw, is_encoded: bool, file: &mut Vec<u8>) -> usize {
    let (count, pair) = (1 + draw.below(4), size_of::<[Bytes; 2]>());
    let node = if is_encoded {
        size_of::<ListNode>()
    } else {
        size_of::<Bytes>()
    };
    let field = if is_encoded {
        pair
    } else {
        size_of::<FieldWithTtl>()
    };
    // The type, the bytes before and after the name of an element, and its size without that name.
    let (kind, before, after, size): (u8, &[u8], &[u8], _) = draw.pick(&[
        (0, &[][..], &[][..], 0),
        (2, &[], &[], size_of::<Bytes>()),
        (4, &[], b"\x05value", field + 5),
        (5, &[], &[0; 8], size_of::<(Bytes, f64)>()),
        (18, &[1], &[], node),
    ]);
    file.extend([kind, 1, b'k']);
    if kind == 0 {
        file.extend([50; 51]);
        return 50;
    }
    file.push(count as u8);
    for name in 0..count as u8 {
        file.extend([before, &[3, b'a', b'b', name], after].concat());
    }
    count * (size + 3)
}

/// Appends a command, an incomplete one or a transaction, and returns the size that counts.
fn block(draw: &mut Draw, stream: &mut Vec<u8>) -> usize {
    let (text, sets) = draw.pick(&[("SET key value", 0), ("TRIMSLOTS RANGES 1 0 0", 1)]);
    let command = multibulk(&words(text));
    match draw.below(3) {
        0 => stream.extend(command),
        1 => stream.extend(&command[..command.len() - 1]),
        _ => {
            *stream = [
                multibulk(&words("MULTI")),
                command.repeat(2),
                multibulk(&words("EXEC")),
            ]
            .concat();
            // Each event after the first is charged for its set of slots.
            return 2 * command.len() + sets * size_of::<SlotSet>();
        }
    }
    stream.len()
}
