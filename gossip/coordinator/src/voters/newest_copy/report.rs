//! The reports that the nodes of a vacant shard exchange, and the choice among them.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes};
use shoal_slots::{Epoch, NodeId, ReplOffset};

/// The first byte of a report. No message of the record has this format, so a release without
/// reports ignores them.
const FORMAT: u8 = 0x80;

/// The condition of a node's data.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Data {
    /// The node is electable, or may have a better copy than it can show.
    Unranked,
    Empty,
    /// The data has this `copy_epoch` and `copy_offset`.
    At(Epoch, ReplOffset),
}

/// One node's description of its data.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Report {
    /// The primary epoch of the vacant entry, which no other shard or vacancy has.
    pub(super) vacancy: Epoch,
    pub(super) data: Data,
    /// Whether the node's options allow its promotion.
    pub(super) may_lead: bool,
}

impl Report {
    pub(super) fn encode(self) -> Bytes {
        let (tag, epoch, offset) = match self.data {
            Data::Unranked => (0, 0, 0),
            Data::Empty => (1, 0, 0),
            Data::At(epoch, offset) => (2, epoch.0, offset.0),
        };
        let mut out = Vec::from([FORMAT, tag, self.may_lead.into()]);
        for number in [self.vacancy.0, epoch, offset] {
            out.put_u64(number);
        }
        out.into()
    }

    /// Decodes the result of [`Self::encode`]. Ignores trailing bytes, such as padding.
    pub(super) fn decode(input: &[u8]) -> Option<Self> {
        let (&[FORMAT, tag, may_lead], mut rest) = input.split_first_chunk()? else {
            return None;
        };
        let mut number = || rest.try_get_u64().ok();
        let (vacancy, epoch, offset) = (Epoch(number()?), Epoch(number()?), ReplOffset(number()?));
        let data = match tag {
            1 => Data::Empty,
            2 => Data::At(epoch, offset),
            _ => Data::Unranked,
        };
        Some(Self {
            vacancy,
            data,
            may_lead: may_lead == 1,
        })
    }
}

/// Returns the node to promote, or `None` if the shard must stay down. `members` are the nodes in the
/// sync set, and `running` are the nodes of the shard that are not flagged `PFAIL` or `FAIL`.
pub(super) fn choose(
    reports: &BTreeMap<NodeId, Report>,
    members: &[NodeId],
    running: &[NodeId],
) -> Option<NodeId> {
    let is_ranked = |node| {
        reports
            .get(node)
            .is_some_and(|it| it.data != Data::Unranked)
    };
    if !members.iter().all(is_ranked) {
        return None;
    }
    // A replica that has survived outside the set can be ahead of every member's files.
    if !running.iter().all(is_ranked) {
        return None;
    }
    let ranks = reports
        .iter()
        .filter_map(|(node, report)| match report.data {
            Data::At(epoch, offset) => Some((epoch, offset, report.may_lead, *node)),
            Data::Unranked | Data::Empty => None,
        });
    let (.., may_lead, node) = ranks.max()?;
    may_lead.then_some(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn report(data: Data) -> Report {
        Report {
            vacancy: Epoch(9),
            data,
            may_lead: true,
        }
    }

    const fn at(epoch: u64, offset: u64) -> Report {
        report(Data::At(Epoch(epoch), ReplOffset(offset)))
    }

    const EMPTY: Report = report(Data::Empty);
    const UNRANKED: Report = report(Data::Unranked);
    const BARRED: Report = Report {
        may_lead: false,
        ..at(2, 5)
    };

    /// Returns the index of the chosen node. The first two nodes are the members.
    fn chosen(reports: &[Report], running: usize) -> Option<usize> {
        let nodes = b"abc".map(|digit| NodeId::parse(&[digit; 40]).unwrap());
        let reports = nodes.into_iter().zip(reports.iter().copied()).collect();
        let chosen = choose(&reports, &nodes[..2], &nodes[..running])?;
        nodes.iter().position(|node| *node == chosen)
    }

    #[test]
    fn copies_rank_by_epoch_and_then_by_offset() {
        assert_eq!(chosen(&[at(2, 5), at(1, 900)], 2), Some(0));
        assert_eq!(chosen(&[at(2, 6), at(2, 5)], 2), Some(0));
        assert_eq!(chosen(&[at(1, 0), EMPTY], 2), Some(0));
        assert_eq!(chosen(&[EMPTY, EMPTY], 2), None);
    }

    #[test]
    fn choice_needs_a_rank_from_members_and_from_running_nodes() {
        assert_eq!(chosen(&[at(2, 5)], 1), None);
        assert_eq!(chosen(&[at(2, 5), UNRANKED], 2), None);
        assert_eq!(chosen(&[at(2, 5), EMPTY], 3), None);
        assert_eq!(chosen(&[at(2, 5), EMPTY, UNRANKED], 3), None);
        assert_eq!(chosen(&[at(2, 5), EMPTY, UNRANKED], 2), Some(0));
        assert_eq!(chosen(&[at(2, 5), EMPTY, at(2, 6)], 3), Some(2));
    }

    #[test]
    fn node_that_may_not_lead_blocks_only_older_copies() {
        assert_eq!(chosen(&[at(2, 4), BARRED], 2), None);
        assert_eq!(chosen(&[at(2, 5), BARRED], 2), Some(0));
    }

    #[test]
    fn report_round_trips_and_is_no_message_of_the_record() {
        for report in [at(3, u64::MAX), EMPTY, UNRANKED, BARRED] {
            let bytes = report.encode();
            assert_eq!(Report::decode(&bytes), Some(report));
            assert!(shoal_record::Message::decode(&bytes).is_err());
            assert!((0..bytes.len()).all(|len| Report::decode(&bytes[..len]).is_none()));
        }
    }
}
