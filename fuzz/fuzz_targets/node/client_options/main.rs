//! Fuzzes connection state changes (HELLO, CLIENT REPLY, CLIENT TRACKING, subscriptions,
//! transactions and RESET) interleaved with writes, on the data thread and on I/O threads.
//!
//! Output must be valid in the client's protocol version. Each command must have one reply, or none
//! if replies are off. Only subscribers may receive Pub/Sub messages.
#![no_main]

mod client;
mod commands;

use client::Client;
use commands::COMMANDS;
use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shoal_config::{Config, SetContext};
use shoal_core::{DataEvent, DataPlane};
use shoal_slots::{Instant, Now};

const CLIENTS: usize = 3;
const STEPS_MAX: usize = 200;

#[derive(Arbitrary, Debug)]
enum Step {
    /// Sends a command, given the client's index and an index into `COMMANDS`.
    Send(u8, u8),
    Reconnect(u8),
    /// Advances the clock by this many milliseconds.
    Pause(u16),
    /// Moves the client with the given index to an I/O thread that takes at most the given number
    /// of output bytes per call. Zero moves it to the data thread.
    Move(u8, u16),
}

fuzz_target!(|steps: Vec<Step>| {
    let mut now = Now {
        instant: Instant::from_micros(1_000_000),
        unix_micros: 1_767_225_600_000_000,
    };
    let mut config = Config::new();
    // Disable snapshots, because the harness has no disk.
    let changed = config.update(&[(b"save", b"")], SetContext::default());
    assert!(changed.is_ok());
    let mut plane = DataPlane::new(config, 1, now);
    let mut clients: [Client; CLIENTS] = core::array::from_fn(|_| Client::connect(&mut plane, now));
    for step in steps.iter().take(STEPS_MAX) {
        match *step {
            Step::Send(client, command) => {
                let command = COMMANDS[usize::from(command) % COMMANDS.len()];
                clients[usize::from(client) % CLIENTS].send(&mut plane, now, command);
            }
            Step::Reconnect(client) => {
                let client = &mut clients[usize::from(client) % CLIENTS];
                plane.handle_closed(now, client.id());
                *client = Client::connect(&mut plane, now);
            }
            Step::Move(client, chunk_size) => {
                clients[usize::from(client) % CLIENTS].move_to_thread(chunk_size.into());
            }
            Step::Pause(millis) => {
                let micros = u64::from(millis) * 1000;
                now.instant = Instant::from_micros(now.instant.as_micros() + micros);
                now.unix_micros += micros;
                plane.handle_timeout(now);
            }
        }
        drain(&mut plane, now, &mut clients);
    }
});

/// Drains the output of every client, and reconnects the clients that the server closed.
fn drain(plane: &mut DataPlane, now: Now, clients: &mut [Client]) {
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
