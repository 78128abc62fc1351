//! Compares [`Ancestry::supersedes`] with the sets of writes that generated datasets really have.
//!
//! A dataset supersedes its earlier states. It supersedes one that has other writes only after a
//! failover, and only if none of those writes is settled. Every ancestry round-trips as text.

use std::collections::BTreeSet;

use shoal_replication::{History, Primary, PrimaryConfig};
use shoal_slots::{Epoch, NodeId, Now, ReplId, ReplOffset};

use super::ancestry::Ancestry;
use super::draw::Draw;

/// The number of replication IDs that the manual promises to remember.
const GENERATIONS: usize = 16;

/// A write, as its replication ID and the offset of its end.
type Write = (ReplId, u64);

#[derive(Clone)]
struct Dataset {
    ancestry: Ancestry,
    /// All replication IDs, the latest last.
    ids: Vec<ReplId>,
    node: usize,
    offset: u64,
    writes: BTreeSet<Write>,
    settled: BTreeSet<Write>,
    has_failed_over: bool,
}

pub(super) fn check(input: &[u8]) {
    let parsed = Ancestry::parse(&String::from_utf8_lossy(input));
    assert_eq!(Ancestry::parse(&parsed.to_string()), parsed);

    let draw = &mut Draw::new(input);
    let states = generate(draw);
    for state in &states {
        let mut ancestry = state.ancestry;
        ancestry.committed = draw.maybe(|it| [(); 2].map(|()| Epoch(it.number(u64::MAX))));
        let later_field = draw.pick(&["", " unknown=1"]);
        assert_eq!(
            Ancestry::parse(&format!("{ancestry}{later_field}")),
            ancestry
        );
        states.iter().for_each(|other| compare(state, other));
    }
}

/// Returns all states of a few primaries, each of which starts from an earlier state.
fn generate(draw: &mut Draw) -> Vec<Dataset> {
    let mut primary = Dataset {
        ancestry: Ancestry::default(),
        ids: Vec::new(),
        node: 0,
        offset: 0,
        writes: BTreeSet::new(),
        settled: BTreeSet::new(),
        has_failed_over: false,
    };
    let (mut states, forks_one_in) = (Vec::new(), draw.pick(&[2, 30]));
    for _ in 0..draw.pick(&[3, 6, GENERATIONS + 3]) {
        primary.begin_history(draw);
        states.push(primary.clone());
        for _ in 0..draw.below(4) {
            primary.advance(draw);
            states.push(primary.clone());
        }
        if draw.one_in(forks_one_in) {
            primary = draw.pick(&states);
        }
    }
    states
}

fn compare(new: &Dataset, old: &Dataset) {
    let last_write = old.writes.iter().map(|it| it.1).max().unwrap_or(0);
    let supersedes = (new.ancestry).supersedes(&old.ancestry, ReplOffset(last_write));
    let mut remembered = new.ids.iter().rev().take(GENERATIONS);
    let has_all = old.writes.is_subset(&new.writes);
    let (is_possible, is_required) = (
        has_all || new.has_failed_over && old.settled.is_subset(&new.writes),
        has_all && remembered.any(|it| Some(it) == old.ids.last()),
    );
    assert!(
        if supersedes {
            is_possible
        } else {
            !is_required
        },
        "{supersedes} for {} over {}, whose last write is {last_write}",
        new.ancestry,
        old.ancestry
    );
}

impl Dataset {
    /// Takes a new replication ID after a restart, or after the promotion of another node.
    fn begin_history(&mut self, draw: &mut Draw) {
        let mut primary = Primary::new(PrimaryConfig::default(), draw.word());
        // The ID of a successor has no random part, so only the time makes it unique.
        let now = Now {
            unix_micros: draw.word() >> 14,
            ..Now::default()
        };
        let node = draw.below(3);
        let id = NodeId::parse(node.to_string().repeat(40).as_bytes()).unwrap();
        primary.set_origin(id, now);
        match self.ids.last() {
            Some(previous) if node != self.node && draw.flag() => {
                primary.switch_replid(*previous);
                primary.become_successor(now);
                self.has_failed_over = true;
            }
            _ => primary.become_primary(now),
        }
        self.node = node;
        self.ids.push(primary.replid());
        self.record();
    }

    /// Appends a write or a `PING` to the stream, or settles all writes.
    fn advance(&mut self, draw: &mut Draw) {
        match draw.below(4) {
            0 => {
                let last_write = self.writes.iter().map(|it| it.1).max();
                self.ancestry.settled = ReplOffset(last_write.unwrap_or(0));
                self.settled.clone_from(&self.writes);
            }
            1 => self.offset += 1,
            _ => {
                self.offset += 1;
                (self.writes).insert((self.ids[self.ids.len() - 1], self.offset));
            }
        }
        self.record();
    }

    fn record(&mut self) {
        self.ancestry.record(History {
            replid: self.ids[self.ids.len() - 1],
            offset: ReplOffset(self.offset),
        });
    }
}
