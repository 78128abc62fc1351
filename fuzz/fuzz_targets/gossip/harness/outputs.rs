//! The rules that relate the outputs of any call to the change of state: a driver that relies on
//! the events alone must miss nothing, and must be told nothing that did not happen.

use shoal_gossip::shoal_slots::ViewNode;
use shoal_gossip::{Event, NodeId, Role};

use super::Node;
use super::state::{ME, State, indices, slot};

pub fn check(node: &Node, before: &State) {
    let (after, events) = (&node.state, &node.events);
    assert_eq!(*node.gossip.stats(), node.stats);
    check_view(node);
    for who in 1..node.ids.len() {
        check_member_events(node, before, who);
    }
    if before == after {
        return;
    }

    // A flag that changes from FAIL to PFAIL is about to be decided again.
    let mut saved = before.saved();
    for (who, _) in after
        .iter()
        .filter(|(who, it)| it.is_suspected && before.knows(*who))
    {
        saved.get_mut(who).is_failed = false;
    }
    let is_saved = matches!(events.first(), Some(Event::ConfigChanged { .. }));
    assert!(
        is_saved || saved == after.saved(),
        "unsaved: {before:?} {after:?}"
    );
    let promises = |it: &State| (it.get(ME).epoch, it.get(ME).primary, it.last_vote);
    assert!(node.has_synced() || promises(before) == promises(after));

    let primary = after.get(ME).primary;
    if let Some(primary) = primary.filter(|_| primary != before.get(ME).primary) {
        let primary = node.ids[primary];
        assert!(events.contains(&Event::BecomeReplicaOf { primary }));
    } else {
        let address = |state: &State| primary.and_then(|it| state.get(it).address.clone());
        let has_moved = address(after).is_some() && address(after) != address(before);
        assert_eq!(events.contains(&Event::PrimaryAddressChanged), has_moved);
    }
}

fn check_member_events(node: &Node, before: &State, who: usize) {
    let (old, new, id) = (
        &before.members[who],
        &node.state.members[who],
        node.ids[who],
    );
    let count = |event: fn(NodeId) -> Event| {
        let event = event(id);
        node.events.iter().filter(|it| **it == event).count()
    };
    assert_eq!(
        count(Event::NodeAdded),
        usize::from(old.is_none() && new.is_some())
    );
    assert_eq!(
        count(Event::NodeRemoved),
        usize::from(old.is_some() && new.is_none())
    );
    let (Some(old), Some(new)) = (old, new) else {
        return;
    };
    let is_rechecked = old.is_failed && new.is_suspected && count(Event::NodeRecovered) == 0;
    assert_eq!(
        usize::from(old.is_failed && !is_rechecked) + count(Event::NodeFailed),
        usize::from(new.is_failed) + count(Event::NodeRecovered),
    );
    let has_new_role = old.role != new.role || new.primary.is_some() && old.primary != new.primary;
    assert_eq!(count(Event::RoleChanged), usize::from(has_new_role));
}

/// Checks the view that was built at the last `ViewChanged`.
fn check_view(node: &Node) {
    let (state, view, config) = (&node.state, &node.view, node.gossip.config());
    assert_eq!(view.state(), node.gossip.state());
    assert_eq!(view.me().id, node.ids[ME]);
    assert_eq!(view.nodes().len(), state.iter().count());
    for (who, member) in state.iter() {
        let (_, shown) = view.find(&node.ids[who]).unwrap();
        let address = member.address.clone().unwrap_or_default();
        let mut ports = [address.port, address.other_port];
        ports.rotate_left(config.tls_cluster.into());
        assert_eq!(
            (&shown.ip, [shown.port, shown.tls_port]),
            (&address.ip, ports)
        );
        assert_eq!(
            (shown.bus_port, &shown.hostname),
            (address.bus_port, &member.hostname)
        );
        assert_eq!(
            (shown.failing, shown.suspected),
            (member.is_failed, member.is_suspected)
        );
        assert_eq!(shown.role == Role::Primary, state.is_primary(who));
        let primary = shown.primary.map(|it| view.node(it).unwrap().id);
        assert_eq!(primary, member.primary.map(|it| node.ids[it]));
    }
    let is = |shown: Option<&ViewNode>, who: Option<usize>| {
        shown.map(|it| it.id) == who.map(|it| node.ids[it])
    };
    for index in indices(!0) {
        assert!(is(view.owner(slot(index)), state.owners[index]));
        assert!(is(view.migrating(slot(index)), state.migrating[index]));
    }
}
