//! Bursts of clients that together need more memory than a full node has left.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Draw, Session, SimError};

use super::{encode, split};
use crate::harness::cluster::Cluster;

const CLIENTS: usize = 8;
const VALUE_LEN: usize = 60_000;
const READS: usize = 12;
/// The time without any reply, and without any fault, after which the clients count as deadlocked.
const PATIENCE: Duration = Duration::from_secs(20);

/// Each client sends a large value in two parts, and then a pipeline that reads it. A node may make
/// the clients wait, but not for each other.
#[derive(Default)]
pub(super) struct Crowd {
    members: Vec<Member>,
    /// The time of the last reply or fault.
    progressed: Duration,
}

struct Member {
    host: HostId,
    session: Session,
    unsent: Vec<u8>,
    /// The number of outstanding replies.
    awaited: usize,
}

impl Crowd {
    /// Starts a burst, unless one is running.
    pub(super) fn start(
        &mut self,
        cluster: &mut Cluster,
        draw: &mut Draw,
        host: HostId,
        tag: &str,
    ) {
        if !self.members.is_empty() {
            return;
        }
        let key = format!("filler{{{tag}}}");
        let write = format!("SET {key} {} EX 3600", "v".repeat(VALUE_LEN));
        let mut commands = vec![split(&write)];
        commands.resize(1 + READS, split(&format!("GETRANGE {key} 0 9999")));
        let (bytes, world) = (encode(&commands), &mut cluster.world);
        self.progressed = world.elapsed();
        self.members.extend((0..CLIENTS).filter_map(|_| {
            let session = Session::open(world, host, &[])?;
            let (sent, unsent) = bytes.split_at(draw.below(VALUE_LEN as u32) as usize);
            session.send(world, sent);
            Some(Member {
                host,
                session,
                unsent: unsent.into(),
                awaited: commands.len(),
            })
        }));
    }

    pub(super) fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let now = cluster.world.elapsed();
        for mut member in core::mem::take(&mut self.members) {
            let (session, world) = (&mut member.session, &mut cluster.world);
            if !member.unsent.is_empty() && draw.one_in(3) {
                session.send(world, &core::mem::take(&mut member.unsent));
            }
            if session.is_paused(world) {
                cluster.count("memory: client of a burst waits");
            }
            while member.awaited > 0 && session.poll_reply(&mut cluster.world).is_some() {
                member.awaited -= 1;
                self.progressed = now;
            }
            match (member.awaited, session.is_open(&cluster.world)) {
                (0, _) => cluster.count("memory: client of a burst served"),
                (_, false) => cluster.count("memory: client of a burst closed"),
                (_, true) => {
                    self.members.push(member);
                    continue;
                }
            }
            member.session.disconnect(&mut cluster.world);
        }
        let Some(&Member { host, .. }) = self.members.first() else {
            return Ok(());
        };
        if !cluster.is_undisturbed() {
            self.progressed = now;
        }
        ensure!(
            now < self.progressed + PATIENCE,
            "{host} serves no client of a burst: {:?}",
            cluster.world.inspect(host, &["INFO", "clients", "memory"])
        );
        Ok(())
    }

    pub(super) fn stop(&mut self, cluster: &mut Cluster) {
        for member in self.members.drain(..) {
            member.session.disconnect(&mut cluster.world);
        }
    }
}
