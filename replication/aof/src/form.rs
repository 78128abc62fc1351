//! The two formats of an AOF file: an RDB snapshot or RESP commands.

/// The RDB magic strings of Redis and of Valkey 9 and later.
const SIGNATURES: [&[u8]; 2] = [b"REDIS", b"VALKEY"];

/// The format that an AOF file starts with.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FileFormat {
    /// An RDB snapshot. In the single-file AOF of Redis 4 to 6, commands may follow the snapshot.
    Rdb,
    /// Commands in RESP.
    Commands,
}

impl FileFormat {
    /// Detects the format from the first bytes of a file. Returns `None` if `start` is too short to
    /// decide. If the whole file is that short, the caller should treat it as [`Self::Commands`].
    #[must_use]
    pub fn of(start: &[u8]) -> Option<Self> {
        if SIGNATURES.iter().any(|known| start.starts_with(known)) {
            return Some(Self::Rdb);
        }
        let open = SIGNATURES.iter().any(|known| known.starts_with(start));
        (!open).then_some(Self::Commands)
    }
}

/// The format in which the AOF base file is written (`aof-use-rdb-preamble`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum BaseFormat {
    /// An RDB snapshot, named `*.base.rdb`.
    Rdb,
    /// Commands in RESP, named `*.base.aof`.
    Commands,
}

impl BaseFormat {
    /// Returns the file name extension, including the dot.
    #[must_use]
    pub const fn suffix(self) -> &'static str {
        match self {
            Self::Rdb => ".rdb",
            Self::Commands => ".aof",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rdb_or_resp_format_is_detected_from_first_bytes() {
        for (start, form) in [
            (&b""[..], None),
            (b"RED", None),
            (b"REDIS", Some(FileFormat::Rdb)),
            (b"REDIS0011", Some(FileFormat::Rdb)),
            (b"VALKE", None),
            (b"VALKEY080", Some(FileFormat::Rdb)),
            (b"RESP", Some(FileFormat::Commands)),
            (b"*2\r\n", Some(FileFormat::Commands)),
        ] {
            assert_eq!(FileFormat::of(start), form);
        }
    }
}
