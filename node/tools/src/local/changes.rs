//! Describes the difference between two replies to `CLUSTER NODES`, with the nodes' ports as names.

use std::collections::BTreeMap;

use shoal_observer::reply::Topology;
use shoal_observer::{Event, Snapshot};
use shoal_slots::NodeId;

/// The last known port of each member. A member loses its address when a wiped node takes its port.
#[derive(Default)]
pub(super) struct Changes(BTreeMap<NodeId, u16>);

impl Changes {
    /// Returns a line for each failure, promotion and change of membership.
    pub(super) fn between(&mut self, before: &Topology, after: &Topology) -> Vec<String> {
        self.0.retain(|id, _| before.contains_key(id));
        let lines = before.values().chain(after.values());
        let lines = lines.filter(|line| line.port != 0);
        self.0.extend(lines.map(|line| (line.id, line.port)));

        // A forgotten node must not appear to have recovered.
        let snapshot = |view: &Topology| {
            let lines = view.values().filter(|line| after.contains_key(&line.id));
            let mut snapshot = Snapshot::default();
            snapshot.nodes = lines.map(|line| (line.id, line.into())).collect();
            snapshot
        };
        let mut texts = Vec::new();
        for (kind, ids) in snapshot(after).changes_since(&snapshot(before)) {
            let mut names = Vec::from_iter(ids.iter().map(|id| self.name(*id, after)));
            names.sort();
            texts.push(Event::new(0, kind, names, "").to_string());
        }
        for line in after.values() {
            let (name, old) = (self.name(line.id, after), before.get(&line.id));
            if old.is_none() {
                texts.push(format!("{name} has joined the cluster"));
            }
            if let Some(primary) = line.primary
                && old.is_none_or(|old| old.primary != line.primary)
            {
                texts.push(format!(
                    "{name} is a replica of {}",
                    self.name(primary, after)
                ));
            }
        }
        let gone = before.keys().filter(|id| !after.contains_key(id));
        texts.extend(gone.map(|id| format!("{} is no longer a member", self.name(*id, after))));
        texts
    }

    fn name(&self, id: NodeId, view: &Topology) -> String {
        let Some(port) = self.0.get(&id) else {
            return id.to_string();
        };
        let has_address = view.get(&id).is_some_and(|line| line.port != 0);
        match !has_address && view.values().any(|line| line.port == *port) {
            true => format!("the former {port}"),
            false => port.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(lines: &[(u8, &str, &str)]) -> Topology {
        let line = |(id, address, role): &(u8, &str, &str)| {
            format!(
                "{} {address} {role} 0 0 1 connected\n",
                id.to_string().repeat(40)
            )
        };
        Topology::parse(&String::from_iter(lines.iter().map(line))).unwrap()
    }

    #[test]
    fn wiped_node_and_its_former_id_are_told_apart() {
        let replica = format!("slave {}", "1".repeat(40));
        let primary = (1, "127.0.0.1:7000@17000", "myself,master -");
        let new = (3, "127.0.0.1:7001@17001", &*replica);
        let lost = replica.replace("slave", "slave,fail,noaddr");
        let views = [
            view(&[primary, (2, new.1, &replica)]),
            view(&[primary, (2, ":0@0", &lost), new]),
            view(&[primary, new]),
        ];
        let mut changes = Changes::default();
        let texts = views
            .windows(2)
            .flat_map(|it| changes.between(&it[0], &it[1]));
        let expected = [
            "marked as failed: the former 7001",
            "7001 has joined the cluster",
            "7001 is a replica of 7000",
            "the former 7001 is no longer a member",
        ];
        assert_eq!(Vec::from_iter(texts), expected);
    }
}
