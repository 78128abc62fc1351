//! Snapshots, migrations and faults.

use std::io::{self, Read};
use std::thread;
use std::time::Duration;

use shoal_testkit::{Connection, request, text_of};

use crate::cluster::{AWAY, HOME, MOVING, Node, wait};
use crate::data::write_cache;
use crate::task::Kind::Operator;
use crate::task::{Load, Task};

pub(crate) const ALL: &[Load] = &[
    Load::new("save", Operator, |task| {
        snapshot(task, "BGSAVE SCHEDULE", "rdb_last_bgsave_status")
    }),
    Load::new("rewrite", Operator, |task| {
        snapshot(task, "BGREWRITEAOF", "aof_last_bgrewrite_status")
    }),
    Load::new("resync", Operator, resync),
    Load::new("slow-snapshot", Operator, slow_snapshot),
    Load::new("frozen-replica", Operator, |task| freeze(task, HOME)),
    Load::new("frozen-peer", Operator, |task| freeze(task, AWAY)),
    Load::new("migration", Operator, migrate),
];

fn snapshot(task: &mut Task<'_>, command: &str, status: &str) -> io::Result<()> {
    let node = match task.draw.below(3) {
        0 => replica(task, HOME)?,
        _ => task.cluster.owner(HOME)?,
    };
    // The command fails if the node has started such a snapshot by itself.
    node.ask(command)?;
    wait("the snapshot", || {
        let info = node.ask("INFO persistence")?;
        Ok(!info.contains("in_progress:1") && !info.contains("scheduled:1"))
    })?;
    ensure(node.info(status)? == "ok", "the snapshot has failed")
}

/// Disconnects a replica for longer than the backlog lasts.
fn resync(task: &mut Task<'_>) -> io::Result<()> {
    let (replica, client) = (replica(task, HOME)?, &mut task.connect()?);
    let backlog = client.info_number("replication", "repl_backlog_size")? as usize;
    let before = client.info_number("stats", "sync_full")?;
    replica.server.signal("STOP");
    let result = disconnect_silent_replica(client);
    let result = result.and_then(|()| write_cache(task, client, 2 * backlog, 20_000));
    replica.server.signal("CONT");
    result?;
    wait("the full resync", || {
        Ok(client.info_number("stats", "sync_full")? > before
            && replica.info("master_link_status")? == "up")
    })
}

/// Spares the replicas that send acknowledgments, because synchronous writes need one.
fn disconnect_silent_replica(primary: &mut Connection) -> io::Result<()> {
    let mut inputs_after = |millis| {
        thread::sleep(Duration::from_millis(millis));
        let list = text_of(&primary.ask(&["CLIENT", "LIST", "TYPE", "replica"])?);
        let field = |line: &str, name| {
            line.split(' ')
                .find_map(|it| it.strip_prefix(name))
                .map(String::from)
        };
        let inputs = list
            .lines()
            .filter_map(|it| field(it, "id=").zip(field(it, "tot-net-in=")));
        io::Result::Ok(Vec::from_iter(inputs))
    };
    let (before, after) = (inputs_after(500)?, inputs_after(2000)?);
    let mut silent = after.iter().filter(|it| before.contains(it));
    silent.try_for_each(|(id, _)| primary.run_all(&[&["CLIENT", "KILL", "ID", id]]))
}

/// Reads a part of a snapshot over a slow link.
fn slow_snapshot(task: &mut Task<'_>) -> io::Result<()> {
    let port = task.cluster.owner(HOME)?.server.port;
    let mut link = crate::cluster::connect(port, Duration::from_secs(10))?;
    link.ask(&["REPLCONF", "capa", "eof"])?;
    link.send(&request(&["PSYNC", "?", "-1"]))?;
    let mut piece = vec![0; task.percent(1) / task.draw.pick(&[2, 20])];
    for _ in 0..100 {
        // The primary may drop such a reader.
        if link.stream().read(&mut piece).unwrap_or(0) == 0 {
            break;
        }
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

fn freeze(task: &mut Task<'_>, db: &str) -> io::Result<()> {
    let replica = replica(task, db)?;
    replica.server.signal("STOP");
    thread::sleep(Duration::from_secs(task.draw.pick(&[3, 7, 14])));
    replica.server.signal("CONT");
    wait("the replica", || {
        Ok(replica.info("master_link_status")? == "up")
    })
}

/// Moves a database out of the full shard, or back into it.
fn migrate(task: &mut Task<'_>) -> io::Result<()> {
    let (source, home) = (task.cluster.owner(MOVING)?, task.cluster.owner(HOME)?);
    let target = match source.server.port == home.server.port {
        true => task.cluster.owner(AWAY)?,
        false => home,
    };
    let mut client = task.connect()?;
    client.run_all(&[&["SELECT", MOVING]])?;
    let slot = text_of(&client.ask(&["CLUSTER", "KEYSLOT", "list"])?);
    let id = target.ask("CLUSTER MYID")?;
    let reply = source.ask(&format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"
    ))?;
    ensure(reply == "OK", &reply)?;
    let mut writer = crate::cluster::connect(source.proxy, Duration::from_secs(60))?;
    writer.run_all(&[&["SELECT", MOVING]])?;
    wait("the migration", || {
        task.pipeline(&mut writer, 100, |_| {
            request(&["RPOPLPUSH", "list", "list"])
        })?;
        let jobs = source.ask("CLUSTER GETSLOTMIGRATIONS")?;
        let has_ended = |state: &str| {
            ["success", "failed", "cancelled"]
                .iter()
                .any(|it| state.starts_with(it))
        };
        Ok(jobs.split(" state ").skip(1).all(has_ended))
    })?;
    let has_moved = task.cluster.owner(MOVING)?.server.port == target.server.port;
    // A target that is not a full cache at the start refuses an import that does not fit.
    let jobs = target.ask("CLUSTER GETSLOTMIGRATIONS")?;
    let newest = jobs.split(" state ").nth(1).unwrap_or_default();
    let is_refused = newest.contains("the target evicts no keys for an import");
    ensure(has_moved || is_refused, "the migration has failed")
}

fn replica<'a>(task: &Task<'a>, db: &str) -> io::Result<&'a Node> {
    let replicas = task.cluster.replicas(task.cluster.owner(db)?);
    let first = replicas.first().copied();
    first.ok_or_else(|| io::Error::other("no replica answers"))
}

fn ensure(condition: bool, error: &str) -> io::Result<()> {
    condition
        .then_some(())
        .ok_or_else(|| io::Error::other(error))
}
