//! Drills of the replication stream.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Connection, SimError, World};

use super::shard::{Performed, SHORT_STALL, Shard, check_reply, stall, stores, text};
use crate::harness::cluster::{Cluster, FAILOVER_MARGIN, TIMEOUT};
use crate::harness::run::Run;
use crate::harness::tool::open_session;

/// The time within which active expiry finds the few keys of a run.
const EXPIRY_TIME: Duration = Duration::from_secs(10);

/// A key and a field expire without an access. A replica hides them, but waits for its primary to
/// delete them.
pub(super) fn expire(run: &mut Run, shard: &Shard) -> Performed {
    let (cluster, keys) = (&mut run.cluster, ["key", "field"].map(|it| shard.key(it)));
    cluster.ask_key(&format!("SET {} 1 PX 100", keys[0]))?;
    cluster.ask_key(&format!("HSETEX {} PX 100 FIELDS 1 field 1", keys[1]))?;
    if let Some(&replica) = shard
        .replicas
        .first()
        .filter(|_| !cluster.setup.is_synchronous())
    {
        cluster
            .world
            .run_until(TIMEOUT, World::replicas_caught_up)?;
        let stored = |world: &World| keys.each_ref().map(|it| stores(world, replica, it));
        let before = stored(&cluster.world);
        stall(cluster, &[replica]);
        cluster.run_for(Duration::from_millis(250))?;
        let reads = [
            "READONLY".into(),
            format!("GET {}", keys[0]),
            format!("HGET {} field", keys[1]),
        ];
        let mut session =
            open_session(&mut cluster.world, replica, &reads).ok_or(SimError::TimedOut)?;
        cluster.run_for(SHORT_STALL)?;
        let world = &mut cluster.world;
        let replies = Vec::from_iter(core::iter::from_fn(|| session.poll_reply(world)));
        session.disconnect(world);
        ensure!(
            replies.len() == 3 && replies.iter().all(|it| text(it) != "1"),
            "{replica} serves expired data"
        );
        ensure!(
            stored(world) == before,
            "{replica} deletes expired data by itself"
        );
        world.resume_replication(replica)?;
    }
    run.advance_until(EXPIRY_TIME, |Cluster { world, .. }| {
        world.running_hosts().find_map(|host| {
            let key = keys.iter().find(|it| stores(world, host, it))?;
            Some(format!("{host} keeps the expired {key}"))
        })
    })
}

/// Writers wait for a slow reader of the stream, but not for one that has stopped.
pub(super) fn read_stream_slowly(run: &mut Run, shard: &Shard) -> Performed {
    let (cluster, primary) = (&mut run.cluster, shard.primary);
    check_reply(
        cluster,
        primary,
        "CONFIG SET repl-backlog-size 16kb repl-lag-patience 300",
        "OK",
    )?;
    let limit = |value| ["CONFIG", "SET", "client-output-buffer-limit", value];
    cluster
        .world
        .exchange(primary, &limit("replica 128kb 0 0"))?;
    let reader = follow_stream(&mut cluster.world, primary)?;
    let write = [format!("SET {} {}", shard.key("bulk"), "x".repeat(8000))];
    for is_reading in [true, false] {
        let (mut next_read, deadline) = (
            cluster.world.now(),
            cluster.world.now() + FAILOVER_MARGIN * 2,
        );
        for _ in 0..30 {
            let mut writer =
                open_session(&mut cluster.world, primary, &write).ok_or(SimError::TimedOut)?;
            while writer.poll_reply(&mut cluster.world).is_none() {
                ensure!(
                    cluster.world.now() < deadline,
                    "flow control stops the writes"
                );
                cluster.run_for(Duration::from_millis(2))?;
                if is_reading && cluster.world.now() >= next_read {
                    cluster.world.receive(reader);
                    next_read = cluster.world.now() + SHORT_STALL;
                }
            }
            writer.disconnect(&mut cluster.world);
            cluster.run_for(Duration::from_millis(1))?;
        }
        ensure!(
            cluster.world.is_connected(reader) == is_reading,
            "a reader that {} is {}",
            if is_reading {
                "makes progress"
            } else {
                "has stopped"
            },
            if is_reading {
                "closed"
            } else {
                "kept beyond its limit"
            },
        );
    }
    cluster.world.disconnect(reader);
    cluster
        .world
        .exchange(primary, &limit("replica 256mb 64mb 60"))?;
    Ok(())
}

/// Transactions and scripts are transactions in the stream, however few writes they have.
pub(super) fn propagate_units(run: &mut Run, shard: &Shard) -> Performed {
    let (cluster, key, count) = (
        &mut run.cluster,
        shard.key("unit"),
        run.draw.pick(&[2, 2, 3]),
    );
    let reader = follow_stream(&mut cluster.world, shard.primary)?;
    let script = format!(
        "EVAL {} 1 {key}",
        "redis.call('INCR',KEYS[1]);".repeat(count)
    );
    let pipeline = [
        vec![script, "MULTI".into()],
        vec![format!("INCR {key}"); count],
        vec!["EXEC".into()],
    ];
    let writer = open_session(&mut cluster.world, shard.primary, &pipeline.concat());
    cluster.run_for(SHORT_STALL * 2)?;
    let world = &mut cluster.world;
    let stream = String::from_utf8_lossy(&world.receive(reader)).into_owned();
    writer.into_iter().for_each(|it| it.disconnect(world));
    world.disconnect(reader);
    let units = stream
        .split("MULTI")
        .skip(1)
        .filter_map(|it| it.split_once("EXEC"));
    ensure!(
        units
            .filter(|it| it.0.matches(&key).count() == count)
            .count()
            == 2,
        "the stream has {stream:?}"
    );
    Ok(())
}

/// Opens a connection that receives the primary's further writes.
fn follow_stream(world: &mut World, primary: HostId) -> Result<Connection, SimError> {
    let id = world
        .replication_info(primary, "master_replid")
        .unwrap_or_default();
    let offset = world
        .data(primary)
        .map_or(0, |it| it.replication_status().offset.0);
    let connection = world.connect(primary).ok_or(SimError::TimedOut)?;
    world.request(connection, &["PSYNC", &id, &(offset + 1).to_string()]);
    Ok(connection)
}
