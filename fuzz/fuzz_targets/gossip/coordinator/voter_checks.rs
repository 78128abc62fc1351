//! The rules of voter mode and of synchronous replication that involve all nodes.

use shoal_coordinator::Coordinator;
use shoal_gossip::Authority;
use shoal_record::{Agreement, Phase, SyncEntry};

use super::SIZE;
use super::checks::SLOT;
use super::data::DataPlane;
use super::members::{PRIMARIES, id};
use super::record_history::RecordHistory;
use super::stream::Clients;

/// The coordinator of each node that is running, and the data plane of each node.
pub type Nodes<'a> = [(Option<&'a Coordinator>, &'a DataPlane); SIZE];

#[derive(Clone, Default)]
pub struct VoterHistory {
    records: RecordHistory,
    /// The clients of the shard that owns [`SLOT`].
    pub clients: Clients,
}

pub fn agreement_of(coordinator: &Coordinator) -> &Agreement {
    coordinator.voters().unwrap().agreement()
}

impl VoterHistory {
    /// Checks all nodes after `node` has handled an input.
    pub fn check(&mut self, node: usize, nodes: &Nodes<'_>) {
        let coordinator = nodes[node].0.unwrap();
        let (agreement, gossip) = (agreement_of(coordinator), coordinator.gossip());
        assert_eq!(
            agreement.is_bound(),
            *gossip.authority() != Authority::Gossip,
            "the authority of node {node} contradicts its binding"
        );
        if let Some(record) = agreement.record() {
            self.records.note_committed(record);
            assert!(
                record.phase() != Phase::Enabled || gossip.slot_owner(SLOT) == record.owner(SLOT),
                "node {node} has another slot owner than its record"
            );
        }
        if self.records.latest().is_none() {
            return;
        }
        let running = (0..SIZE).filter_map(|it| Some((id(it), agreement_of(nodes[it].0?))));
        self.records.check_members(&running.collect::<Vec<_>>());

        let Some(entry) = self.sync_entry() else {
            return;
        };
        for (node, (_, data)) in nodes.iter().enumerate() {
            assert!(
                self.clients.missing_from(&data.stream) == 0
                    || !is_electable(entry, node, data) && !leads(entry, data),
                "the primary or electable node {node} lacks an acknowledged write"
            );
        }
    }

    /// Checks that a node proposes its promotion as the newest copy only if no member is electable,
    /// and if neither a member nor a node that it can reach has more acknowledged writes.
    pub fn check_newest_copy(&mut self, chosen: usize, nodes: &Nodes<'_>) {
        if (1..PRIMARIES).contains(&chosen) {
            return;
        }
        let (coordinator, own) = (nodes[chosen].0.unwrap(), nodes[chosen].1);
        let shard = own.driver.as_ref().unwrap().node.shard();
        for (node, (_, data)) in nodes.iter().enumerate() {
            let listed = shard.members.get(&id(node)).copied();
            assert!(
                listed.is_none() || listed != data.incarnation(),
                "node {chosen} overrides the electable member {node}"
            );
            let is_alive = coordinator.gossip().node(&id(node)).unwrap().is_alive();
            let missing = |data: &DataPlane| self.clients.missing_from(&data.stream);
            assert!(
                listed.is_none() && !is_alive || missing(own) <= missing(data),
                "node {chosen} overrides the newer copy of node {node}"
            );
        }
        self.clients.accept_loss = true;
    }

    /// Returns an error unless all nodes have the same record or none, and the shard has a primary
    /// that leads if it has an electable member.
    pub fn agreement(&self, nodes: &Nodes<'_>) -> Result<(), String> {
        let records = nodes.map(|(it, _)| agreement_of(it.unwrap()).record());
        let stamps = records.map(|it| it.map(|it| (it.id(), it.stamp(), it.phase())));
        if stamps != [stamps[0]; SIZE] || matches!(stamps[0], Some((.., Phase::Enabling))) {
            return Err(format!("the nodes have the records {stamps:?}"));
        }
        if let Some(entry) = self.sync_entry().filter(|_| records[0].is_some())
            && (0..SIZE).any(|node| is_electable(entry, node, nodes[node].1))
            && !nodes.iter().any(|(_, data)| leads(entry, data))
        {
            return Err(format!("no member of {entry:?} leads"));
        }
        Ok(())
    }

    fn sync_entry(&self) -> Option<&SyncEntry> {
        let record = self.records.latest()?;
        record.sync_entry(&record.owner(SLOT)?)
    }
}

fn is_electable(entry: &SyncEntry, node: usize, data: &DataPlane) -> bool {
    (data.incarnation()).is_some_and(|it| entry.contains(&id(node), it))
}

fn leads(entry: &SyncEntry, data: &DataPlane) -> bool {
    (data.driver.as_ref()).is_some_and(|it| it.leads_in(entry.epoch))
}
