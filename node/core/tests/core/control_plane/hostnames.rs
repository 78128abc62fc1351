//! `CLUSTER MEET` with hostnames, which the driver resolves asynchronously.

use std::net::IpAddr;

use shoal_core::{ControlEvent, ControlPlane, Lookup, ToData};

use super::request;
use crate::support::{START, config};

fn plane() -> ControlPlane {
    ControlPlane::new(config("cluster-enabled yes"), None, 1, START).expect("starts")
}

/// Sends `CLUSTER MEET`. Returns the requested DNS lookup and the immediate reply, if any.
fn meet(plane: &mut ControlPlane, args: &[&str]) -> (Option<Lookup>, Option<String>) {
    plane.handle_data(START, request("meet", args));
    let events = std::iter::from_fn(|| plane.poll_event());
    let lookup = events.filter_map(|event| match event {
        ControlEvent::LookUp(lookup) => Some(lookup),
        _ => None,
    });
    let lookup = lookup.last();
    (lookup, answer(plane))
}

fn answer(plane: &mut ControlPlane) -> Option<String> {
    let messages = std::iter::from_fn(|| plane.poll_to_data());
    let replies = messages.filter_map(|message| match message {
        ToData::AdminReply { reply, .. } => String::from_utf8(reply).ok(),
        _ => None,
    });
    replies.last()
}

#[test]
fn meet_with_hostname_replies_after_dns_lookup() {
    let mut plane = plane();
    let (lookup, early) = meet(&mut plane, &["db1.example", "7000"]);
    assert_eq!(early, None);
    let lookup = lookup.expect("a name to look up");
    assert_eq!(lookup.host(), "db1.example");
    let ips = ["10.0.0.1", "10.0.0.2"].map(|ip| ip.parse::<IpAddr>().expect("an address"));
    plane.handle_lookup_result(START, &lookup, Ok(&ips));
    assert_eq!(answer(&mut plane).as_deref(), Some("+OK\r\n"));
    let met = plane.gossip().nodes().filter(|node| node.handshake);
    let met: Vec<_> = met.map(|node| node.address.clone()).collect();
    assert!(
        ips.iter()
            .all(|ip| met.iter().any(|at| at.ip == ip.to_string()))
    );
    assert!(
        met.iter()
            .all(|at| (at.port, at.bus_port) == (7000, 17_000))
    );

    let (lookup, _) = meet(&mut plane, &["nowhere", "7000"]);
    plane.handle_lookup_result(START, &lookup.expect("a name"), Err("not known"));
    let refusal = "-ERR Invalid node address specified: nowhere:7000\r\n";
    assert_eq!(answer(&mut plane).as_deref(), Some(refusal));
}

#[test]
fn meet_with_invalid_hostname_fails_without_lookup() {
    for host in ["10.0.0.256", "a b", "1.2"] {
        let refusal = format!("-ERR Invalid node address specified: {host}:7000\r\n");
        assert_eq!(meet(&mut plane(), &[host, "7000"]), (None, Some(refusal)));
    }
}
