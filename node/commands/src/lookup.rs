//! Command lookup by name, using a hash table built at compile time. A lookup takes one hash and
//! usually one comparison, and never allocates.

use crate::command::Command;
use crate::entries::COMMAND_COUNT;

/// Number of hash table buckets: a power of two, several times the number of commands.
const SIZE: usize = 1024;

/// A hash table from name to command, using open addressing with linear probing.
#[derive(Debug)]
pub(crate) struct NameIndex<H: 'static>([Option<Bucket<H>>; SIZE]);

#[derive(Debug)]
struct Bucket<H: 'static> {
    name: PackedName,
    command: &'static Command<H>,
}

/// A command name packed into three integers for fast comparison: its first eight bytes, its last
/// eight bytes and its length. The bytes are in lowercase.
///
/// These integers identify a name of up to 16 bytes. A longer name also needs a full comparison.
#[derive(Clone, Copy, Debug)]
struct PackedName {
    first: u64,
    last: u64,
    len: usize,
}

impl<H> NameIndex<H> {
    /// Builds the hash table of all top-level commands.
    ///
    /// `commands` is a temporary array that exists only at compile time, and `destination` is the
    /// static that will hold a copy of it. Names are read from `commands`, but the buckets refer to
    /// `destination`.
    pub(crate) const fn new(
        commands: &[Command<H>; COMMAND_COUNT],
        destination: &'static [Command<H>; COMMAND_COUNT],
    ) -> Self {
        let mut buckets = [const { None }; SIZE];
        let (mut number, mut used) = (0, 0);
        while number < COMMAND_COUNT {
            let name = PackedName::new(commands[number].name.as_bytes());
            let mut at = name.hash();
            while buckets[at % SIZE].is_some() {
                at += 1;
            }
            let command = &destination[number];
            buckets[at % SIZE] = Some(Bucket { name, command });
            used += 1;
            number += 1 + commands[number].subcommands.len();
        }
        // Keep the load factor at most 1/2, so that failed lookups stay short.
        assert!(used * 2 <= SIZE);
        Self(buckets)
    }

    #[inline]
    pub(crate) fn get(&self, name: &[u8]) -> Option<&'static Command<H>> {
        let packed = PackedName::new(name);
        let mut at = packed.hash();
        // The table is never full, so probing always reaches an empty bucket.
        while let Some(bucket) = &self.0[at % SIZE] {
            if bucket.name.is_equal(packed)
                && (name.len() <= 16 || name_matches(bucket.command.name, name))
            {
                return Some(bucket.command);
            }
            at = at.wrapping_add(1);
        }
        None
    }
}

#[cold]
fn name_matches(known: &str, name: &[u8]) -> bool {
    known.as_bytes().eq_ignore_ascii_case(name)
}

impl PackedName {
    #[inline]
    const fn new(name: &[u8]) -> Self {
        let len = name.len();
        let (first, last) = match (name.first_chunk::<8>(), name.last_chunk::<8>()) {
            (Some(first), Some(last)) => (u64::from_le_bytes(*first), u64::from_le_bytes(*last)),
            _ => (pack_short(name), 0),
        };
        Self {
            first: to_lowercase(first),
            last: to_lowercase(last),
            len,
        }
    }

    #[inline]
    const fn is_equal(self, other: Self) -> bool {
        self.first == other.first && self.last == other.last && self.len == other.len
    }

    #[inline]
    const fn hash(self) -> usize {
        // The multiplier of the hash function. This odd constant was found by a search for few
        // collisions among the command names of Redis 7.2.
        const MULTIPLIER: u64 = 0xa8b3_b3de_efbf_fa3d;
        let word = self.first ^ self.last.rotate_left(29) ^ self.len as u64;
        (word.wrapping_mul(MULTIPLIER) >> 54) as usize
    }
}

/// Packs a name of fewer than eight bytes into one integer, which is unique among names of the same
/// length.
///
/// A name of four to seven bytes is read as two overlapping halves: its first four bytes and its
/// last four bytes.
#[inline]
const fn pack_short(name: &[u8]) -> u64 {
    match (name.first_chunk::<4>(), name.last_chunk::<4>(), name) {
        (Some(first), Some(last), _) => {
            u32::from_le_bytes(*first) as u64 | (u32::from_le_bytes(*last) as u64) << 32
        }
        (_, _, [a, b, c]) => u32::from_le_bytes([*a, *b, *c, 0]) as u64,
        (_, _, [a, b]) => u32::from_le_bytes([*a, *b, 0, 0]) as u64,
        (_, _, [a]) => *a as u64,
        _ => 0,
    }
}

/// Converts the eight bytes of `word` to ASCII lowercase at the same time, without branches.
///
/// Adding `0x80 - n` to a 7-bit value sets its top bit exactly if the value is at least `n`. A byte
/// is an uppercase letter if it is at least `A` but not at least `Z + 1`.
#[inline]
const fn to_lowercase(word: u64) -> u64 {
    const EACH: u64 = 0x0101_0101_0101_0101;
    let low = word & (EACH * 0x7f);
    let from_a = low + EACH * (0x80 - b'A' as u64);
    let beyond_z = low + EACH * (0x7f - b'Z' as u64);
    let ascii = !word & (EACH * 0x80);
    let capitals = ascii & (from_a ^ beyond_z);
    // `capitals` has bit 7 set in each uppercase byte. Shifting it to bit 5 gives the bit that
    // makes an ASCII letter lowercase.
    word | (capitals >> 2)
}

#[cfg(test)]
mod tests {
    use std::format;
    use std::vec::Vec;

    use super::*;
    use crate::entries::TABLE;

    #[test]
    fn lookup_finds_every_command_by_uppercase_name() {
        for spec in TABLE.commands() {
            let upper = spec.name.to_ascii_uppercase();
            assert_eq!(
                TABLE.lookup(upper.as_bytes()).map(|found| found.name),
                Some(spec.name)
            );
        }
    }

    #[test]
    fn command_table_indexes_are_unique_and_contiguous() {
        let all = TABLE
            .commands()
            .flat_map(|spec| core::iter::once(spec).chain(spec.subcommands));
        let mut numbers: Vec<usize> = all.map(|spec| TABLE.number_of(spec)).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, (0..COMMAND_COUNT).collect::<Vec<_>>());
    }

    #[test]
    fn lookup_of_empty_truncated_or_extended_name_finds_nothing() {
        for spec in TABLE.commands() {
            let longer = format!("{}~", spec.name);
            assert!(TABLE.lookup(longer.as_bytes()).is_none(), "{longer}");
        }
        for name in [&b""[..], b"\0", b"g", b"get ", b"GE\x54\0", &[0xff; 4000]] {
            assert!(TABLE.lookup(name).is_none());
        }
    }

    #[test]
    fn fewer_than_10_percent_of_command_names_collide_in_the_lookup_table() {
        let direct = TABLE.commands().filter(|spec| {
            let first = &TABLE.names().0[PackedName::new(spec.name.as_bytes()).hash() % SIZE];
            first
                .as_ref()
                .is_some_and(|found| core::ptr::eq(found.command, *spec))
        });
        let all = TABLE.commands().count();
        assert!(
            direct.count() * 10 > all * 9,
            "too many hash collisions among {all} command names"
        );
    }

    #[test]
    fn lowercasing_eight_bytes_at_once_changes_only_ascii_uppercase_letters() {
        for byte in 0..=u8::MAX {
            let word = to_lowercase(u64::from_le_bytes([
                byte, b'A', 0xff, b'z', b'Z', 0, 0x80, byte,
            ]));
            let lower = byte.to_ascii_lowercase();
            assert_eq!(
                word.to_le_bytes(),
                [lower, b'a', 0xff, b'z', b'z', 0, 0x80, lower]
            );
        }
    }

    #[test]
    fn lookup_rejects_name_with_any_one_byte_changed_except_for_case() {
        for spec in TABLE.commands() {
            for at in 0..spec.name.len() {
                for byte in 0..=u8::MAX {
                    let mut name = spec.name.as_bytes().to_vec();
                    name[at] = byte;
                    let is_equal = TABLE
                        .lookup(&name)
                        .is_some_and(|found| found.name == spec.name);
                    assert_eq!(
                        is_equal,
                        name.eq_ignore_ascii_case(spec.name.as_bytes()),
                        "{}",
                        name.escape_ascii()
                    );
                }
            }
        }
    }
}
