//! One simulated machine: both planes, their queues, their connections, their disk.

mod arrivals;
pub(crate) mod config;
mod driver;
mod local;

use core::time::Duration;

use bytes::Bytes;
use shoal_core::{ControlPlane, DataPlane, ToData};
use shoal_simnet::{Arrival, HostId, Network};
use shoal_slots::{Instant, Now};

use crate::disk::{Disk, Done};
use crate::log::{EventLog, Traffic};
use crate::trace::{Trace, TraceEvent};
use crate::wires::Wires;
use crate::world::Sabotage;
use driver::Shell;
use local::LocalClients;

/// Every node's client port.
pub(crate) const CLIENT_PORT: u16 = 7000;
/// Every node's bus port.
pub(crate) const BUS_PORT: u16 = 17000;

/// What the nodes of a world share.
pub(crate) struct Surroundings<'a> {
    pub(crate) network: &'a mut Network<Bytes>,
    pub(crate) log: &'a mut EventLog,
    pub(crate) traffic: &'a mut Traffic,
    /// Grows whenever a node sees its cluster in another way than before.
    pub(crate) views: &'a mut u64,
    pub(crate) now: Now,
    pub(crate) disk_delay: Duration,
    pub(crate) sabotage: Sabotage,
    /// Packets of the bus are [packed](crate::packed).
    pub(crate) packs: bool,
    /// Votes that left this node in this turn: for whom, and the packet as it was sent.
    pub(crate) sent_votes: &'a mut Vec<(Option<HostId>, Bytes)>,
}

/// A running process on a machine.
pub(crate) struct Process {
    /// Apart from the rest, which every packet needs.
    pub(crate) data: Box<DataPlane>,
    pub(crate) control: ControlPlane,
    pub(crate) wires: Wires,
    /// DEBUG SLEEP: the data plane does nothing until then.
    stalled_until: Instant,
    /// The data plane gets no input and no timeouts while this is set.
    is_data_suspended: bool,
    /// Network input for the suspended data plane.
    deferred: Vec<Arrival<Bytes>>,
    /// When the data plane wants to be woken, as it was when it was last asked to do something.
    data_due: Option<Instant>,
    /// Client input is executed inline where possible, as with `io-threads`.
    has_io_threads: bool,
    /// When the data thread wakes up for the work that inline execution has deferred.
    catch_up_at: Option<Instant>,
    /// Why the process ended itself.
    pub(crate) died: Option<String>,
    /// When it last asked for votes.
    pub(crate) asked_votes: Option<Instant>,
    /// It has come to an orderly end.
    pub(crate) ended: bool,
}

impl Process {
    /// Whether the data plane wants to be woken by now.
    pub(crate) fn is_data_due(&self, now: Instant) -> bool {
        self.next_data_timeout().is_some_and(|at| at <= now)
    }

    fn next_data_timeout(&self) -> Option<Instant> {
        let due = self.data_due.filter(|_| !self.is_data_suspended)?;
        Some(due.max(self.stalled_until))
    }

    fn hear_disk(&mut self, now: Now, done: Done, trace: &mut Trace) {
        match done {
            Done::Saved(generation) => {
                trace.record(|| TraceEvent::Saved);
                self.control.saved(now, generation);
            }
            Done::NotSaved(generation) => {
                self.control
                    .save_failed(now, generation, "Input/output error");
            }
            Done::Answer(answer) => self.data.disk_answered(now, answer),
        }
    }
}

/// A machine: the disk stays when the process ends.
pub(crate) struct Node {
    pub(crate) host: HostId,
    /// Its address as text.
    ip: String,
    pub(crate) disk: Disk,
    pub(crate) process: Option<Process>,
    /// The last lines of its redis.conf.
    pub(crate) conf: String,
    /// When it last began another history: it started, or was told to copy everything anew.
    pub(crate) changed: Instant,
    /// How far its clock is ahead of the others, in microseconds.
    pub(crate) clock: i64,
    /// How long the data thread takes to wake up after inline execution.
    pub(crate) wake_delay: Duration,
    /// How often the process was started.
    pub(crate) starts: u64,
    pub(crate) trace: Trace,
    local: LocalClients,
    seed: u64,
}

impl Node {
    pub(crate) fn new(host: HostId, seed: u64, disk: Disk, conf: &str) -> Self {
        Self {
            host,
            ip: host.to_string(),
            disk,
            process: None,
            conf: conf.to_owned(),
            changed: Instant::ORIGIN,
            clock: 0,
            wake_delay: Duration::ZERO,
            starts: 0,
            trace: Trace::default(),
            local: LocalClients::default(),
            seed,
        }
    }

    /// Starts the process, from whatever nodes.conf is on the disk.
    pub(crate) fn start(
        &mut self,
        world: &mut Surroundings<'_>,
        node_timeout: Duration,
    ) -> Result<(), String> {
        self.starts += 1;
        self.trace.events.clear();
        self.trace.log.clear();
        self.changed = world.now.instant;
        let seed = self
            .seed
            .wrapping_add(self.starts.wrapping_mul(0x9E37_79B9));
        let config = config::config(node_timeout, &self.conf)?;
        let control =
            ControlPlane::new(config.clone(), self.disk.read().as_deref(), seed, world.now)
                .map_err(|error| error.to_string())?;
        let data = Box::new(DataPlane::from_disk(config, seed, world.now));
        self.process = Some(Process {
            data,
            control,
            wires: Wires::default(),
            stalled_until: Instant::ORIGIN,
            is_data_suspended: false,
            deferred: Vec::new(),
            data_due: None,
            has_io_threads: seed % 2 == 1,
            catch_up_at: None,
            died: None,
            asked_votes: None,
            ended: false,
        });
        world.network.listen(self.host, CLIENT_PORT);
        world.network.listen(self.host, BUS_PORT);
        world
            .log
            .add(world.now.instant, self.host, format_args!("starts"));
        self.settle(world);
        while let Some(answer) = self.disk.answer_now() {
            if let Some(process) = &mut self.process {
                process.data.disk_answered(world.now, answer);
            }
            self.settle(world);
        }
        Ok(())
    }

    /// Ends the process. Returns `false` if none was running.
    pub(crate) fn stop(&mut self) -> bool {
        let Some(mut process) = self.process.take() else {
            return false;
        };
        self.local.close(&mut process.data, |_| true);
        true
    }

    /// Suspends or resumes the data plane. Resuming returns the deferred network input.
    pub(crate) fn set_data_suspended(&mut self, suspended: bool) -> Vec<Arrival<Bytes>> {
        let Some(process) = &mut self.process else {
            return Vec::new();
        };
        process.is_data_suspended = suspended;
        process.deferred.extract_if(.., |_| !suspended).collect()
    }

    /// Completes all pending disk operations at once.
    pub(crate) fn flush_disk(&mut self, world: &mut Surroundings<'_>) {
        while let Some(done) = self.disk.next_done() {
            if let Some(done) = self.disk.poll(done)
                && let Some(process) = &mut self.process
            {
                process.hear_disk(world.now, done, &mut self.trace);
            }
            self.settle(world);
        }
    }

    /// When this node wants to be woken.
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let process = self.process.as_ref()?;
        [
            process.next_data_timeout(),
            process.catch_up_at,
            process.control.poll_timeout(),
            self.disk.next_done(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Lets time pass.
    pub(crate) fn handle_timeout(&mut self, world: &mut Surroundings<'_>) {
        let now = world.now;
        let Some(process) = &mut self.process else {
            return;
        };
        let mut disk_answered_data = false;
        while let Some(done) = self.disk.poll(now.instant) {
            disk_answered_data |= matches!(done, Done::Answer(_));
            process.hear_disk(now, done, &mut self.trace);
        }
        let control_due = process.control.poll_timeout();
        if control_due.is_some_and(|at| at <= now.instant) {
            process.control.handle_timeout(now);
        }
        if process.is_data_due(now.instant) {
            process.data.handle_timeout(now);
        } else if !disk_answered_data && process.catch_up_at.is_none() {
            return self.settle_control(world);
        }
        self.settle(world);
    }

    /// Drains every queue until nothing is left to do.
    pub(crate) fn settle(&mut self, world: &mut Surroundings<'_>) {
        self.drain(world);
        if let Some(process) = &mut self.process {
            process.data_due = process.data.poll_timeout();
        }
    }

    /// The same when only the control plane had something to do: nearly always the data plane need not be bothered then.
    fn settle_control(&mut self, world: &mut Surroundings<'_>) {
        let Some(mut shell) = self.shell(world) else {
            return;
        };
        shell.serve_control();
        if shell.process.control.has_news_for_data() {
            return self.settle(world);
        }
        while let Some(transmit) = shell.process.control.poll_transmit() {
            shell.transmit(transmit);
        }
    }

    fn drain(&mut self, world: &mut Surroundings<'_>) {
        let Some(mut shell) = self.shell(world) else {
            return;
        };
        if shell.process.catch_up_at.take().is_some() {
            shell.process.data.catch_up(shell.world.now);
        }
        let is_data_running = !shell.process.is_data_suspended;
        // Who has given up does nothing more.
        while shell.process.died.is_none() {
            let mut busy = false;
            while let Some(message) = shell.process.data.poll_to_control() {
                let now = shell.world.now;
                shell.process.control.handle_data(now, message);
                busy = true;
            }
            busy |= shell.serve_control();
            while is_data_running && let Some(message) = shell.process.control.poll_to_data() {
                shell.trace.record(|| TraceEvent::ToData(message.clone()));
                *shell.world.views += u64::from(matches!(message, ToData::View(_)));
                let now = shell.world.now;
                shell.process.data.handle_control(now, message);
                busy = true;
            }
            while let Some(transmit) = shell.process.control.poll_transmit() {
                shell.transmit(transmit);
                busy = true;
            }
            while is_data_running
                && shell.process.died.is_none()
                && let Some(event) = shell.process.data.poll_event()
            {
                event.dispatch(&mut shell);
                busy = true;
            }
            if !busy {
                return;
            }
        }
    }

    /// The machine, while a process runs on it.
    fn shell<'a, 'w>(&'a mut self, world: &'a mut Surroundings<'w>) -> Option<Shell<'a, 'w>> {
        Some(Shell {
            host: self.host,
            process: self.process.as_mut()?,
            disk: &mut self.disk,
            local: &mut self.local,
            trace: &mut self.trace,
            world,
        })
    }
}
