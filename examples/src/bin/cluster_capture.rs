//! Keeps a copy of a whole cluster through failovers and rebalances. Each line of the standard
//! input is a read command for the copy, such as `GET k`. `DBSIZE` has a reply per shard.
//!
//! The streams of two shards are not ordered: the source's deletion of a moved key can arrive after
//! the target's next write to it. Each shard therefore has its own store. A read goes to the owner
//! of the slot, and fails with `TRYAGAIN` until that store has the slot's keys. A moving key can
//! be missing for a moment if its source does not announce the move, as with Valkey and `MIGRATE`.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints"
)]

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use shoal_capture::shoal_rdb::{VERSION_WITH_FIELD_TTLS, dump};
use shoal_capture::{Capture, Change, Config, MigrationEvent, Position};
use shoal_commands::{CommandFlags, TABLE};
use shoal_keyspace::{CallError, Store};
use shoal_resp::{Args, Decoder, Frame, Limits};
use shoal_slots::{Address, Slot, SlotMap, SlotSet, UnixMillis, topology};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const REFRESH_INTERVAL: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(2);
/// The clock of the stores, which never advances. As on a replica, the primary expires the keys.
const FROZEN: UnixMillis = UnixMillis(0);

fn main() -> Result<()> {
    let Some(seed) = std::env::args().nth(1) else {
        println!("usage: cluster_capture <host:port>");
        return Ok(());
    };
    let mut map = fetch_slots(&seed.parse()?)?;
    let (sender, lines) = mpsc::sync_channel(1);
    let stdin = || io::stdin().lines().map_while(io::Result::ok);
    std::thread::spawn(move || stdin().try_for_each(|line| sender.send(line)));

    let (mut shards, start) = (Vec::new(), Instant::now());
    let now = || shoal_capture::Instant::ORIGIN + start.elapsed();
    loop {
        shards = match_shards(shards, &map);
        for shard in &mut shards {
            if let Err(error) = shard.refresh(now()) {
                eprintln!("{}: {error}", shard.nodes[0]);
            }
        }
        let deadline = Instant::now() + REFRESH_INTERVAL;
        while Instant::now() < deadline {
            let mut is_idle = true;
            for shard in &mut shards {
                is_idle &= !shard.poll(now())?;
            }
            match lines.recv_timeout(Duration::from_millis(is_idle.into())) {
                Ok(line) => match read(&mut shards, &map, &line) {
                    Ok(reply) => println!("{reply:?}"),
                    Err(error) => println!("{error}"),
                },
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
        let mut nodes = shards.iter().flat_map(|shard| &shard.nodes);
        map = nodes.find_map(|node| fetch_slots(node).ok()).unwrap_or(map);
    }
}

/// Returns a shard for each primary. A promoted replica inherits the store and position of its
/// shard.
fn match_shards(mut old: Vec<Shard>, map: &SlotMap) -> Vec<Shard> {
    let mut shards: Vec<Shard> = Vec::new();
    for (range, primary) in map.ranges() {
        if shards.iter().all(|shard| shard.nodes[0] != *primary) {
            let index = old.iter().position(|shard| shard.nodes.contains(primary));
            let mut shard = index.map_or_else(Shard::new, |index| old.swap_remove(index));
            if shard.nodes.first() != Some(primary) {
                (shard.link, shard.claim) = (None, None);
            }
            shard.nodes = [std::slice::from_ref(primary), map.replicas(*range.start())].concat();
            shards.push(shard);
        }
    }
    shards
}

/// Executes a read command in database 0 of the copy.
fn read(shards: &mut [Shard], map: &SlotMap, line: &str) -> Result<Frame> {
    let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
    let args = Args::from_slices(&words);
    let command = TABLE
        .find(args)
        .filter(|it| it.flags.contains(CommandFlags::READONLY));
    let command = command.ok_or("ERR not a read command")?;
    let mut slots = command.keys(args).map(|it| Slot::of_key(it.key));
    let Some(slot) = slots.next() else {
        let replies = shards.iter_mut().map(|shard| shard.call(0, &words));
        return Ok(Frame::array(
            replies.collect::<std::result::Result<Vec<_>, _>>()?,
        ));
    };
    if slots.any(|other| other != slot) {
        return Err("CROSSSLOT the keys are in different slots".into());
    }
    let owner = shards
        .iter_mut()
        .find(|it| it.nodes.first() == map.primary(slot));
    let owner = owner.filter(|shard| shard.complete.contains(slot));
    Ok(owner
        .ok_or("TRYAGAIN the copy lacks this slot")?
        .call(0, &words)?)
}

/// The copy of one shard.
struct Shard {
    /// The primary, and then its replicas.
    nodes: Vec<Address>,
    link: Option<(TcpStream, Capture)>,
    position: Option<Position>,
    store: Store,
    /// The slots of which the store has all keys.
    complete: SlotSet,
    /// Slots that the primary owns, and the offset at which the stream has delivered their keys.
    claim: Option<(SlotSet, u64)>,
}

impl Shard {
    fn new() -> Self {
        Self {
            nodes: Vec::new(),
            link: None,
            position: None,
            store: Store::new(0),
            complete: SlotSet::new(),
            claim: None,
        }
    }

    /// Connects to the primary if necessary, and queries its slots.
    fn refresh(&mut self, now: shoal_capture::Instant) -> Result<()> {
        let primary = &self.nodes[0];
        if self.link.is_none() {
            let (socket, mut config) = (connect(primary)?, Config::default());
            socket.set_nonblocking(true)?;
            config.keep_encoding = true;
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
    fn poll(&mut self, now: shoal_capture::Instant) -> Result<bool> {
        let Some((socket, capture)) = &mut self.link else {
            return Ok(false);
        };
        let mut changes = Vec::new();
        let received = receive(socket, capture, now, &mut changes);
        self.position = capture.position();
        let has_changes = !changes.is_empty();
        changes.into_iter().try_for_each(|it| self.apply(it))?;
        let is_reached = |offset| self.position.is_some_and(|it| it.offset.0 >= offset);
        if let Err(error) = received {
            eprintln!("{}: {error}", self.nodes[0]);
            (self.link, self.claim) = (None, None);
        } else if let Some((slots, _)) = self.claim.take_if(|(_, offset)| is_reached(*offset)) {
            self.complete = slots;
        }
        Ok(has_changes)
    }

    fn apply(&mut self, change: Change) -> Result<()> {
        match change {
            Change::FullResync => {
                self.store = Store::new(0);
                self.withdraw(&SlotSet::full());
            }
            Change::EncodedKey {
                db,
                key,
                value,
                expire_at,
            } => {
                let payload = dump::write(VERSION_WITH_FIELD_TTLS, false, |out| out.value(&value));
                let expiry = expire_at.map_or(0, |time| time.0).to_string();
                self.call(
                    db,
                    &[b"RESTORE", &key[..], expiry.as_bytes(), &payload, b"ABSTTL"],
                )?;
            }
            Change::Unsupported { key, reason, .. } => {
                return Err(format!("{key:?}: {reason}").into());
            }
            Change::Transaction { commands, .. } => {
                for command in commands {
                    match self.call(command.db, &command.args) {
                        Err(CallError::NeedsServer("cluster|flushslot")) => {
                            self.delete(&str::from_utf8(&command.args[2])?.parse()?)?;
                        }
                        // Pub/Sub messages and function libraries are not copied.
                        Ok(_) | Err(CallError::NeedsServer(_)) => {}
                        Err(error) => return Err(error.into()),
                    }
                }
            }
            Change::Migration { event, .. } => match event {
                MigrationEvent::ImportStarted { slots, .. } => self.withdraw(&slots),
                MigrationEvent::SlotsRemoved { slots } => {
                    self.withdraw(&slots);
                    self.delete(&slots)?;
                }
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }

    /// Stops reads of `slots` until a later claim includes them.
    fn withdraw(&mut self, slots: &SlotSet) {
        self.complete.subtract(slots);
        self.claim = None;
    }

    /// Deletes the keys of `slots`. A store for large datasets would index its keys by slot.
    fn delete(&mut self, slots: &SlotSet) -> Result<()> {
        for db in 0..16 {
            let keys = self.call(db, &["KEYS", "*"])?;
            let keys = keys
                .as_items()
                .unwrap_or_default()
                .iter()
                .filter_map(Frame::as_bytes);
            for key in keys.filter(|key| slots.contains(Slot::of_key(key))) {
                self.call(db, &[b"DEL", key])?;
            }
        }
        Ok(())
    }

    fn call(
        &mut self,
        db: u32,
        args: &[impl AsRef<[u8]>],
    ) -> std::result::Result<Frame, CallError> {
        self.store.call(FROZEN, &["SELECT", &db.to_string()])?;
        self.store.call(FROZEN, args)
    }
}

/// Exchanges bytes with the server without blocking, and appends the resulting changes.
fn receive(
    socket: &mut TcpStream,
    capture: &mut Capture,
    now: shoal_capture::Instant,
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

fn fetch_slots(node: &Address) -> Result<SlotMap> {
    let topology = topology::parse_slots(&ask(node, &[b"CLUSTER", b"SLOTS"])?)?;
    let map = SlotMap::from_topology(&topology, &node.host, false);
    match map.covered() {
        0 => Err(format!("{node} knows no slots; name a node of a running cluster").into()),
        _ => Ok(map),
    }
}

/// Sends one command over a new connection.
fn ask(node: &Address, command: &[&[u8]]) -> Result<Frame> {
    let (mut socket, mut request) = (connect(node)?, Vec::new());
    shoal_resp::write_command(&mut request, command);
    socket.write_all(&request)?;
    let (mut decoder, mut input) = (Decoder::new(Limits::default()), BytesMut::new());
    let mut buffer = [0; 4096];
    loop {
        match socket.read(&mut buffer)? {
            0 => return Err("the server closed the connection".into()),
            len => input.extend_from_slice(&buffer[..len]),
        }
        if let Some(reply) = decoder.decode(&mut input)? {
            return Ok(reply);
        }
    }
}

fn connect(node: &Address) -> Result<TcpStream> {
    let mut addresses = (node.host.as_str(), node.port).to_socket_addrs()?;
    let socket = TcpStream::connect_timeout(&addresses.next().ok_or("unknown host")?, TIMEOUT)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}
