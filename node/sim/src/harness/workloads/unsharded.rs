//! A client of an unsharded database, and an operator who changes whether it is unsharded.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError};
use shoal_slots::{DatabaseLayout, DatabaseSet, Slot, UnixMillis};

use super::client::{Client, Progress};
use super::{Workload, describe, split, transaction};
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::layout::Place;
use crate::harness::losses::{ANY_TIME, Period};
use crate::harness::tool::Command;

/// A database that starts unsharded. No other workload uses it.
const DB: usize = 3;
/// Writes two keys that it has not declared.
const SCRIPT: &str = "redis.call('SET',ARGV[1],1);return(redis.call('SET',ARGV[2],1))";

/// Writes keys without hash tags, and deletes them again, so that the database is often empty.
pub(crate) struct Unsharded {
    client: Client,
    /// The number of writes so far.
    writes: u32,
    /// The keys to delete, and whether each must exist.
    keys: VecDeque<(String, bool)>,
    call: Call,
    /// The cluster's layout at the last observation.
    layout: DatabaseLayout,
    /// The time of the next change of the setting, if the operator changes it without `KEEPKEYS`.
    next_change: Option<Duration>,
    change: Option<Command>,
    /// The period of the last acknowledged write.
    written: Period,
    /// The observations that only the loss of a write can explain, with its place and period.
    suspicions: Vec<(String, (Place, Period))>,
}

#[derive(Clone, Copy)]
enum Call {
    /// Writes all of the keys.
    Write,
    /// Deletes the first key.
    Delete { must_exist: bool },
}

fn is_on_wrong_node(reply: &Frame) -> bool {
    let error = reply.as_error().unwrap_or_default();
    error.starts_with(b"ERR Script attempted to access a non local key")
}

impl Unsharded {
    /// Uses a proxy, if the run has one by now.
    pub(crate) fn new(cluster: &mut Cluster, draw: &mut Draw) -> Self {
        cluster.add_busy([Place::of(DB, "")]);
        let mut client = Client::new("", draw.pick(&[20, 150]));
        client.db = DB as u32;
        client.proxy = cluster.proxies.len().checked_sub(1);
        Self {
            written: ANY_TIME,
            client,
            writes: 0,
            keys: VecDeque::new(),
            call: Call::Write,
            layout: cluster.layout,
            next_change: cluster.setup.converts_empty.then_some(Duration::ZERO),
            change: None,
            suspicions: Vec::new(),
        }
    }

    fn slot_of(&self, db: usize, key: &[u8]) -> Slot {
        self.layout.unsharded.slot_of_key(db, key)
    }

    fn send(&mut self, cluster: &mut Cluster, draw: &mut Draw) {
        let [one, other] = ["x", "y"].map(|it| format!("{it}{}", self.writes));
        let first = self.keys.front().map_or(&one, |it| &it.0);
        let slot = cluster.slot_of(self.client.place());
        self.client.hashed = Slot::of_key(first.as_bytes());
        if cluster.slot_of(self.client.place()) != slot && self.client.proxy.is_none() {
            return self.client.disconnect(&mut cluster.world);
        }
        let commands = if let Some((key, must_exist)) = self.keys.front_mut() {
            let must_exist = core::mem::take(must_exist);
            self.call = Call::Delete { must_exist };
            vec![split(&format!("DEL {key}"))]
        } else {
            let set = |key| split(&format!("SET {key} 1"));
            let form = draw.below(if self.layout.unsharded.contains(DB) {
                4
            } else {
                1
            });
            let commands = match form {
                0 => vec![set(&one)],
                1 => vec![split(&format!("MSET {one} 1 {other} 1"))],
                2 => transaction([set(&one), set(&other)]),
                _ => vec![split(&format!("EVAL {SCRIPT} 0 {one} {other}"))],
            };
            self.keys.push_back((one, false));
            self.keys.extend((form > 0).then_some((other, false)));
            (self.call, self.writes) = (Call::Write, self.writes + 1);
            commands
        };
        let text = Vec::from_iter(commands.iter().map(describe)).join("; ");
        cluster.note(self.client.host, format_args!("database {DB}: {text}"));
        self.client.call(&mut cluster.world, &commands);
    }

    fn handle_replies(&mut self, cluster: &mut Cluster, replies: &[Frame]) -> Result<(), SimError> {
        let (host, has_failed) = (
            self.client.host,
            replies.iter().any(|it| it.as_error().is_some()),
        );
        cluster.note(host, format_args!("database {DB}: {replies:?}"));
        match self.call {
            // A node does not redirect a script without keys, so the client must find the owner.
            _ if self.client.proxy.is_none() && replies.iter().any(is_on_wrong_node) => {
                self.client.disconnect(&mut cluster.world);
            }
            _ if has_failed && cluster.memory.limits.is_some() => {}
            // The database may have become sharded.
            Call::Write if has_failed && !cluster.setup.stays_unsharded(DB) => {}
            _ if has_failed => {
                let text = format!("{host} has replied {replies:?} in database {DB}");
                return Err(SimError::Wrong(text));
            }
            Call::Write => {
                self.keys.iter_mut().for_each(|it| it.1 = true);
                self.written = self.client.period(&cluster.world);
                cluster.count("unsharded: acknowledged write");
            }
            Call::Delete { must_exist } => {
                let key = self.keys.pop_front().unwrap_or_default().0;
                if must_exist && replies != [Frame::Integer(1)] {
                    // A replaced primary may also have received the deletion.
                    let period = [self.written[0], cluster.world.elapsed()];
                    self.suspicions.push((
                        format!("DEL has not found {key}"),
                        (Place::of(DB, &key), period),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Describes how a node of the recovered cluster differs from the newest layout.
    fn find_problem(&self, cluster: &Cluster, host: HostId) -> Option<String> {
        let world = &cluster.world;
        let (gossip, keyspace) = (world.gossip(host)?, world.data(host)?.keyspace());
        let layout = gossip.database_layout();
        if *layout != self.layout || !layout.closed.is_empty() {
            return Some(format!("{host} has the layout {layout} of {}", self.layout));
        }
        let primary = gossip.myself().primary.unwrap_or(gossip.my_id());
        for db in (1..=DB).filter(|db| keyspace.db_size(*db) > 0) {
            for slot in Slot::all().filter(|it| keyspace.count_keys_of(db, *it) > 0) {
                let is_foreign = gossip.slot_owner(slot) != Some(primary);
                let is_excused = |key: &[u8]| {
                    cluster.losses.excuses(
                        Place {
                            db,
                            hashed: Slot::of_key(key),
                        },
                        ANY_TIME,
                    )
                };
                let mut keys = keyspace.keys_of(db, slot, usize::MAX).into_iter();
                if let Some(key) = keys.find(|it| is_foreign && !is_excused(it)) {
                    let key = key.escape_ascii();
                    return Some(format!("{host} has {key} of database {db} in slot {slot}"));
                }
            }
        }
        let is_missing = |key: &[u8]| {
            gossip.slot_owner(self.slot_of(DB, key)) == Some(primary)
                && !keyspace.contains(DB, key, UnixMillis(0))
        };
        let is_excused = |key| cluster.losses.excuses(Place::of(DB, key), self.written);
        let mut keys = self.keys.iter().filter(|it| it.1 && !is_excused(&it.0));
        let (key, _) = keys.find(|it| is_missing(it.0.as_bytes()))?;
        Some(format!("{host} lacks {key} of database {DB}"))
    }
}

impl Workload for Unsharded {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.watch(cluster)?;
        match (self.client.poll(cluster, draw)?, self.call) {
            (Progress::Ready, _) => self.send(cluster, draw),
            (Progress::Replied(replies), _) => self.handle_replies(cluster, &replies)?,
            (Progress::Refused, Call::Delete { must_exist }) => self.keys[0].1 = must_exist,
            (Progress::Refused | Progress::Waiting, _) => {}
        }
        let now = cluster.world.elapsed();
        if self.change.is_none()
            && self.next_change.is_some_and(|at| now >= at)
            && let Some(host) = cluster.pick(draw, |it| cluster.is_member(it))
        {
            self.next_change = Some(now + Duration::from_millis(draw.below(1500).into()));
            let value = &self
                .layout
                .unsharded
                .symmetric_difference(&DatabaseSet::from_iter([DB]))
                .to_string();
            let words = [
                "CLUSTER",
                "CONFIG-SET",
                "cluster-unsharded-databases",
                value,
            ];
            self.change = Some(Command::send(&mut cluster.world, host, &words));
        }
        Ok(())
    }

    /// Follows the layout, which only `KEEPKEYS` may change while the database has a key.
    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        let world = &mut cluster.world;
        if let Some(change) = self.change.take_if(|it| it.poll(world).is_some()) {
            change.close(world);
        }
        let layout = cluster.layout;
        let old = core::mem::replace(&mut self.layout, layout);
        if old == layout || !cluster.setup.converts_empty {
            return Ok(());
        }
        if old.is_chosen && old.unsharded != layout.unsharded {
            cluster.count("unsharded: setting changed");
            if let Some((key, _)) = self.keys.iter().find(|it| it.1) {
                self.suspicions.push((
                    format!("the layout has become {layout} despite {key}"),
                    (Place::of(DB, key), self.written),
                ));
            }
        } else if old.is_chosen && layout.closed.is_empty() {
            cluster.count("unsharded: reopened without a change");
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let deadline = cluster.world.now() + TIMEOUT;
        loop {
            self.watch(cluster)?;
            let members = cluster.hosts_where(|it, _| cluster.is_member(it));
            let Some(problem) = members
                .iter()
                .find_map(|it| self.find_problem(cluster, *it))
            else {
                break;
            };
            ensure!(cluster.world.now() < deadline, "{problem}");
            cluster.run_for(Duration::from_millis(500))?;
        }
        for (text, (place, period)) in &self.suspicions {
            ensure!(cluster.losses.excuses(*place, *period), "{text}");
        }
        Ok(())
    }
}
