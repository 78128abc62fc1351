//! The cost of relaying a request and its reply.

#![allow(missing_docs, clippy::unwrap_used)]

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use shoal_relay::{ClientState, Entry, Frame, Guest};

const CLIENTS: u64 = 50;
const REQUEST: &[u8] = b"*2\r\n$3\r\nGET\r\n$16\r\nkey:000000000001\r\n";

/// Answers every request in `frames`, and returns the frames for the entry.
fn answer(mut frames: &[u8], guests: &mut [Guest]) -> Vec<u8> {
    let mut out = Vec::new();
    while let Some(frame) = Frame::read(&mut frames).unwrap() {
        match frame {
            Frame::Input { client, bytes } => {
                let (guest, reply) = (&mut guests[client as usize], b"$3\r\nbar\r\n");
                guest.handle_input(bytes.len()).unwrap();
                let bytes = &reply[..guest.take_credit(reply.len())];
                Frame::Output { client, bytes }.write(&mut out);
                let checkpoint = Frame::Checkpoint {
                    client,
                    consumed: guest.checkpoint(0).unwrap(),
                    write_offset: 0,
                    state: &[],
                };
                checkpoint.write(&mut out);
            }
            Frame::Credit { client, len } => guests[client as usize].handle_credit(len),
            _ => {}
        }
    }
    out
}

fn round_trip(c: &mut Criterion) {
    let mut entry = Entry::default();
    entry.open_link();
    for client in 0..CLIENTS {
        entry.add(client, &ClientState::default(), Vec::new());
        entry.attach(client);
    }
    let mut guests = Vec::from_iter((0..CLIENTS).map(|_| Guest::default()));
    let mut group = c.benchmark_group("relay");
    group.throughput(Throughput::Elements(CLIENTS));
    group.bench_function("round_trip", |b| {
        b.iter(|| {
            for client in 0..CLIENTS {
                entry.return_credit(client, 0);
                entry.handle_input(client, REQUEST);
            }
            let replies = answer(&entry.take_frames(), &mut guests);
            let mut rest = &replies[..];
            while let Some(frame) = Frame::read(&mut rest).unwrap() {
                black_box(entry.handle_frame(frame).unwrap());
            }
        });
    });
    group.finish();
}

fn state(c: &mut Criterion) {
    let mut state = ClientState::default();
    (state.address, state.user) = ("192.0.2.7:50000".into(), b"app".into());
    state.channels = vec![b"news".into(); 4];
    c.bench_function("relay/state", |b| {
        b.iter(|| ClientState::decode(&black_box(&state).encode()).unwrap());
    });
}

criterion_group!(benches, round_trip, state);
criterion_main!(benches);
