//! FUNCTION DUMP payloads: the source code of each library, followed by the usual DUMP footer.

use alloc::vec::Vec;

use crate::cursor::{Cursor, Stop};
use crate::dump;
use crate::types::opcode;
use crate::writer::{Writer, WriterConfig};

/// An invalid function payload. `Display` prints FUNCTION RESTORE's message, without an error code.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum DumpFunctionsError {
    /// The footer is missing, or has an unsupported version or a wrong checksum.
    #[error("DUMP payload version or checksum are wrong")]
    VersionOrChecksum,
    /// A library uses the format of a Redis 7.0 pre-release.
    #[error("Pre-GA function format not supported")]
    OldFunction,
    /// The payload contains an entry that is not a function library.
    #[error("given type is not a function")]
    NotAFunction,
    /// The source code of a library cannot be decoded.
    #[error("Failed loading library data")]
    BadSource,
}

/// Returns the payload for libraries with the given source code.
pub fn write<'a>(
    version: u16,
    compress: bool,
    sources: impl IntoIterator<Item = &'a [u8]>,
) -> Vec<u8> {
    let mut writer = Writer::headless(WriterConfig {
        version,
        compress,
        checksum: false,
    });
    for source in sources {
        writer.function(source);
    }
    dump::append_footer(writer.take(), version)
}

/// Returns the source code of each library in a payload.
///
/// ```
/// use shoal_rdb::dump_functions;
///
/// let payload = dump_functions::write(11, true, [&b"#!lua name=one\n"[..], b"#!lua name=two\n"]);
/// let sources = dump_functions::read(&payload, u64::MAX)?;
/// assert_eq!(sources, [b"#!lua name=one\n", b"#!lua name=two\n"]);
/// # Ok::<(), dump_functions::DumpFunctionsError>(())
/// ```
///
/// # Errors
/// Returns [`DumpFunctionsError`] if the payload is invalid or a source exceeds `source_len_max`
/// bytes.
pub fn read(payload: &[u8], source_len_max: u64) -> Result<Vec<Vec<u8>>, DumpFunctionsError> {
    let body = dump::strip_footer(payload).map_err(|_| DumpFunctionsError::VersionOrChecksum)?;
    let mut cursor = Cursor::new(body, source_len_max);
    let mut sources = Vec::new();
    while cursor.position() < body.len() {
        let bad = |_: Stop| DumpFunctionsError::BadSource;
        match cursor.byte().map_err(bad)? {
            opcode::FUNCTION => {}
            opcode::FUNCTION_PRE_RELEASE => return Err(DumpFunctionsError::OldFunction),
            _ => return Err(DumpFunctionsError::NotAFunction),
        }
        let source = cursor.string().map_err(bad)?;
        sources.push(source.to_vec(body).map_err(bad)?);
    }
    Ok(sources)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_function_restore_payloads_return_specific_errors() {
        let with_footer = |body: &[u8]| dump::append_footer(body.to_vec(), 11);
        for (payload, error) in [
            (b"x".to_vec(), DumpFunctionsError::VersionOrChecksum),
            (
                with_footer(&[0xf6, 1, b'x']),
                DumpFunctionsError::OldFunction,
            ),
            (with_footer(&[0, 1, b'x']), DumpFunctionsError::NotAFunction),
            (with_footer(&[0xf5, 9, b'x']), DumpFunctionsError::BadSource),
            (with_footer(&[0xf5, 0xff]), DumpFunctionsError::BadSource),
        ] {
            assert_eq!(read(&payload, 1000), Err(error));
        }
        assert_eq!(read(&with_footer(&[]), 1000), Ok(Vec::new()));
    }
}
