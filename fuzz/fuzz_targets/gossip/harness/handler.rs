//! Passes each event through `Event::dispatch`, so that the rules for events also cover it.

use shoal_gossip::{
    Bytes, ClusterState, Epoch, Event, EventHandler, LinkId, NodeId, Notice, ReplOffset, SlotSet,
    UnresolvedAddress, VoteRequest,
};

/// Returns the event that corresponds to the handler's method which `event` calls.
pub fn dispatched(event: Event) -> Event {
    let mut recorder = Recorder(None);
    event.dispatch(&mut recorder);
    recorder.0.unwrap()
}

struct Recorder(Option<Event>);

macro_rules! record {
    ($($method:ident($($name:ident: $type:ty),*) => $event:expr;)*) => {$(
        fn $method(&mut self, $($name: $type),*) {
            self.0 = Some($event);
        }
    )*};
}

impl EventHandler for Recorder {
    record! {
        connect(link: LinkId, ip: String, port: u16) => Event::Connect { link, ip, port };
        close(link: LinkId) => Event::Close { link };
        look_up(target: UnresolvedAddress) => Event::LookUp(target);
        config_changed(fsync: bool) => Event::ConfigChanged { fsync };
        view_changed() => Event::ViewChanged;
        state_changed(state: ClusterState) => Event::StateChanged(state);
        node_failed(node: NodeId) => Event::NodeFailed(node);
        node_recovered(node: NodeId) => Event::NodeRecovered(node);
        role_changed(node: NodeId) => Event::RoleChanged(node);
        node_added(node: NodeId) => Event::NodeAdded(node);
        node_removed(node: NodeId) => Event::NodeRemoved(node);
        record_message(from: NodeId, message: Bytes) => Event::RecordMessage { from, message };
        record_status(from: NodeId, status: Option<Bytes>) => Event::RecordStatus { from, status };
        slots_lost(slots: Box<SlotSet>) => Event::SlotsLost(slots);
        become_replica_of(primary: NodeId) => Event::BecomeReplicaOf { primary };
        become_primary() => Event::BecomePrimary;
        primary_address_changed() => Event::PrimaryAddressChanged;
        vote_requested(request: &VoteRequest) => Event::VoteRequested(Box::new(request.clone()));
        vote_received(from: NodeId, epoch: Epoch) => Event::VoteReceived { from, epoch };
        manual_failover_requested(from: NodeId) => Event::ManualFailoverRequested { from };
        primary_paused(offset: ReplOffset) => Event::PrimaryPaused { offset };
        published(channel: Bytes, message: Bytes, shard: bool) =>
            Event::Published { channel, message, shard };
        own_id_seen(ip: String) => Event::OwnIdSeen { ip };
        notice(notice: Notice) => Event::Notice(notice);
    }
}
