//! A sorted list of ids in which one is found without touching much memory: a table of a thousand nodes is searched many
//! times for every packet, and seldom is any of it in the processor's cache then.

use alloc::vec::Vec;

use shoal_slots::NodeId;

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ids {
    ids: Vec<NodeId>,
    /// Ids are random, so their first digits divide them evenly into buckets of about one. This is where each bucket ends.
    ends: Vec<u32>,
}

/// The first four digits as a number, which never falls from one id to the next.
fn prefix(id: &NodeId) -> usize {
    let mut value = 0;
    for (digit, shift) in id.as_bytes().iter().zip([12, 8, 4, 0]) {
        if *digit > b'f' {
            return value | ((16 << shift) - 1);
        }
        // Without a branch: the processor cannot guess between digits and letters.
        value |= usize::from((digit & 15) + 9 * (digit >> 6)) << shift;
    }
    value
}

impl Ids {
    pub(crate) const fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn as_slice(&self) -> &[NodeId] {
        &self.ids
    }

    fn bucket(&self, id: &NodeId) -> usize {
        (prefix(id) * self.ends.len()) >> 16
    }

    /// Its place, or where it belongs.
    pub(crate) fn find(&self, id: &NodeId) -> Result<usize, usize> {
        let bucket = self.bucket(id);
        let end_of = |bucket| self.ends.get(bucket).map_or(0, |end: &u32| *end as usize);
        let start = bucket.checked_sub(1).map_or(0, end_of);
        let bucket = &self.ids[start..end_of(bucket)];
        // The processor guesses that it is the first, and fetches what the caller wants of it meanwhile.
        if bucket.first().is_some_and(|first| first.cmp(id).is_eq()) {
            return Ok(start);
        }
        let found = bucket.binary_search(id);
        found.map(|at| start + at).map_err(|at| start + at)
    }

    /// Adds an id where [`Self::find`] said.
    pub(crate) fn insert(&mut self, place: usize, id: NodeId) {
        if self.ends.len() <= self.ids.len() {
            self.ends.resize((2 * self.ids.len()).max(1), 0);
            for bucket in 0..self.ends.len() {
                let end = self.ids.partition_point(|id| self.bucket(id) <= bucket);
                self.ends[bucket] = u32::try_from(end).unwrap_or(u32::MAX);
            }
        }
        let bucket = self.bucket(&id);
        self.ends[bucket..].iter_mut().for_each(|end| *end += 1);
        self.ids.insert(place, id);
    }

    pub(crate) fn remove(&mut self, place: usize) {
        let id = self.ids.remove(place);
        let bucket = self.bucket(&id);
        self.ends[bucket..].iter_mut().for_each(|end| *end -= 1);
    }
}

#[cfg(test)]
mod tests {
    use rand_core::SeedableRng;
    use rand_pcg::Pcg64Mcg;

    use super::*;

    #[test]
    fn every_id_is_found_whatever_the_ids_are_like() {
        let mut rng = Pcg64Mcg::seed_from_u64(1);
        for shape in 0..5 {
            let mut ids = Ids::default();
            let mut all = Vec::new();
            for n in 0..300_u32 {
                let random = NodeId::random(&mut rng);
                let text = match shape {
                    0 => alloc::format!("{random}"),
                    1 => alloc::format!("{n:040x}"),
                    2 => alloc::format!("z{:039}", n * 7919 % 300),
                    3 => alloc::format!("{random}")
                        .replace('3', "g")
                        .replace('7', "z"),
                    _ => alloc::format!("{}{n:032}", n % 3 * 11_111_111 + 10_000_000),
                };
                let id = NodeId::parse(text.as_bytes()).unwrap();
                let place = ids.find(&id).unwrap_err();
                ids.insert(place, id);
                all.push(id);
            }
            for id in all.split_off(200) {
                ids.remove(ids.find(&id).unwrap());
            }
            assert!(ids.as_slice().is_sorted());
            for id in &all {
                let place = ids.find(id).unwrap();
                assert_eq!(ids.as_slice()[place], *id);
            }
            let stranger = NodeId::random(&mut rng);
            assert_eq!(ids.find(&stranger), ids.as_slice().binary_search(&stranger));
        }
    }
}
