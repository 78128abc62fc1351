//! Fuzzes the parsers of nodes.conf and of CLUSTER NODES replies. Parsed input must round-trip.
//!
//! Each input also seeds a generated file, which must be parsed exactly.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/nodes_conf.rs"]
mod generated;

use libfuzzer_sys::fuzz_target;
use shoal_gossip::nodes_conf::{LineForm, NodeLine, NodesConf, parse_nodes};

fuzz_target!(|text: &str| {
    generated::check(&mut draw::Draw::new(text.as_bytes()));
    if let Ok(conf) = NodesConf::parse(text) {
        assert_eq!(NodesConf::parse(&conf.to_string()), Ok(conf));
    }
    for node in parse_nodes(text).unwrap_or_default() {
        let mut plain = node.clone();
        plain.aux = Default::default();
        let line = node.display(LineForm::ClusterNodes).to_string();
        assert_eq!(NodeLine::parse(&line, 1), Ok(plain));
    }
});
