//! Checks how one node admits, discovers and forgets members, what it announces to them and learns
//! from them, and how it manages its connections.
//!
//! The input seeds one of several scenarios, each of which states its rule.
#![no_main]

mod announcements;
mod auth;
mod databases;
mod discovery;
mod handshake;
#[path = "../harness/mod.rs"]
mod harness;
mod links;
mod messages;

use libfuzzer_sys::fuzz_target;

use harness::draw::Draw;

const SCENARIOS: &[fn(Draw)] = &[
    announcements::receive,
    announcements::send,
    announcements::sentinel,
    auth::meet,
    databases::spread,
    discovery::address,
    discovery::blacklist,
    discovery::sample,
    handshake::admission,
    handshake::limits,
    handshake::meet,
    links::accounting,
    links::silence,
    messages::epoch_limit,
    messages::origin,
    messages::record,
    messages::repetition,
];

fuzz_target!(|data: &[u8]| {
    let mut draw = Draw::guided(data);
    draw.pick(SCENARIOS)(draw);
});
