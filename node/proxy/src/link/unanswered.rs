//! Predicts the reads that a synchronous node will delay until a write is committed.
//!
//! Such a read takes [`Lane::Writes`](super::Lane::Writes), so that the reads of other keys do not
//! queue behind it. The node decides what waits, so a wrong prediction only costs time.

use super::{Expect, Links};
use crate::id::LinkId;
use crate::request::Request;

/// The size of the table. A write replaces an earlier one in its bucket.
const BUCKETS: usize = 256;
/// The number of keys that are considered per command, and of written keys per job.
const KEYS_MAX: usize = 8;
/// The number of bytes at the end of a key that are hashed.
const HASHED_MAX: usize = 64;

/// The latest writes on shared links, by the hash of their keys.
pub(crate) struct UnansweredWrites([Option<Write>; BUCKETS]);

#[derive(Clone, Copy)]
struct Write {
    hash: u16,
    link: LinkId,
    /// The offset in the link's output at which the write's attempt ends.
    end: u64,
}

/// The relation of one job to the [`UnansweredWrites`].
#[derive(Default)]
pub(crate) struct KeyAccess {
    /// The hashes of the first `len` keys that the job writes.
    written: [u16; KEYS_MAX],
    len: u8,
    /// Whether a read of the job is likely to wait for a commit.
    pub(crate) awaits_commit: bool,
}

impl KeyAccess {
    #[inline]
    pub(crate) const fn has_writes(&self) -> bool {
        self.len > 0
    }
}

impl UnansweredWrites {
    pub(crate) const fn new() -> Self {
        Self([None; BUCKETS])
    }

    /// Adds a command to the `access` of its job.
    pub(crate) fn classify(&self, request: Request<'_>, links: &Links, access: &mut KeyAccess) {
        let keys = request.command.keys(request.args).take(KEYS_MAX);
        let mut hashes = keys.map(|it| hash(it.key));
        if request.is_read() {
            access.awaits_commit |=
                request.covers_database() || hashes.any(|it| self.contains(it, links));
            return;
        }
        for (free, hash) in access.written[access.len.into()..].iter_mut().zip(hashes) {
            *free = hash;
            access.len += 1;
        }
    }

    /// Records that a job's writes have just been queued on `link`.
    pub(crate) fn add(&mut self, access: &KeyAccess, link: LinkId, links: &Links) {
        let end = links
            .get(link)
            .map(|it| it.written + it.output.len() as u64);
        for &hash in &access.written[..access.len.into()] {
            self.0[usize::from(hash) % BUCKETS] = end.map(|end| Write { hash, link, end });
        }
    }

    fn contains(&self, hash: u16, links: &Links) -> bool {
        let Some(write) = self.0[usize::from(hash) % BUCKETS].filter(|it| it.hash == hash) else {
            return false;
        };
        let mut expected = links
            .get(write.link)
            .into_iter()
            .flat_map(|it| &it.expected);
        let oldest = expected.find_map(|expect| match expect {
            Expect::Reply { end, .. } => Some(*end),
            _ => None,
        });
        oldest.is_some_and(|end| end <= write.end)
    }
}

/// Returns a folded FNV-1a hash. The slot would not distinguish keys with the same hash tag.
fn hash(key: &[u8]) -> u16 {
    let bytes = key.iter().rev().take(HASHED_MAX);
    let hash = bytes.fold(0x811c_9dc5, |hash: u32, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    });
    (hash ^ (hash >> 16)) as u16
}
