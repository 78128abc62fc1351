//! Random selection of hash fields with their values.

use core::ops::ControlFlow;

use rand_core::Rng;
use shoal_rdb::listpack::Element;
use shoal_slots::UnixMillis;

use super::{HashRef, field_of};
use crate::encodings::random::{below, draw_repeating, draw_some};
use crate::entry::Entry;

pub(crate) type Pair<'h> = (Element<'h>, Element<'h>);

/// Maximum number of random draws when looking for an unexpired field. If every draw finds an
/// expired field, the whole hash is scanned instead.
const MAX_DRAWS: usize = 32;

impl<'a> HashRef<'a> {
    /// Returns a random unexpired field.
    pub(crate) fn random<R: Rng>(self, now: UnixMillis, rng: &mut R) -> Option<Pair<'a>> {
        match self {
            Self::Pack(pack) => return pack.pairs().nth(below(rng, self.len())),
            Self::Table(table) => {
                for _ in 0..MAX_DRAWS {
                    let entry = table.table().random(rng)?;
                    if let Some(pair) = pair_of(entry, now) {
                        return Some(pair);
                    }
                }
            }
            Self::Timed(_) => {}
        }
        let alive = self.alive(now);
        alive.get(below(rng, alive.len())).copied()
    }

    /// Returns all unexpired fields.
    fn alive(self, now: UnixMillis) -> Vec<Pair<'a>> {
        let mut alive = Vec::new();
        self.for_each(now, |name, value| alive.push((name, value)));
        alive
    }

    /// Draws `count` random fields with replacement and passes each, with its value, to `f`. Stops
    /// early if `f` returns `Break`.
    pub(crate) fn random_repeating<R: Rng>(
        self,
        count: u64,
        now: UnixMillis,
        rng: &mut R,
        mut f: impl FnMut(Pair<'a>) -> ControlFlow<()>,
    ) {
        match self {
            // Accessing a listpack-encoded hash by index takes linear time, so collect the fields
            // into a vector once instead of scanning for every draw.
            Self::Pack(_) | Self::Timed(_) => draw_repeating(&self.alive(now), count, rng, f),
            Self::Table(_) => {
                let mut pairs = (0..count).map_while(|_| self.random(now, rng));
                let _: ControlFlow<()> = pairs.try_for_each(&mut f);
            }
        }
    }

    /// Returns `count` distinct random fields, or all fields if there are fewer.
    pub(crate) fn random_distinct<R: Rng>(
        self,
        count: usize,
        now: UnixMillis,
        rng: &mut R,
    ) -> Vec<Pair<'a>> {
        if let Self::Table(table) = self {
            let (mut chosen, mut saw_expired) = (Vec::new(), false);
            table
                .table()
                .random_distinct(count, rng, |entry| match pair_of(entry, now) {
                    Some(pair) => chosen.push(pair),
                    None => saw_expired = true,
                });
            if !saw_expired {
                return chosen;
            }
        }
        let alive = self.alive(now);
        let len = alive.len();
        draw_some(alive.into_iter(), len, count, rng).collect()
    }
}

fn pair_of(entry: &Entry, now: UnixMillis) -> Option<Pair<'_>> {
    let field = field_of(entry).filter(|field| field.is_alive(now))?;
    Some((Element::Str(entry.key()), field.value))
}
