//! Node selectors, such as `1-3,5` for nodes by number and `p2` for the current primary of shard 2.

use core::fmt;
use std::collections::BTreeSet;

use shoal_simnet::HostId;

use crate::world::World;

/// A set of nodes in a scenario. Node 1 has the address 10.0.0.1.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Nodes {
    hosts: BTreeSet<HostId>,
    /// The shards whose current primaries are included, numbered from 1.
    shards: BTreeSet<u16>,
}

impl Nodes {
    /// Selects the primary of a shard at the time the action runs. Shards are numbered from 1.
    #[must_use]
    pub fn primary_of(shard: u16) -> Self {
        Self {
            hosts: BTreeSet::new(),
            shards: [shard].into(),
        }
    }

    /// Parses a selector for a cluster of `count` nodes.
    pub(super) fn parse(text: &str, count: u32) -> Result<Self, String> {
        let mut nodes = Self::default();
        for part in text.split(',') {
            if let Some(shard) = part.strip_prefix('p') {
                let shard = shard.parse().ok().filter(|shard| *shard > 0);
                nodes.shards.insert(
                    shard.ok_or_else(|| {
                        format!("invalid shard {part:?}; expected p1, p2 and so on")
                    })?,
                );
                continue;
            }
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = (number(first, count)?, number(last, count)?);
            if last < first {
                return Err(format!("node range {part:?} ends before it begins"));
            }
            nodes.hosts.extend((first - 1..last).map(HostId));
        }
        Ok(nodes)
    }

    pub(crate) fn in_world(&self, world: &World) -> BTreeSet<HostId> {
        let primaries = self
            .shards
            .iter()
            .filter_map(|shard| world.primary_of(*shard));
        primaries.chain(self.hosts.iter().copied()).collect()
    }

    /// Returns `true` if no node or shard is selected.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty() && self.shards.is_empty()
    }

    /// Returns whether the selector lists `host` by its node number. Shard selectors such as `p2`
    /// are ignored.
    pub(super) fn names(&self, host: HostId) -> bool {
        self.hosts.contains(&host)
    }

    /// Splits the selected nodes into two halves. Returns `None` if fewer than two are selected.
    pub(super) fn halves(&self) -> Option<[Self; 2]> {
        let (mut one, mut other) = (Self::default(), Self::default());
        let middle = (self.hosts.len() + self.shards.len()) / 2;
        for (index, host) in self.hosts.iter().enumerate() {
            let half = if index < middle { &mut one } else { &mut other };
            half.hosts.insert(*host);
        }
        for (index, shard) in (self.hosts.len()..).zip(&self.shards) {
            let half = if index < middle { &mut one } else { &mut other };
            half.shards.insert(*shard);
        }
        (middle > 0).then_some([one, other])
    }
}

fn number(text: &str, count: u32) -> Result<u32, String> {
    match text.parse() {
        Ok(number) if (1..=count).contains(&number) => Ok(number),
        Ok(_) => Err(format!(
            "node {text} does not exist; the cluster has {count} nodes"
        )),
        Err(_) => Err(format!("{text:?} is not a node number")),
    }
}

impl From<HostId> for Nodes {
    fn from(host: HostId) -> Self {
        [host].into_iter().collect()
    }
}

impl FromIterator<HostId> for Nodes {
    fn from_iter<I: IntoIterator<Item = HostId>>(hosts: I) -> Self {
        Self {
            hosts: hosts.into_iter().collect(),
            shards: BTreeSet::new(),
        }
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut hosts = self.hosts.iter().map(|host| host.0 + 1).peekable();
        let mut comma = "";
        while let Some(first) = hosts.next() {
            let mut last = first;
            while let Some(next) = hosts.next_if_eq(&(last + 1)) {
                last = next;
            }
            write!(f, "{comma}{first}")?;
            if last > first {
                write!(f, "-{last}")?;
            }
            comma = ",";
        }
        for shard in &self.shards {
            write!(f, "{comma}p{shard}")?;
            comma = ",";
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_round_trips_through_text() {
        for text in ["1", "1-3", "2,4-6,9", "1-10", "p1", "3,p1,p12"] {
            let nodes = Nodes::parse(text, 10).expect("the selector is valid");
            assert_eq!(nodes.to_string(), text);
        }
        let nodes = Nodes::parse("3,1,2,2-4", 10).expect("the selector is valid");
        assert_eq!(nodes.to_string(), "1-4");
    }

    #[test]
    fn invalid_selector_is_rejected() {
        for text in [
            "0",
            "11",
            "1-4000000000",
            "",
            "1,",
            "a",
            "3-2",
            "-1",
            "1-2-3",
            "p",
            "p0",
        ] {
            assert!(Nodes::parse(text, 10).is_err(), "{text}");
        }
    }

    #[test]
    fn node_selection_can_be_split_into_two_disjoint_halves() {
        let nodes = Nodes::parse("1-3,p1,p2", 10).expect("the selector is valid");
        let halves = nodes
            .halves()
            .map(|halves| halves.map(|half| half.to_string()));
        assert_eq!(halves, Some(["1-2".into(), "3,p1,p2".into()]));
        assert_eq!(Nodes::primary_of(1).halves(), None);
    }
}
