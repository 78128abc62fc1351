//! A forgotten replica that returns with the only copy of its shard's data.

use core::time::Duration;

use super::autopilot::{await_detail, id, is_listed, kill, pass, piloted, shards, start};
use super::{text, wait_for};
use crate::set_aside::keys_in;

#[test]
fn forgotten_replica_is_not_wiped_by_its_emptied_primary() {
    let lines = "cluster-autopilot-shards 1\ncluster-autopilot-replicas 2\n\
                 cluster-lost-data-patience 2";
    let mut world = piloted(4, 4, lines);
    let (shard, world) = (shards(&world).remove(0), &mut world);
    let replica = *shard[1..].iter().max().unwrap();
    let keys = |world: &shoal_sim::World, host| world.data(host).unwrap().keyspace().total_keys();
    let saved = keys(world, replica);
    assert_eq!(text(world, replica, &["SAVE"]), "OK");
    let old = kill(world, replica);
    await_detail(world, "", |it| !is_listed(it, old));

    let others = Vec::from_iter(shard.iter().filter(|it| **it != replica));
    for host in &others {
        kill(world, **host);
        world.lose_files(**host, |path| path.ends_with(".rdb"));
    }
    start(world, others.iter().map(|it| it.0));
    pass(world, Duration::from_secs(15));
    assert_eq!(keys(world, shard[0]), 0);

    start(world, [replica.0]);
    wait_for(world, "the reset", |world| id(world, replica) != old);
    pass(world, Duration::from_secs(30));
    assert_eq!(
        keys_in(world, replica, &format!("forgotten-{old}.rdb")),
        saved
    );
}
