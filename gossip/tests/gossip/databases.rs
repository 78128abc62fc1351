//! The layout of the unsharded databases keeps earlier releases out.

use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Body, Heartbeat, MessageFlags};
use shoal_gossip::{Event, Gossip, LinkId, Notice};
use shoal_simnet::Faults;
use shoal_slots::{DatabaseLayout, Now};

use crate::common::{Cluster, T, accept, config, events, take_outputs};
use crate::crafted::{encode, header};

fn set_layout(cluster: &mut Cluster, node: usize, text: &str) -> DatabaseLayout {
    let layout = text.parse().unwrap();
    cluster.call(node, |gossip, _| gossip.set_database_layout(layout));
    cluster.run_for(T);
    layout
}

#[test]
fn older_layout_does_not_replace_a_newer_one() {
    let mut cluster = Cluster::unconnected(1, 1, Faults::default());
    let newest = set_layout(&mut cluster, 0, "2/1-15/");
    set_layout(&mut cluster, 0, "1/-/1-15");
    assert_eq!(*cluster.gossip(0).database_layout(), newest);
}

#[test]
fn node_without_support_is_refused_only_while_a_database_is_unsharded_or_closed() {
    let (old, new) = (MessageFlags::empty(), MessageFlags::UNSHARDED_DATABASES);
    for (layout, mflags, expected) in [
        ("2/1/", old, true),
        ("1/-/1", old, true),
        ("2/1/", new, false),
        ("2/0-1/", new, true),
        ("3/1/0", new, true),
        ("2/0-1/", new | MessageFlags::UNSHARDED_DATABASE_ZERO, false),
        ("4//", old, false),
    ] {
        let mut cluster = Cluster::unconnected(1, 1, Faults::default());
        set_layout(&mut cluster, 0, layout);
        let (now, link, mut header) = (cluster.clock(), LinkId(LinkId::INBOUND | 1000), header());
        header.mflags = mflags;
        let meet = Body::Meet(Heartbeat {
            gossip: Vec::new(),
            extensions: Vec::new(),
            malformed: 0,
        });
        let gossip = &mut cluster.nodes[0].gossip;
        accept(gossip, now, link, "10.0.0.9");
        gossip
            .handle_packet(now, link, &encode(header, meet))
            .unwrap();
        let is_refusal =
            |it: &Event| matches!(it, Event::Notice(Notice::LacksUnshardedDatabases { .. }));
        assert_eq!(
            events(&take_outputs(gossip)).any(is_refusal),
            expected,
            "{layout}"
        );
        assert_eq!(gossip.nodes().len() == 1, expected, "{layout}");
    }
}

#[test]
fn layout_in_a_stored_file_is_restored_and_must_not_be_missing() {
    let text = include_str!("../data/unsharded.conf");
    let conf = NodesConf::parse(text).unwrap();
    let mut gossip = Gossip::restore(config(), conf, 1, Now::default()).unwrap();
    gossip.restore_database_layout(text).unwrap();
    assert_eq!(gossip.database_layout().unsharded.to_string(), "1-3");
    let damaged = text.replace("databaseLayout", "other");
    assert!(gossip.restore_database_layout(&damaged).is_err());
}
