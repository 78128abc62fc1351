//! A world that follows an external clock and serves external clients.

use core::time::Duration;

use super::{Options, SimError, World};
use crate::node::Addresses;

impl World {
    /// Creates a cluster like [`Self::preconfigured`], for a driver that connects it to real
    /// sockets, such as `shoal-test-cluster`.
    ///
    /// The cluster has one node for each of `ports`, regardless of [`Options::nodes`]. A node
    /// announces 127.0.0.1 and its port, so redirections and `CLUSTER SLOTS` lead clients to the
    /// driver's sockets. Traffic between nodes stays on the simulated network. The wall clocks
    /// start at `unix_time`, the time since the Unix epoch.
    ///
    /// External clients may send any command, so two checks are off: a node may exit with a fatal
    /// error, and two primaries may claim a slot in the same epoch.
    ///
    /// # Errors
    /// Returns [`SimError::CannotStart`] if a node fails to start.
    pub fn on_loopback(
        seed: u64,
        options: Options,
        shards: u16,
        ports: &[u16],
        unix_time: Duration,
    ) -> Result<Self, SimError> {
        let mut world = Self::stopped_on_loopback(seed, options, ports, unix_time);
        world.start_preconfigured(shards)?;
        Ok(world)
    }

    /// Creates the machines of [`Self::on_loopback`] and starts none, so that [`Self::append_conf`]
    /// can configure each. [`Self::start_preconfigured`] then starts them as a cluster, and
    /// [`Self::restart`] starts a single node.
    #[must_use]
    pub fn stopped_on_loopback(
        seed: u64,
        mut options: Options,
        ports: &[u16],
        unix_time: Duration,
    ) -> Self {
        options.nodes = u32::try_from(ports.len()).unwrap_or(u32::MAX);
        let mut world = Self::stopped(seed, options);
        world.addresses = Addresses::Loopback(ports.to_vec());
        for (host, port) in world.hosts().into_iter().zip(ports) {
            let bus_port = world.addresses.bus_port(host);
            world.append_conf(host, &format!("\nport {port}\ncluster-port {bus_port}\n"));
        }
        world.allow_epoch_conflicts();
        world.allows_fatal_errors = true;
        world.set_unix_time(unix_time);
        world
    }

    /// Moves virtual time forward by `time` in one step, sets the wall clocks to `unix_time`, and
    /// executes the events that are due.
    ///
    /// Unlike [`Self::run_for`], this fires each node's timer at most once, as an event loop does.
    /// The call therefore returns even while a node runs an endless script. Time advances by at
    /// least one microsecond.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn tick(&mut self, time: Duration, unix_time: Duration) -> Result<(), SimError> {
        self.now += time.max(Duration::from_micros(1));
        self.steps_at_now = 0;
        self.set_unix_time(unix_time);
        // Calls on a `Connection` can leave work behind, such as the exit after `SHUTDOWN`.
        for host in self.hosts() {
            self.run_and_check(host, |node, world| node.flush(world))?;
        }
        self.step(self.now)?;
        self.deliver_all()
    }

    /// Returns the virtual time until the next event, or `None` if no event is scheduled.
    #[must_use]
    pub fn time_to_next_event(&self) -> Option<Duration> {
        Some(self.next_event()?.max(self.now) - self.now)
    }

    #[doc(hidden)]
    pub fn set_unix_time(&mut self, unix_time: Duration) {
        let micros = u64::try_from(unix_time.as_micros()).unwrap_or(u64::MAX);
        self.origin_unix_micros = micros.saturating_sub(self.now.as_micros());
    }
}
