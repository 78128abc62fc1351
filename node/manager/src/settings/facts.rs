//! The node's facts in the terms of the protocol.

use shoal_settings::distribution::{Electorate, Facts, RecordFacts, Revision};
use shoal_slots::Role;

use crate::context::Context;

/// The register that names the committed document.
pub(super) const REGISTER: &str = "settings";
/// The register with the cluster ID.
const CLUSTER_REGISTER: &str = "cluster";

pub(super) fn read(cx: &Context) -> Facts {
    let registered = cx.facts.register(CLUSTER_REGISTER).and_then(|it| it.value);
    let registered = registered.as_deref().map(String::from_utf8_lossy);
    let (id, electorate) = match &registered {
        Some(value) => match value.strip_suffix(" new") {
            Some(id) => (Some(id), Electorate::Voters),
            None => (Some(&**value), Electorate::Members),
        },
        None => (None, Electorate::Undecided),
    };
    let mut facts = Facts::default();
    // A node that has been met into another cluster must not exchange documents with it.
    facts.cluster = (cx.shared.cluster_id.clone()).filter(|own| id.is_none_or(|it| it == own));
    facts.record = cx.facts.record.as_ref().map(|record| {
        let register = record.register(REGISTER);
        let (id, version) = (record.id(), record.stamp().version);
        let position = shoal_record::Position { id, version };
        let mut facts = RecordFacts::new(position, register.version);
        // No document has the default revision, so an invalid value keeps a starting node closed.
        let revision = |value: &[u8]| Revision::from_register(value).unwrap_or_default();
        facts.committed = register.value.as_deref().map(revision);
        facts.voters = cx.facts.voters().collect();
        if !cx.facts.is_forgotten {
            facts.online_voters = cx.facts.online_voters.iter().copied().collect();
        }
        facts.is_unknown = cx.facts.is_forgotten || cx.facts.unaware_voters > 0;
        facts.is_changing_voters = cx.facts.is_changing_voters;
        facts.electorate = electorate;
        facts
    });
    let nodes = cx.facts.view.nodes();
    let reachable = nodes.iter().filter(|it| !it.failing && !it.suspected);
    facts.members = nodes.iter().map(|it| it.id).collect();
    facts.reachable = reachable.map(|it| it.id).chain([cx.my_id()]).collect();
    facts.arbiters = cx.facts.arbiters.iter().copied().collect();
    facts.is_primary = is_primary(cx);
    facts
}

pub(super) fn is_primary(cx: &Context) -> bool {
    cx.facts.view.my_role() == Role::Primary
}

/// Returns what a record without a document is waiting for, as far as every member can tell.
pub(super) fn reason_without_document(cx: &Context) -> Option<String> {
    let Some(register) = cx.facts.register(REGISTER) else {
        return Some("the cluster has no voters".into());
    };
    let publisher = cx.facts.online_voters.first();
    (register.value.is_none()).then(|| match publisher.filter(|_| cx.facts.has_majority()) {
        Some(node) => format!("node {node} has yet to compare the settings of all members"),
        None => "a majority of the voters are offline".into(),
    })
}
