//! How the layout of unsharded databases spreads, and how it is stored.

use shoal_gossip::shoal_slots::DatabaseLayout;
use shoal_gossip::wire::{Body, Capabilities, Extension};
use shoal_gossip::{Authority, Gossip};

use super::harness::Node;
use super::harness::draw::Draw;
use super::harness::packets::with_extensions;
use super::harness::state::ME;

const REQUIREMENT: &str = "requires unsharded-databases\n";

/// The greatest version wins. With voters, only owners pass a layout on, and a node without slots
/// takes theirs or the committed one, whatever its version.
pub fn spread(draw: Draw) {
    let mut node = Node::generate(draw, 4, |_| {});
    let has_voters = node.draw.flag();
    if has_voters {
        let voters = Authority::Record(node.ids[..1].to_vec());
        node.call(|it, now| it.set_authority(now, voters));
    }
    let (is_owner, is_joining) = (
        node.state.has_slots(ME),
        !node.state.has_slots(node.state.head(ME)),
    );
    let (mut own, mut committed) = (DatabaseLayout::default(), None);
    for _ in 0..12 {
        let (version, rest) = (
            node.draw.below(4),
            node.draw.pick(&["-/", "/", "1-3/", "0,255/2", "-/7"]),
        );
        let text = format!("{version}/{rest}");
        let layout: DatabaseLayout = text.parse().unwrap();
        let newest = move |it: DatabaseLayout| {
            if it.version > own.version || own == DatabaseLayout::default() {
                it
            } else {
                own
            }
        };
        let trusted = move |it, committed: Option<_>| match own.version > 0 && !is_owner {
            true => committed.unwrap_or(it),
            false => newest(it),
        };
        let expected = match node.draw.below(8) {
            0 => {
                node.call(|it, _| it.set_database_layout(layout));
                newest(layout)
            }
            1 => {
                committed = node.draw.maybe(|_| layout);
                node.call(|it, _| it.set_committed_database_layout(committed));
                committed.map_or(own, |it| trusted(it, committed))
            }
            2 => {
                node.gossip.forget_database_layout();
                node.call(Gossip::options_changed);
                if is_joining && own.version > 0 {
                    DatabaseLayout::default()
                } else {
                    own
                }
            }
            _ => {
                let (who, has_status, has_layout) = (
                    1 + node.draw.below(3),
                    node.draw.flag(),
                    !node.draw.one_in(4),
                );
                let status = has_status.then(|| Extension::RecordStatus("a status".into()));
                let extension = has_layout.then(|| Extension::DatabaseLayout(text.into()));
                exchange(&mut node, who, status.into_iter().chain(extension));
                let theirs = if has_layout {
                    layout
                } else {
                    DatabaseLayout::default()
                };
                match has_voters || has_status && is_joining {
                    false => newest(theirs),
                    true if node.state.has_slots(who) && (has_status || has_layout) => {
                        trusted(theirs, committed)
                    }
                    true => own,
                }
            }
        };
        assert_eq!(
            node.has_synced(),
            std::mem::replace(&mut own, expected) != expected
        );
        assert_eq!(
            (node.gossip.database_layout(), node.view.databases()),
            (&own, &own)
        );
        assert_eq!(exchange(&mut node, 1, []), (own.version > 0).then_some(own));
    }

    let stored = if own.version > 0 {
        own
    } else {
        DatabaseLayout::default()
    };
    let mut restarted = node.check_restart();
    assert_eq!(*restarted.database_layout(), stored);
    assert_eq!(node.file.contains(REQUIREMENT), stored.is_used());
    let damaged = node.file.replace("databaseLayout ", "databaseLayout x");
    assert_eq!(
        restarted.restore_database_layout(&damaged).is_err(),
        stored.version > 0
    );
    let missing = node.file.replace("databaseLayout", "future");
    assert_eq!(
        restarted.restore_database_layout(&missing).is_err(),
        stored.is_used()
    );
    node.call(|it, now| it.reset(now, false, false)).unwrap();
    assert_eq!(*node.gossip.database_layout(), DatabaseLayout::default());
}

/// Delivers a PING, and returns the layout in its answer.
fn exchange(
    node: &mut Node,
    who: usize,
    extensions: impl IntoIterator<Item = Extension>,
) -> Option<DatabaseLayout> {
    let (link, mut header) = (node.inbound(who), node.header(who));
    header.abilities = Capabilities::VOTERS;
    node.receive(link, header, Body::Ping(with_extensions(extensions)));
    let extensions = &node.sent[0].packet.body.heartbeat().unwrap().extensions;
    extensions.iter().find_map(|extension| match extension {
        Extension::DatabaseLayout(text) => Some(
            str::from_utf8(text)
                .unwrap()
                .trim_end_matches('\0')
                .parse()
                .unwrap(),
        ),
        _ => None,
    })
}
