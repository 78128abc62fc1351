//! Clients that change how they are spoken to, while others write: HELLO, CLIENT REPLY, CLIENT TRACKING, subscriptions,
//! transactions, RESET. Each is served by the data thread, or as an I/O thread does it.
//!
//! Properties: a client reads nothing that its version of the protocol does not have; each command has one reply, or none
//! if its client wants none; and nobody hears messages without a subscription.
#![no_main]

mod client;
mod words;

use client::Client;
use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shoal_config::{Config, SetContext};
use shoal_core::{DataEvent, DataPlane};
use shoal_slots::{Instant, Now};
use words::COMMANDS;

const CLIENTS: usize = 3;
const STEPS_MAX: usize = 200;

#[derive(Arbitrary, Debug)]
enum Step {
    /// The client and the command, by their numbers.
    Say(u8, u8),
    HangUp(u8),
    /// Nothing for so many milliseconds.
    Pause(u16),
    /// The client, and its window.
    Move(u8, u16),
}

fuzz_target!(|steps: Vec<Step>| {
    let mut now = Now {
        instant: Instant::from_micros(1_000_000),
        unix_micros: 1_767_225_600_000_000,
    };
    let mut config = Config::new();
    // Nothing here has a disk.
    let changed = config.update(&[(b"save", b"")], SetContext::default());
    assert!(changed.is_ok());
    let mut plane = DataPlane::new(config, 1, now);
    let mut clients: [Client; CLIENTS] = core::array::from_fn(|_| Client::connect(&mut plane, now));
    for step in steps.iter().take(STEPS_MAX) {
        match *step {
            Step::Say(client, command) => {
                let command = COMMANDS[usize::from(command) % COMMANDS.len()];
                clients[usize::from(client) % CLIENTS].say(&mut plane, now, command);
            }
            Step::HangUp(client) => {
                let client = &mut clients[usize::from(client) % CLIENTS];
                plane.handle_closed(now, client.id());
                *client = Client::connect(&mut plane, now);
            }
            Step::Move(client, window) => {
                clients[usize::from(client) % CLIENTS].move_to_thread(window.into());
            }
            Step::Pause(millis) => {
                let micros = u64::from(millis) * 1000;
                now.instant = Instant::from_micros(now.instant.as_micros() + micros);
                now.unix_micros += micros;
                plane.handle_timeout(now);
            }
        }
        settle(&mut plane, now, &mut clients);
    }
});

/// Everybody reads; who was cut off comes back.
fn settle(plane: &mut DataPlane, now: Now, clients: &mut [Client]) {
    for client in &mut *clients {
        client.read(plane, now);
    }
    while let Some(event) = plane.poll_event() {
        let DataEvent::Close(closed) = event else {
            continue;
        };
        plane.handle_closed(now, closed);
        if let Some(client) = clients.iter_mut().find(|client| client.id() == closed) {
            *client = Client::connect(plane, now);
        }
    }
}
