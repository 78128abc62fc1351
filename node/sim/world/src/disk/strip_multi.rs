//! A deliberate bug that drops `MULTI` and `EXEC` from the AOF, to test the atomicity checks.

use bytes::{Bytes, BytesMut};
use shoal_core::DiskOperation;

const MARKERS: [&[u8]; 2] = [b"*1\r\n$5\r\nMULTI\r\n", b"*1\r\n$4\r\nEXEC\r\n"];

/// Removes `MULTI` and `EXEC` from a write. Other operations are unchanged.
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
        let marker = MARKERS.iter().find_map(|word| rest.strip_prefix(*word));
        // A checksum would reveal the bug before any check of the data.
        let checksum = rest.strip_prefix(b"#CRC:");
        match marker.or_else(|| checksum?.splitn(2, |byte| *byte == b'\n').nth(1)) {
            Some(after) => rest = after,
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
    fn stripping_transactions_from_an_aof_removes_multi_and_exec_but_keeps_the_commands() {
        let text = b"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n*1\r\n$4\r\nEXEC\r\n";
        assert_eq!(strip(text), "*2\r\n$4\r\nINCR\r\n$1\r\na\r\n");
    }
}
