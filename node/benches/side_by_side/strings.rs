//! `GET` and `SET` with values of a chosen size.
//!
//! During training, every value is a quarter longer. The tuned build is therefore trained on the
//! code that these operations run, but on none of the requests that are measured.

use std::sync::LazyLock;
use std::{fmt, io};

use shoal_testkit::{Connection, command};

use crate::Scale;
use crate::clients::Workload;
use crate::operations::{GET, Operation};
use crate::parts::is_training;

/// The size of a small value. It differs from the 16 bytes that other sections train with.
pub(crate) const SMALL: usize = 32;
const MAX_KEYS: u32 = 200_000;
/// The maximum size of all values together. It is several times that of a CPU cache.
const DATASET_BYTES: usize = 128 << 20;
/// The maximum size of the values in flight. Large values get fewer connections.
const IN_FLIGHT_BYTES: usize = 16 << 20;

/// An operation on strings of `len` bytes.
#[derive(Clone, Copy)]
pub(crate) struct Strings {
    operation: Operation,
    len: usize,
}

impl Strings {
    pub(crate) const fn get<const LEN: usize>() -> Self {
        Self::new::<LEN>("GET", GET.write)
    }

    pub(crate) const fn set<const LEN: usize>() -> Self {
        Self::new::<LEN>("SET", |key, _, out| set(key, LEN, &[], out))
    }

    pub(crate) const fn set_ex<const LEN: usize>() -> Self {
        Self::new::<LEN>("SET EX", |key, _, out| set(key, LEN, &[b"EX", b"900"], out))
    }

    const fn new<const LEN: usize>(
        name: &'static str,
        write: fn(u32, u32, &mut Vec<u8>) -> usize,
    ) -> Self {
        let operation = Operation {
            name,
            keys: (DATASET_BYTES / LEN) as u32,
            prepare: |key, out| set(key, LEN, &[], out),
            write,
        };
        Self {
            operation,
            len: LEN,
        }
    }

    /// Returns the workloads without and with a pipeline.
    pub(crate) fn workloads(self, scale: Scale) -> [Workload; 2] {
        let in_flight = (IN_FLIGHT_BYTES as f64 * scale.time) as usize / self.len;
        [1, 16].map(|pipeline| Workload {
            operation: self.operation,
            clients: (in_flight / pipeline).clamp(1, scale.connections),
            pipeline,
            keys: self.keys(scale),
        })
    }

    /// Replaces the data of the server on `port` with the keys that the workloads use.
    pub(crate) fn load(self, port: u16, scale: Scale) -> io::Result<()> {
        let mut connection = Connection::open(port)?;
        connection.run_all(&[&["FLUSHALL", "SYNC"]])?;
        connection.write_all(self.keys(scale), self.operation.prepare)
    }

    fn keys(self, scale: Scale) -> u32 {
        (f64::from(self.operation.keys.min(MAX_KEYS)) * scale.time) as u32
    }
}

impl fmt::Display for Strings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.len {
            ..1024 => write!(f, "{} of {} bytes", self.operation, self.len),
            _ => write!(f, "{} of {} KiB", self.operation, self.len >> 10),
        }
    }
}

fn set(key: u32, len: usize, options: &[&[u8]], out: &mut Vec<u8>) -> usize {
    static BYTES: LazyLock<Vec<u8>> = LazyLock::new(|| vec![b'v'; 2 << 20]);
    static IS_TRAINING: LazyLock<bool> = LazyLock::new(is_training);
    let value = &BYTES[..if *IS_TRAINING { len + len / 4 } else { len }];
    let key = format!("key:{key:012}");
    command(out, &[&[b"SET", key.as_bytes(), value], options].concat())
}
