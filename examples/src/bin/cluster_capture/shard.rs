//! The connection to one shard's primary, and the slots that its stream has delivered.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use shoal_capture::{Capture, Change, Config, Instant, MigrationEvent, Position};
use shoal_resp::Frame;
use shoal_slots::{Address, DatabaseSet, SlotSet};

use crate::Result;
use crate::data::Data;
use crate::query::{ask, connect, fetch_slots};

/// The copy of one shard.
#[derive(Default)]
pub(crate) struct Shard {
    /// The primary, and then its replicas.
    pub(crate) nodes: Vec<Address>,
    pub(crate) data: Data,
    /// The slots of which `data` has all keys.
    pub(crate) complete: SlotSet,
    /// The databases whose keys all have the slot of their number.
    pub(crate) unsharded: DatabaseSet,
    link: Option<(TcpStream, Capture)>,
    position: Option<Position>,
    /// Slots that the primary owns, and the offset at which the stream has delivered their keys.
    claim: Option<(SlotSet, u64)>,
}

impl Shard {
    /// Sets the nodes of the shard, and disconnects from a primary that has been replaced.
    pub(crate) fn set_nodes(&mut self, primary: &Address, replicas: &[Address]) {
        if self.nodes.first() != Some(primary) {
            (self.link, self.claim) = (None, None);
        }
        self.nodes = [std::slice::from_ref(primary), replicas].concat();
    }

    /// Connects to the primary if necessary, and queries its slots.
    pub(crate) fn refresh(&mut self, now: Instant) -> Result<()> {
        let primary = &self.nodes[0];
        let info = ask(primary, &[b"CLUSTER", b"INFO"])?;
        let info = str::from_utf8(info.as_bytes().unwrap_or_default())?;
        let unsharded = DatabaseSet::from_cluster_info(info);
        // The stream does not show where the keys have changed slots, so start from a snapshot.
        if self.unsharded != unsharded {
            (self.unsharded, self.complete) = (unsharded, SlotSet::new());
            (self.link, self.position, self.claim) = (None, None, None);
        }
        if self.link.is_none() {
            let (socket, mut config) = (connect(primary)?, Config::default());
            socket.set_nonblocking(true)?;
            (config.keep_encoding, config.keep_module_values) = (true, true);
            self.link = Some((socket, Capture::new(config, self.position, now)));
        }
        if self.claim.is_none() {
            let map = fetch_slots(primary)?;
            let owned = map.ranges().filter(|(_, owner)| *owner == primary);
            let slots = owned.map(|(range, _)| range).collect();
            // Query the offset last, so that it is past every import of these slots.
            if let Some([_, Frame::Integer(offset), _]) = ask(primary, &[b"ROLE"])?.as_items() {
                self.claim = Some((slots, u64::try_from(*offset)?));
            }
        }
        Ok(())
    }

    /// Applies the changes of one read from the connection. Returns whether there were any.
    pub(crate) fn poll(&mut self, now: Instant) -> Result<bool> {
        let Some((socket, capture)) = &mut self.link else {
            return Ok(false);
        };
        let mut changes = Vec::new();
        let received = receive(socket, capture, now, &mut changes);
        self.position = capture.position();
        let has_changes = !changes.is_empty();
        for change in changes {
            self.withdraw_slots(&change);
            self.data.apply(change, &self.unsharded)?;
        }
        let is_reached = |offset| self.position.is_some_and(|it| it.offset.0 >= offset);
        if let Err(error) = received {
            eprintln!("{}: {error}", self.nodes[0]);
            (self.link, self.claim) = (None, None);
        } else if let Some((slots, _)) = self.claim.take_if(|(_, offset)| is_reached(*offset)) {
            self.complete = slots;
        }
        Ok(has_changes)
    }

    /// Stops reads of the slots that `change` makes incomplete, until a later claim includes them.
    fn withdraw_slots(&mut self, change: &Change) {
        use MigrationEvent::{ImportStarted, SlotsRemoved};
        match change {
            Change::FullResync => self.complete = SlotSet::new(),
            Change::Migration {
                event: ImportStarted { slots, .. } | SlotsRemoved { slots },
                ..
            } => self.complete.subtract(slots),
            _ => return,
        }
        self.claim = None;
    }
}

/// Exchanges bytes with the server without blocking, and appends the resulting changes.
fn receive(
    socket: &mut TcpStream,
    capture: &mut Capture,
    now: Instant,
    changes: &mut Vec<Change>,
) -> Result<()> {
    let mut buffer = [0; 16 * 1024];
    match socket.read(&mut buffer) {
        Ok(0) => return Err("the server closed the connection".into()),
        Ok(len) => capture.handle_bytes(now, &buffer[..len]),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {}
        Err(error) => return Err(error.into()),
    }
    while let Some(change) = capture.poll_change(now)? {
        changes.push(change);
    }
    capture.handle_timeout(now);
    while let Some(bytes) = capture.poll_transmit() {
        socket.write_all(&bytes)?;
    }
    Ok(())
}
