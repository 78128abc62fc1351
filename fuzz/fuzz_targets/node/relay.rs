//! Fuzzes the relay protocol. Frames and states that decode survive their encoding. An entry that
//! talks to an honest host delivers each byte of input once and in order, keeps within the windows,
//! and repeats only input that was allowed to run again.
//!
//! The input is read as frames, as a state, and as a list of steps of two bytes each.
#![no_main]

use libfuzzer_sys::fuzz_target;
use shoal_relay::{CHUNK_MAX, ClientState, Entry, Event, Frame, Guest};

const CLIENT: u64 = 1;

fuzz_target!(|data: &[u8]| {
    read_as_frames(data);
    if let Ok(state) = ClientState::decode(data) {
        assert_eq!(ClientState::decode(&state.encode()), Ok(state));
    }
    let mut link = Link::new();
    for step in data.as_chunks::<2>().0.iter().take(200) {
        link.step(step[0], usize::from(step[1]).pow(2));
    }
    link.finish();
});

fn read_as_frames(mut data: &[u8]) {
    let mut entry = Entry::default();
    entry.open_link();
    entry.add(CLIENT, &ClientState::default(), vec![0; 100]);
    entry.attach(CLIENT);
    while let Ok(Some(frame)) = Frame::read(&mut data) {
        let mut bytes = Vec::new();
        frame.write(&mut bytes);
        assert_eq!(Frame::read(&mut &bytes[..]), Ok(Some(frame)));
        if entry.handle_frame(frame).is_err() {
            break;
        }
    }
    entry.close_link(|_| true);
}

/// Returns the byte at `offset` of the client's input. The host echoes what it executes.
fn byte_at(offset: usize) -> u8 {
    (offset % 251) as u8
}

/// An entry with one client, a host, and the frames between them.
#[derive(Default)]
struct Link {
    entry: Entry,
    is_closed: bool,
    typed: usize,
    echoed: usize,
    guest: Guest,
    /// The host's input that is not executed yet, and its output that is not sent yet.
    unread: Vec<u8>,
    unsent: Vec<u8>,
    to_entry: Vec<u8>,
}

impl Link {
    fn new() -> Self {
        let mut link = Self::default();
        link.entry.add(CLIENT, &ClientState::default(), Vec::new());
        link.reconnect();
        link
    }

    fn reconnect(&mut self) {
        (self.guest, self.to_entry) = Default::default();
        (self.unread, self.unsent) = Default::default();
        self.entry.open_link();
        self.entry.attach(CLIENT);
    }

    fn step(&mut self, kind: u8, len: usize) {
        match kind % 8 {
            _ if self.is_closed => {}
            0 | 1 if !self.entry.is_full(CLIENT) => {
                let bytes = Vec::from_iter((self.typed..self.typed + len).map(byte_at));
                self.entry.handle_input(CLIENT, &bytes);
                self.typed += len;
            }
            2 => self.read_at_host(),
            3 | 4 => self.execute(len),
            5 => self.read_at_entry(),
            6 => self.hand_over(),
            7 => {
                self.is_closed = !self.entry.close_link(|_| true).is_empty();
                self.reconnect();
            }
            _ => {}
        }
    }

    fn read_at_host(&mut self) {
        let bytes = self.entry.take_frames();
        let mut rest = &bytes[..];
        while let Some(frame) = Frame::read(&mut rest).unwrap() {
            match frame {
                Frame::Input { bytes, .. } => {
                    self.guest.handle_input(bytes.len()).unwrap();
                    self.unread.extend_from_slice(bytes);
                }
                Frame::Credit { len, .. } => self.guest.handle_credit(len),
                _ => {}
            }
        }
    }

    fn execute(&mut self, len: usize) {
        let (client, out) = (CLIENT, &mut self.to_entry);
        (self.unsent).extend(self.unread.drain(..len.min(self.unread.len())));
        while let len @ 1.. = self.guest.take_credit(self.unsent.len()) {
            let bytes = &self.unsent[..len];
            Frame::Output { client, bytes }.write(out);
            self.unsent.drain(..len);
        }
        if self.unsent.is_empty()
            && let Some(consumed) = self.guest.checkpoint(self.unread.len())
        {
            let (write_offset, state) = (0, &[][..]);
            Frame::Checkpoint {
                client,
                consumed,
                write_offset,
                state,
            }
            .write(out);
        }
        if let Some(limit) = self.guest.grant(0, len.is_multiple_of(2)) {
            let received = self.guest.received();
            Frame::Grant {
                client,
                received,
                limit,
            }
            .write(out);
        }
    }

    fn read_at_entry(&mut self) {
        let bytes = core::mem::take(&mut self.to_entry);
        let mut rest = &bytes[..];
        while let Some(frame) = Frame::read(&mut rest).unwrap() {
            if let Some(Event::Output { bytes, .. }) = self.entry.handle_frame(frame).unwrap() {
                assert!(
                    bytes
                        .iter()
                        .zip(self.echoed..)
                        .all(|(byte, at)| *byte == byte_at(at))
                );
                self.echoed += bytes.len();
                self.entry.return_credit(CLIENT, 0);
            }
        }
    }

    fn hand_over(&mut self) {
        let (client, out) = (CLIENT, &mut self.to_entry);
        for bytes in self.unsent.chunks(CHUNK_MAX) {
            Frame::Output { client, bytes }.write(out);
        }
        for bytes in self.unread.chunks(CHUNK_MAX) {
            Frame::Unread { client, bytes }.write(out);
        }
        let (received, state) = (self.guest.received(), &ClientState::default().encode());
        Frame::Release {
            client,
            received,
            state,
        }
        .write(out);
        self.read_at_entry();
        self.entry.handle_handover();
        assert!(self.entry.close_link(|_| false).is_empty());
        self.reconnect();
    }

    /// Checks that no window stays closed.
    fn finish(&mut self) {
        let mut idle_rounds = 0;
        while !self.is_closed && self.echoed < self.typed {
            let before = self.echoed;
            self.read_at_host();
            self.execute(usize::MAX);
            self.read_at_entry();
            idle_rounds = if self.echoed > before {
                0
            } else {
                idle_rounds + 1
            };
            assert!(idle_rounds < 3);
        }
    }
}
