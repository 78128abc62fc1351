//! The driver of `shoal-archive` tasks.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_archive::import::ImportEvent;
use shoal_archive::{
    Action, Address, ConnectionId, Error, Event, MemoryStore, Request, RequestId, StoreError, Task,
};
use shoal_simnet::HostId;
use shoal_simworld::{CLIENT_PORT, Connection, Draw, World};
use shoal_slots::{Instant, Now, UnixMillis};

/// A process that runs one task. Partitions do not affect its connections.
#[expect(
    missing_debug_implementations,
    reason = "only for the tests of this workspace"
)]
pub struct ArchiveProcess {
    /// The task.
    pub task: Task,
    /// The events so far, apart from progress reports.
    pub events: Vec<Event>,
    /// The stages whose progress the task has reported.
    #[doc(hidden)]
    pub stages: BTreeSet<&'static str>,
    /// The result, once the task has ended.
    pub result: Option<Result<(), Error>>,
    /// Whether store requests are delayed, reordered and fail, and writes to nodes are split.
    pub has_faults: bool,
    /// Whether every store request fails.
    pub is_store_down: bool,
    /// The objects whose reads the store refuses permanently.
    #[doc(hidden)]
    pub unreadable: Vec<String>,
    /// The least time that a store request takes.
    pub store_delay: Duration,
    /// The offset of the process's wall clock, in milliseconds.
    pub clock_offset: i64,
    /// The number of transfers with writes after which the process sends nothing more.
    pub writes_left: Option<u32>,
    draw: Draw,
    /// The number of attempts to connect so far.
    connects: u64,
    sockets: BTreeMap<ConnectionId, Socket>,
    requests: Vec<(Instant, RequestId, Request)>,
    scratch: MemoryStore,
    wake_at: Option<Instant>,
}

struct Socket {
    host: HostId,
    connection: Connection,
    unsent: Vec<u8>,
    is_reading: bool,
}

/// Runs after each query of a node, and with all bytes from one. Returns `false` to break the
/// connection.
pub(crate) type Tap<'a> = &'a mut dyn FnMut(&World, HostId, &[u8]) -> bool;

impl ArchiveProcess {
    /// Creates a process without faults.
    #[must_use]
    pub fn new(task: Task, seed: u64) -> Self {
        Self {
            task,
            events: Vec::new(),
            stages: BTreeSet::new(),
            result: None,
            has_faults: false,
            is_store_down: false,
            unreadable: Vec::new(),
            store_delay: Duration::ZERO,
            clock_offset: 0,
            writes_left: None,
            draw: Draw::new(seed),
            connects: 0,
            sockets: BTreeMap::new(),
            requests: Vec::new(),
            scratch: MemoryStore::default(),
            wake_at: Some(Instant::ORIGIN),
        }
    }

    /// Returns the address under which a task reaches a node.
    #[must_use]
    pub fn address(host: HostId) -> Address {
        Address::new(host.to_string(), CLIENT_PORT)
    }

    /// Returns the true wall clock time of a world.
    #[must_use]
    pub const fn time(world: &World) -> UnixMillis {
        UnixMillis(world.unix_millis() as i64)
    }

    /// Does all work that is possible without advancing time.
    pub fn step(&mut self, world: &mut World, store: &mut MemoryStore) {
        self.step_with(world, store, &mut |_, _, _| true);
    }

    pub(crate) fn step_with(&mut self, world: &mut World, store: &mut MemoryStore, tap: Tap<'_>) {
        while self.step_until_applied(world, store, tap).is_some() {}
    }

    /// Like [`Self::step`], but returns the time of an [`Event::Applied`] before any further write.
    /// Only then is a standby at a mark, and not between two.
    pub fn step_until_applied(
        &mut self,
        world: &mut World,
        store: &mut MemoryStore,
        tap: Tap<'_>,
    ) -> Option<UnixMillis> {
        while self.result.is_none()
            && self.transfer(world, None, tap)
                | self.answer(world.now(), store)
                | self.wake_at.is_some_and(|it| it <= world.now())
        {
            let known = self.events.len();
            self.poll(world, None);
            for event in &self.events[known..] {
                if let Event::Applied(time) = event {
                    return Some(*time);
                }
            }
        }
        None
    }

    /// Takes the smallest step of an import from `source` into `target`: either bytes move, or the
    /// task handles them. Returns `false` if the task waits.
    pub(crate) fn step_import(&mut self, source: &mut World, target: &mut World) -> bool {
        if self.result.is_some() {
            return false;
        } else if self.wake_at.is_some_and(|time| time <= target.now()) {
            self.poll(target, Some(source));
            return true;
        }
        let has_input = self.transfer(target, Some(source), &mut |_, _, _| true);
        if has_input {
            self.wake_at = Some(target.now());
        }
        has_input
    }

    /// Like [`Self::kill`], for an import.
    pub(crate) fn kill_import(self, source: &mut World, target: &mut World) {
        for (id, socket) in self.sockets {
            world_of(id, target, Some(source)).disconnect(socket.connection);
        }
    }

    /// Returns whether the task is still asking its configured node for the other nodes. It takes
    /// a failure at that point for a wrong address, and does not retry.
    #[must_use]
    pub const fn is_at_first_contact(&self) -> bool {
        self.connects == 1
    }

    pub(crate) fn is_sending(&self) -> bool {
        self.sockets.values().any(|it| !it.unsent.is_empty())
    }

    /// Ends the process like `kill -9`. Some of its store requests still take effect.
    pub fn kill(mut self, world: &mut World, store: &mut MemoryStore) {
        self.sockets
            .values()
            .for_each(|it| world.disconnect(it.connection));
        for (.., request) in self.requests {
            if self.draw.one_in(2) {
                store.execute(request);
            }
        }
    }

    fn poll(&mut self, world: &mut World, mut source: Option<&mut World>) {
        let unix_micros = world.unix_millis().saturating_add_signed(self.clock_offset) * 1000;
        let instant = world.now();
        loop {
            match self.task.poll(Now {
                instant,
                unix_micros,
            }) {
                Action::Connect(id, address) => {
                    self.connects += 1;
                    let world = world_of(id, world, source.as_deref_mut());
                    let host = HostId::from_ip(&address.host);
                    match host.and_then(|it| Some((it, world.connect(it)?))) {
                        Some((host, connection)) => {
                            self.sockets.insert(
                                id,
                                Socket {
                                    host,
                                    connection,
                                    unsent: Vec::new(),
                                    is_reading: false,
                                },
                            );
                        }
                        None => self.task.handle_closed(id, "connection refused"),
                    }
                }
                Action::Send(id, bytes) => {
                    _ = self
                        .sockets
                        .entry(id)
                        .and_modify(|it| it.unsent.extend_from_slice(&bytes))
                }
                Action::Receive(id) => {
                    _ = self.sockets.entry(id).and_modify(|it| it.is_reading = true)
                }
                Action::Close(id) => {
                    if let Some(socket) = self.sockets.remove(&id) {
                        world_of(id, world, source.as_deref_mut()).disconnect(socket.connection);
                    }
                }
                Action::Store(id, request) => {
                    let delay =
                        self.draw.pick(&[0, 0, 0, 0, 0, 0, 10, 60]) * u64::from(self.has_faults);
                    let due = instant + self.store_delay + Duration::from_millis(delay);
                    self.requests.push((due, id, request));
                }
                Action::Scratch(id, request) => self
                    .task
                    .handle_response(id, Ok(self.scratch.execute(request))),
                Action::Event(Event::Progress { stage, .. }) => _ = self.stages.insert(stage),
                // A driver can take any time to announce a cut-over.
                Action::Event(event @ Event::Import(ImportEvent::Switched { .. })) => {
                    self.events.push(event);
                    break self.wake_at = Some(instant);
                }
                Action::Event(event) => self.events.push(event),
                Action::Wait(time) => break self.wake_at = time,
                Action::Finished(result) => break self.result = Some(result),
            }
        }
    }

    /// Moves bytes in both directions, and returns whether the task has new input.
    fn transfer(
        &mut self,
        world: &mut World,
        mut source: Option<&mut World>,
        tap: Tap<'_>,
    ) -> bool {
        let mut has_input = false;
        for (id, socket) in &mut self.sockets {
            let world = world_of(*id, world, source.as_deref_mut());
            let mut len = socket.unsent.len();
            let is_ack = socket.unsent.starts_with(b"*3\r\n$8\r\nREPLCONF");
            if len > 0 && self.writes_left != Some(0) {
                if let Some(left) = &mut self.writes_left {
                    let name = socket.unsent.split(|it| *it == b'\n').nth(2);
                    *left -= u32::from(matches!(name, Some(b"RESTORE\r" | b"MULTI\r")));
                }
                if self.has_faults && self.draw.one_in(4) {
                    len = self.draw.below(len as u32) as usize;
                }
                world.send(socket.connection, socket.unsent.drain(..len).as_slice());
                if !is_ack {
                    tap(world, socket.host, &[]);
                }
            }
            if !socket.is_reading {
                continue;
            }
            let bytes = world.receive(socket.connection);
            if !bytes.is_empty() && tap(world, socket.host, &bytes) {
                self.task.handle_input(*id, &bytes);
            } else if !bytes.is_empty() || !world.is_connected(socket.connection) {
                self.task.handle_closed(*id, "connection reset");
            } else {
                continue;
            }
            (socket.is_reading, has_input) = (false, true);
        }
        has_input
    }

    /// Returns the number of objects in temporary storage.
    #[doc(hidden)]
    #[must_use]
    pub fn scratch_objects(&self) -> usize {
        self.scratch.objects.len()
    }

    /// Answers the store requests that are due, and returns whether there were any.
    fn answer(&mut self, now: Instant, store: &mut MemoryStore) -> bool {
        let before = self.requests.len();
        for (_, id, request) in self.requests.extract_if(.., |it| it.0 <= now) {
            if matches!(&request, Request::Get { name } if self.unreadable.contains(name)) {
                let error = StoreError::Permanent("input/output error".into());
                self.task.handle_response(id, Err(error));
                continue;
            }
            let [loses_request, loses_response] =
                [(); 2].map(|()| self.has_faults && self.draw.one_in(30));
            let response = (!loses_request && !self.is_store_down).then(|| store.execute(request));
            let result = response
                .filter(|_| !loses_response)
                .ok_or_else(|| StoreError::Temporary("timed out".into()));
            self.task.handle_response(id, result);
        }
        self.requests.len() < before
    }
}

/// Returns the world to which a connection leads.
fn world_of<'a>(
    id: ConnectionId,
    world: &'a mut World,
    source: Option<&'a mut World>,
) -> &'a mut World {
    source.filter(|_| id.is_import_source()).unwrap_or(world)
}
