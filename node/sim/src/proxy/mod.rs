//! Runs a [`shoal_proxy::Proxy`] on the simulated network.

mod driver;
mod served;

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use shoal_proxy::{Config, Stats};
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError, World};
use shoal_slots::Instant;

use driver::Driver;

/// A client's connection to a proxy. It does not use the simulated network.
#[derive(Default)]
pub(crate) struct Pipe {
    pub(crate) requests: Vec<u8>,
    pub(crate) replies: Vec<u8>,
    /// Set by the side that closes the connection. The other side can still read.
    pub(crate) is_closed: bool,
    /// Whether the proxy has begun a graceful shutdown.
    pub(crate) is_stopping: bool,
}

/// A machine that runs a proxy.
///
/// A proxy inside a node has an address of its own, because the network cannot connect a host to
/// itself. It shares the crashes, freezes and partitions of that node, its *home*. As in production,
/// a home with `proxy-port` serves the clients itself while the cluster is one server.
pub(crate) struct ProxyHost {
    pub(crate) host: HostId,
    home: Option<HostId>,
    config: Config,
    /// Whether the nodes appear to lack `CLIENT ORDERED`, as Redis and Valkey do.
    hides_ordered: bool,
    driver: Option<Driver>,
    /// The number of the home's starts, and the digest of its slot map, at the last step.
    home_state: Option<(u64, u64)>,
    frozen_until: Instant,
    /// The time by which the proxy's clock is ahead.
    skew: Duration,
}

impl ProxyHost {
    /// Creates a machine whose proxy starts at the first step. If `config` is for a proxy inside a
    /// node, its first seed is the home.
    pub(crate) fn new(world: &mut World, config: Config, hides_ordered: bool) -> Self {
        let home = config.seeds.first().filter(|_| config.is_inside_node);
        Self {
            host: world.add_guest(),
            home: home.and_then(|it| HostId::from_ip(&it.host)),
            config,
            hides_ordered,
            driver: None,
            home_state: None,
            frozen_until: Instant::ORIGIN,
            skew: Duration::ZERO,
        }
    }

    pub(crate) const fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn stats(&self) -> Stats {
        self.driver.as_ref().map(Driver::stats).unwrap_or_default()
    }

    /// Returns the numbers of clients that the home has served itself, and has given to the proxy.
    pub(crate) fn served_totals(&self) -> [u64; 2] {
        self.driver.as_ref().map_or([0; 2], |it| it.served.totals)
    }

    /// Returns whether a connection to a node was closed since the last call.
    pub(crate) fn take_closed_link(&mut self) -> bool {
        (self.driver.as_mut()).is_some_and(|it| core::mem::take(&mut it.has_closed_link))
    }

    /// Opens a client's connection. Returns `None` if the proxy is down or stopping.
    pub(crate) fn connect(&mut self) -> Option<Rc<RefCell<Pipe>>> {
        let driver = self.driver.as_mut().filter(|driver| !driver.is_stopping)?;
        Some(driver.connect())
    }

    /// Runs one iteration of the proxy's event loop.
    pub(crate) fn step(&mut self, world: &mut World, draw: &mut Draw) -> Result<(), SimError> {
        if !self.follow_home(world) || world.now() < self.frozen_until {
            return Ok(());
        }
        let now = world.now() + self.skew;
        let driver = self.driver.get_or_insert_with(|| {
            let (config, seed) = (self.config.clone(), draw.below(u32::MAX).into());
            Driver::new(self.host, config, self.hides_ordered, now, seed)
        });
        driver.step(world, draw, now)?;
        if driver.is_stopping && !driver.has_clients() {
            self.kill(world);
        }
        Ok(())
    }

    /// Begins a graceful shutdown. A new process starts once all clients are closed.
    pub(crate) fn stop(&mut self, world: &mut World) {
        if let Some(driver) = &mut self.driver {
            world.note(self.host, format_args!("proxy stopping"));
            driver.stop(world.now() + self.skew);
        }
    }

    /// Applies the state of the home to the proxy. Returns whether the proxy can run.
    fn follow_home(&mut self, world: &mut World) -> bool {
        let Some(home) = self.home else {
            return true;
        };
        let slots = world.gossip(home).map(|it| it.slots_digest());
        let state = world.starts_of(home).zip(slots);
        let previous = core::mem::replace(&mut self.home_state, state);
        if previous.map(|it| it.0) != state.map(|it| it.0) {
            self.kill(world);
        } else if let Some(driver) = self.driver.as_mut().filter(|_| previous != state) {
            driver.refresh_topology();
        }
        if world.network().is_partitioned() {
            let mut others = world.hosts();
            others.retain(|other| !world.network().can_communicate(home, *other));
            world.network_mut().isolate(self.host, others);
        }
        state.is_some() && !world.is_process_suspended(home)
    }

    /// Ends the proxy's process. A new one starts at the next step.
    pub(crate) fn kill(&mut self, world: &mut World) {
        if let Some(driver) = self.driver.take() {
            world.note(self.host, format_args!("proxy killed"));
            driver.close_all(world);
        }
    }

    /// Restarts the proxy with another seed, which is also its home if it has one.
    pub(crate) fn move_to(&mut self, world: &mut World, seed: HostId) {
        self.kill(world);
        self.config.seeds[0].host = seed.to_string();
        self.home = self.home.map(|_| seed);
    }

    pub(crate) fn freeze(&mut self, world: &mut World, time: Duration) {
        world.note(self.host, format_args!("proxy frozen for {time:?}"));
        self.frozen_until = world.now() + time;
    }

    /// Resets one of the connections to nodes during its next read or write.
    pub(crate) fn reset_link(&mut self, draw: &mut Draw) {
        if let Some(driver) = &mut self.driver {
            driver.doom_link(draw);
        }
    }

    /// Ends a freeze, and cancels the resets that have not happened yet.
    pub(crate) fn repair(&mut self) {
        self.frozen_until = Instant::ORIGIN;
        self.driver.iter_mut().for_each(Driver::spare_links);
    }

    /// Advances only the proxy's clock, which is much cheaper than simulating an idle cluster.
    pub(crate) fn skip_time(&mut self, time: Duration) {
        self.skew += time;
    }
}
