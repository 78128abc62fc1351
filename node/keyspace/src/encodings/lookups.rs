//! Repeated lookups in the inputs of an intersection or a difference.
//!
//! Scanning a [pack](super::pack) once for each member of another input would take quadratic time.
//! A pack that is searched often therefore gets a temporary hash index.

use hashbrown::HashTable;

use super::pack::PackRef;
use crate::hashing::KeyHasher;

/// The number of inputs that can have an index, which bounds the memory of a command.
const INDEXED_INPUTS: usize = 8;
/// The number of scans that together cost about as much as building an index.
const SCANS_MAX: u8 = 4;
/// The size in bytes up to which scanning a pack is as fast as using an index.
const SCANNED_BYTES_MAX: usize = 192;

/// The indexes of one command's inputs. Each input must be passed with the same number every time.
pub(crate) struct Lookups<'h> {
    pub(crate) hasher: &'h KeyHasher,
    indexes: [Index; INDEXED_INPUTS],
}

#[derive(Default)]
struct Index {
    scans: u8,
    /// The byte offset of each member.
    offsets: HashTable<usize>,
}

impl<'h> Lookups<'h> {
    pub(crate) fn new(hasher: &'h KeyHasher) -> Self {
        Self {
            hasher,
            indexes: Default::default(),
        }
    }

    /// Returns the byte offset of `member` in `pack`, which is input number `input`. If `has_scores`
    /// is set, each member is followed by a score.
    pub(crate) fn find(
        &mut self,
        input: usize,
        pack: PackRef<'_>,
        has_scores: bool,
        member: &[u8],
    ) -> Option<usize> {
        if pack.as_bytes().len() > SCANNED_BYTES_MAX
            && let Some(index) = self.indexes.get_mut(input)
        {
            if index.scans == SCANS_MAX {
                if index.offsets.is_empty() {
                    index.offsets = member_offsets(pack, has_scores, self.hasher);
                }
                let is_member =
                    |&at: &usize| pack.iter_from(at).next().is_some_and(|it| it.is(member));
                return index
                    .offsets
                    .find(self.hasher.hash(member), is_member)
                    .copied();
            }
            index.scans += 1;
        }
        match has_scores {
            true => pack.find_pair(member).map(|pair| pair.key_at),
            false => pack.find(member),
        }
    }
}

fn member_offsets(pack: PackRef<'_>, has_scores: bool, hasher: &KeyHasher) -> HashTable<usize> {
    let hash = |&at: &usize| {
        let member = pack.iter_from(at).next();
        member.map_or(0, |it| hasher.hash(it.text(&mut itoa::Buffer::new())))
    };
    let (mut offsets, mut elements) = (HashTable::with_capacity(pack.len()), pack.iter());
    while let (at, Some(_)) = (elements.position(), elements.next()) {
        offsets.insert_unique(hash(&at), at, hash);
        if has_scores {
            elements.next();
        }
    }
    offsets
}
