//! Command lookup by name, using a hash table built at compile time. A lookup takes one hash and
//! usually one comparison, and never allocates.

use crate::command::Command;
use crate::rows::NUMBERS;

/// Number of hash table buckets: a power of two, several times the number of commands.
const SIZE: usize = 1024;

/// A hash table from name to command, using open addressing with linear probing.
#[derive(Debug)]
pub(crate) struct Names<H: 'static>([Option<Bucket<H>>; SIZE]);

#[derive(Debug)]
struct Bucket<H: 'static> {
    name: Folded,
    command: &'static Command<H>,
}

/// A lowercase name, packed for fast comparison as its length and its first and last eight bytes.
/// Names longer than 16 bytes also need a full comparison.
#[derive(Clone, Copy, Debug)]
struct Folded {
    first: u64,
    last: u64,
    len: usize,
}

impl<H> Names<H> {
    /// Builds the table. `home` is the static that will hold `commands`; entries point into it.
    pub(crate) const fn new(
        commands: &[Command<H>; NUMBERS],
        home: &'static [Command<H>; NUMBERS],
    ) -> Self {
        let mut buckets = [const { None }; SIZE];
        let (mut number, mut used) = (0, 0);
        while number < NUMBERS {
            let name = Folded::new(commands[number].name.as_bytes());
            let mut at = name.hash();
            while buckets[at % SIZE].is_some() {
                at += 1;
            }
            let command = &home[number];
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
        let folded = Folded::new(name);
        let mut at = folded.hash();
        // The table is never full, so probing always reaches an empty bucket.
        while let Some(bucket) = &self.0[at % SIZE] {
            if bucket.name.same(folded)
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

impl Folded {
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
    const fn same(self, other: Self) -> bool {
        self.first == other.first && self.last == other.last && self.len == other.len
    }

    #[inline]
    const fn hash(self) -> usize {
        // An odd multiplier, found by search, that distributes the Redis 7.2 command names well.
        const SPREAD: u64 = 0xa8b3_b3de_efbf_fa3d;
        let word = self.first ^ self.last.rotate_left(29) ^ self.len as u64;
        (word.wrapping_mul(SPREAD) >> 54) as usize
    }
}

/// Packs fewer than eight bytes into an integer that, with the length, identifies them. Four or
/// more bytes are stored as two overlapping halves.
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

/// Converts eight packed bytes to ASCII lowercase without branches.
///
/// Adding a constant to the low seven bits of a byte sets the top bit exactly if the byte reaches a
/// threshold. Uppercase letters reach the threshold `A` but not `Z + 1`.
#[inline]
const fn to_lowercase(word: u64) -> u64 {
    const EACH: u64 = 0x0101_0101_0101_0101;
    let low = word & (EACH * 0x7f);
    let from_a = low + EACH * (0x80 - b'A' as u64);
    let beyond_z = low + EACH * (0x7f - b'Z' as u64);
    let ascii = !word & (EACH * 0x80);
    let capitals = ascii & (from_a ^ beyond_z);
    // Shift each marker from bit 7 to bit 5, the ASCII case bit.
    word | (capitals >> 2)
}

#[cfg(test)]
mod tests {
    use std::format;
    use std::vec::Vec;

    use super::*;
    use crate::rows::TABLE;

    #[test]
    fn every_command_is_found_in_any_case() {
        for spec in TABLE.commands() {
            let upper = spec.name.to_ascii_uppercase();
            assert_eq!(
                TABLE.lookup(upper.as_bytes()).map(|found| found.name),
                Some(spec.name)
            );
        }
    }

    #[test]
    fn command_numbers_are_unique_and_contiguous() {
        let all = TABLE
            .commands()
            .flat_map(|spec| core::iter::once(spec).chain(spec.subcommands));
        let mut numbers: Vec<usize> = all.map(|spec| TABLE.number_of(spec)).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, (0..NUMBERS).collect::<Vec<_>>());
    }

    #[test]
    fn near_miss_names_are_not_found() {
        for spec in TABLE.commands() {
            let longer = format!("{}~", spec.name);
            assert!(TABLE.lookup(longer.as_bytes()).is_none(), "{longer}");
        }
        for name in [&b""[..], b"\0", b"g", b"get ", b"GE\x54\0", &[0xff; 4000]] {
            assert!(TABLE.lookup(name).is_none());
        }
    }

    #[test]
    fn most_commands_are_found_on_first_probe() {
        let direct = TABLE.commands().filter(|spec| {
            let first = &TABLE.names().0[Folded::new(spec.name.as_bytes()).hash() % SIZE];
            first
                .as_ref()
                .is_some_and(|found| core::ptr::eq(found.command, *spec))
        });
        let all = TABLE.commands().count();
        assert!(
            direct.count() * 10 > all * 9,
            "the hash spreads {all} names badly"
        );
    }

    #[test]
    fn to_lowercase_changes_only_uppercase_letters() {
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
    fn lookup_compares_every_byte_of_name() {
        for spec in TABLE.commands() {
            for at in 0..spec.name.len() {
                for byte in 0..=u8::MAX {
                    let mut name = spec.name.as_bytes().to_vec();
                    name[at] = byte;
                    let same = TABLE
                        .lookup(&name)
                        .is_some_and(|found| found.name == spec.name);
                    assert_eq!(
                        same,
                        name.eq_ignore_ascii_case(spec.name.as_bytes()),
                        "{}",
                        name.escape_ascii()
                    );
                }
            }
        }
    }
}
