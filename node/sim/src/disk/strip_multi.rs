//! A log that forgets which commands belong together: what the checks must notice.

use bytes::{Bytes, BytesMut};
use shoal_core::DiskOperation;

const WORDS: [&[u8]; 2] = [b"*1\r\n$5\r\nMULTI\r\n", b"*1\r\n$4\r\nEXEC\r\n"];

/// The same operation; of what is written, the words around transactions are missing.
pub(super) fn without_transactions(operation: DiskOperation) -> DiskOperation {
    match operation {
        DiskOperation::Write { file, bytes } => DiskOperation::Write {
            file,
            bytes: strip(&bytes),
        },
        other => other,
    }
}

fn strip(bytes: &[u8]) -> Bytes {
    let (mut out, mut rest) = (BytesMut::with_capacity(bytes.len()), bytes);
    while let [first, others @ ..] = rest {
        match WORDS.iter().find_map(|word| rest.strip_prefix(*word)) {
            Some(behind) => rest = behind,
            None => {
                out.extend_from_slice(&[*first]);
                rest = others;
            }
        }
    }
    out.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_words_around_a_transaction_are_gone() {
        let text = b"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n*1\r\n$4\r\nEXEC\r\n";
        assert_eq!(strip(text), "*2\r\n$4\r\nINCR\r\n$1\r\na\r\n");
    }
}
