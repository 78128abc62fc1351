//! The replication IDs from which a dataset descends.

use core::fmt;

use shoal_replication::{History, Primary};
use shoal_slots::{Epoch, ReplId, ReplOffset};

/// The name of the RDB AUX field that holds an [`Ancestry`].
pub(crate) const ANCESTRY_AUX: &[u8] = b"shoal-ancestry";

/// The number of replication IDs that a dataset remembers.
const GENERATIONS: usize = 16;

/// The writes that a dataset includes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Ancestry {
    /// The replication IDs that the dataset has had, latest first. The data includes each ID's
    /// stream up to at least the given offset.
    ids: [Option<History>; GENERATIONS],
    /// The writes up to this offset are *settled*: too old for an ordinary failover to lose them.
    pub(crate) settled: ReplOffset,
    /// On a synchronous primary: the first and the last primary epoch of which the dataset has all
    /// committed writes.
    pub(crate) committed: Option<[Epoch; 2]>,
}

impl Ancestry {
    pub(crate) const fn latest(&self) -> Option<History> {
        self.ids[0]
    }

    /// Records that the data has reached `history`.
    pub(crate) fn record(&mut self, history: History) {
        if self.latest().is_some_and(|it| it.replid != history.replid) {
            self.ids.rotate_right(1);
        }
        self.ids[0] = Some(history);
    }

    /// Returns a copy that has [recorded](Self::record) `history`, if there is one.
    pub(crate) fn with(mut self, history: Option<History>) -> Self {
        history.into_iter().for_each(|it| self.record(it));
        self
    }

    /// Returns whether this dataset may replace `other`, whose last write ends at `last_write`.
    ///
    /// It may if it has that write. It also may if it has left their common history in a failover,
    /// and the writes that it lacks are neither settled nor acknowledged by the promoted replica.
    pub(crate) fn supersedes(&self, other: &Self, last_write: ReplOffset) -> bool {
        for (age, ancestor) in other.iter().enumerate() {
            let mut shared = self.iter().enumerate();
            if let Some((index, own)) = shared.find(|(_, it)| it.replid == ancestor.replid) {
                let is_promoted =
                    |it: &History| Primary::are_of_different_nodes(it.replid, own.replid);
                // A promotion that was no failover has also begun a history that clients have used.
                if other.iter().take(age).any(is_promoted) {
                    return false;
                }
                // Beyond the end of the common history, equal offsets denote different writes.
                let common = match age {
                    0 => own.offset,
                    _ => own.offset.min(ancestor.offset),
                };
                if common < other.settled {
                    return false;
                }
                let has_last_write = age == 0 && own.offset >= last_write;
                // Of two failovers from the same history, either may be the later one.
                let is_rival = (1..=age).any(|it| other.has_ended_in_failover(it));
                return has_last_write || self.has_ended_in_failover(index) && !is_rival;
            }
        }
        false
    }

    /// Returns whether the promotion of an up-to-date replica has ended the ID at `index`.
    fn has_ended_in_failover(&self, index: usize) -> bool {
        let next = index.checked_sub(1).and_then(|it| self.ids[it]);
        next.zip(self.ids[index])
            .is_some_and(|(next, ended)| Primary::is_successor(next.replid, ended.replid))
    }

    fn iter(&self) -> impl Iterator<Item = &History> {
        self.ids.iter().flatten()
    }

    /// Parses `<replication ID>:<offset>` pairs, separated by spaces, up to the first invalid one.
    /// The other fields follow as `name=value`, where earlier releases ignore them.
    pub(crate) fn parse(text: &str) -> Self {
        let mut pairs = text.split(' ').map_while(|pair| {
            let (replid, offset) = pair.split_once(':')?;
            Some(History {
                replid: ReplId::parse(replid.as_bytes()).ok()?,
                offset: offset.parse().ok()?,
            })
        });
        let mut ancestry = Self::default();
        for (entry, pair) in ancestry.ids.iter_mut().zip(&mut pairs) {
            *entry = Some(pair);
        }
        let field = |name| text.split(' ').find_map(|it| it.strip_prefix(name));
        ancestry.settled = field("settled=")
            .and_then(|it| it.parse().ok())
            .unwrap_or_default();
        ancestry.committed = field("committed=").and_then(|it| {
            let (first, last) = it.split_once('-')?;
            Some([Epoch(first.parse().ok()?), Epoch(last.parse().ok()?)])
        });
        ancestry
    }
}

impl fmt::Display for Ancestry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, History { replid, offset }) in self.iter().enumerate() {
            let separator = if index == 0 { "" } else { " " };
            write!(f, "{separator}{replid}:{offset}")?;
        }
        if self.settled.0 > 0 {
            write!(f, " settled={}", self.settled)?;
        }
        if let Some([first, last]) = self.committed {
            write!(f, " committed={first}-{last}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use shoal_replication::PrimaryConfig;
    use shoal_slots::Now;

    use super::*;

    #[test]
    fn successor_with_higher_offset_does_not_supersede_writes_settled_after_a_restart() {
        let mut primary = Primary::new(PrimaryConfig::default(), 1);
        let (first, restarted) = (primary.replid(), "b".repeat(40));
        primary.become_successor(Now::default());
        let successor = Ancestry::parse(&format!("{}:1000 {first}:1000", primary.replid()));
        for (settled, expected) in [(600, true), (601, false)] {
            let text = format!("{restarted}:700 {first}:600 settled={settled}");
            let supersedes = successor.supersedes(&Ancestry::parse(&text), ReplOffset(700));
            assert_eq!(supersedes, expected, "{text}");
        }
    }
}
