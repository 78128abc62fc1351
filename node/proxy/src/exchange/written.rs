//! The links on which `WAIT` finds a session's writes.
//!
//! A node relates `WAIT` to the last change that the same connection has made. The proxy cannot tell
//! which commands have changed something, so it remembers every link that has carried a write.

use core::ops::Range;

use crate::id::LinkId;
use crate::link::Links;

/// The number of replicas that have applied some writes, whether the primary has synced them, and
/// the number of replicas that have.
type Counts = [i64; 3];
const UNKNOWN: Counts = [-1; 3];

/// The links that have carried the session's writes.
#[derive(Default)]
pub(crate) struct Written {
    /// Each link, with the counts that its node has confirmed since the last write.
    links: Vec<(LinkId, Counts)>,
    /// The lowest counts of the links that can no longer be asked.
    lost: Option<Counts>,
    /// Whether a `WAIT` has fallen short because of `lost`. The next write then forgets that, because
    /// no later `WAIT` could succeed otherwise.
    is_loss_reported: bool,
    /// Whether a link may be logged in as another user than the session is now.
    pub(crate) has_former_user: bool,
}

/// The counts that one `WAIT` or `WAITAOF` asks for.
pub(crate) struct Wanted {
    kinds: Range<usize>,
    counts: Vec<i64>,
}

impl Wanted {
    /// Takes the one count of `WAIT`, or the two of `WAITAOF`.
    pub(crate) fn new(counts: &[i64]) -> Self {
        Self {
            kinds: if counts.len() == 1 { 0..1 } else { 1..3 },
            counts: counts.to_vec(),
        }
    }

    /// Returns the counts of a write that nothing has confirmed.
    pub(crate) fn none(&self) -> Vec<i64> {
        vec![0; self.kinds.len()]
    }

    pub(crate) fn is_met_by(&self, counts: &[i64]) -> bool {
        (counts.iter().zip(&self.counts)).all(|(count, wanted)| count >= wanted.max(&0))
    }

    fn part_of<'a>(&self, counts: &'a Counts) -> &'a [i64] {
        &counts[self.kinds.clone()]
    }
}

impl Written {
    #[inline]
    pub(crate) fn note(&mut self, links: &Links, id: LinkId) {
        if self.is_loss_reported {
            (self.lost, self.is_loss_reported) = (None, false);
        }
        match self.links.iter_mut().find(|it| it.0 == id) {
            Some(entry) => entry.1 = UNKNOWN,
            None => {
                self.links.push((id, UNKNOWN));
                self.give_up(|id| links.get(id).is_none());
            }
        }
    }

    /// Records the writes that the client has made before it came to the proxy.
    pub(crate) fn note_earlier(&mut self, confirmations: [u64; 3]) {
        self.lost = Some(confirmations.map(|it| i64::try_from(it).unwrap_or(0)));
    }

    pub(crate) const fn note_new_profile(&mut self) {
        self.has_former_user |= !self.links.is_empty();
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = LinkId> {
        self.links.iter().map(|it| it.0)
    }

    /// Stops asking the links that `is_lost` selects.
    pub(crate) fn give_up(&mut self, is_lost: impl Fn(LinkId) -> bool) {
        for (_, counts) in self.links.extract_if(.., |it| is_lost(it.0)) {
            let lost = self.lost.get_or_insert(counts);
            *lost = core::array::from_fn(|at| lost[at].min(counts[at]));
        }
    }

    /// Returns the links whose writes are not known to meet `wanted`. All links are returned for a
    /// command that only asks for the counts.
    pub(crate) fn links_to_ask(&self, wanted: &Wanted) -> Vec<LinkId> {
        let is_query = wanted.counts.iter().all(|it| *it <= 0);
        let links = self.links.iter();
        let open = links.filter(|it| is_query || !wanted.is_met_by(wanted.part_of(&it.1)));
        open.map(|it| it.0).collect()
    }

    /// Records a node's answer on the link `id`.
    pub(crate) fn confirm(&mut self, id: LinkId, wanted: &Wanted, counts: &[i64]) {
        for (_, known) in self.links.iter_mut().filter(|it| it.0 == id) {
            (wanted.kinds.clone().zip(counts)).for_each(|(at, count)| known[at] = *count);
        }
    }

    /// Returns the counts that hold for all writes, or `None` if there is no write.
    pub(crate) fn counts(&self, wanted: &Wanted) -> Option<Vec<i64>> {
        let all = || self.links.iter().map(|it| it.1).chain(self.lost);
        let lowest = |at: usize| Some(all().map(|it| it[at]).min()?.max(0));
        wanted.kinds.clone().map(lowest).collect()
    }

    /// Returns whether a lost link keeps `wanted` from ever being met, which the caller reports.
    pub(crate) fn report_loss(&mut self, wanted: &Wanted) -> bool {
        let is_short = (self.lost).is_some_and(|it| !wanted.is_met_by(wanted.part_of(&it)));
        self.is_loss_reported |= is_short && wanted.counts.iter().any(|it| *it > 0);
        is_short
    }
}
