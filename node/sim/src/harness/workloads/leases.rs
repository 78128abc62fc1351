//! Keys whose short TTLs are renewed, as in a session store.

use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Workload, split};
use crate::harness::cluster::Cluster;
use crate::harness::losses::Period;

/// The TTL of each key in milliseconds. Some keys expire during a failover, and others outlast it.
const TTLS: [u64; 6] = [60, 250, 500, 800, 1200, 1800];

/// Renews all keys periodically, and creates those that have expired.
///
/// A key must exist until its last acknowledged deadline, and not beyond its last possible one.
pub(super) struct Leases {
    tag: &'static str,
    client: Client,
    /// The earliest Unix time in milliseconds at which each key may expire. `None` if it is missing.
    deadlines: [Option<u64>; TTLS.len()],
    /// The Unix time in milliseconds at which the current call was sent.
    sent: u64,
    /// The period of the last acknowledged call.
    renewed: Period,
    /// Whether each call so far has had a reply.
    is_certain: bool,
    is_waiting: bool,
}

impl Leases {
    pub(super) fn new(tag: &'static str) -> Self {
        Self {
            tag,
            client: Client::new(tag, 160),
            deadlines: [None; TTLS.len()],
            sent: 0,
            renewed: Period::default(),
            is_certain: true,
            is_waiting: false,
        }
    }
}

impl Workload for Leases {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let (tag, now) = (self.tag, cluster.world.unix_millis());
        let leases = TTLS.into_iter().zip(&mut self.deadlines);
        match self.client.poll(cluster, draw)? {
            Progress::Ready => {
                let commands = leases.map(|(ttl, deadline)| {
                    split(&match deadline {
                        None => format!("SET lease{ttl}{{{tag}}} {now} PX {ttl}"),
                        Some(_) if draw.one_in(2) => format!("GETEX lease{ttl}{{{tag}}} PX {ttl}"),
                        Some(_) => format!("PEXPIRE lease{ttl}{{{tag}}} {ttl}"),
                    })
                });
                self.client
                    .call(&mut cluster.world, &commands.collect::<Vec<_>>());
                self.sent = now;
                self.is_certain &= !core::mem::replace(&mut self.is_waiting, true);
            }
            Progress::Replied(replies) => {
                let period = self.client.period(&cluster.world);
                let previous = core::mem::replace(&mut self.renewed, period);
                let is_excused = cluster
                    .losses
                    .excuses_volatile(self.client.place(), [previous[0], period[1]]);
                let idle = period[0].saturating_sub(previous[1]).as_millis() as u64;
                self.is_waiting = false;
                for ((ttl, deadline), reply) in leases.zip(replies) {
                    let exists = !reply.is_null() && reply.as_integer() != Some(0);
                    let may_be_missing = is_excused || *deadline <= Some(now);
                    ensure!(
                        reply.as_error().is_none() && (exists || may_be_missing),
                        "{} fails to renew lease{ttl}{{{tag}}} before its deadline: {reply:?}",
                        self.client.host
                    );
                    ensure!(
                        !(exists && deadline.is_some() && self.is_certain && idle > ttl + 1),
                        "{} has renewed lease{ttl}{{{tag}}} after {idle} ms",
                        self.client.host
                    );
                    *deadline = exists.then_some(self.sent + ttl);
                }
            }
            Progress::Waiting | Progress::Refused => {}
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }
}
