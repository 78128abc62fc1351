//! Nodes that start with data but without nodes.conf.

use super::*;

const PARTIAL_COVERAGE: &str = "cluster-require-full-coverage no\n";

fn restart(world: &mut World, host: HostId) {
    world.reboot(host);
    world.advance_ms(5000);
}

#[test]
fn node_without_nodes_conf_serves_nothing_until_it_rejoins() {
    let commands = format!("{ALWAYS}aof-use-rdb-preamble no\n");
    for (conf, has_incarnation) in [
        ("", false),
        (ALWAYS, true),
        (ALWAYS, false),
        (&commands, false),
    ] {
        let mut world = shard(&format!("{PARTIAL_COVERAGE}{conf}"));
        ok(&mut world, A, "SET k old");
        ok(&mut world, A, "SAVE");
        world.kill(A);
        world.lose_files(A, |path| {
            path.ends_with("nodes.conf") || !has_incarnation && path.ends_with("incarnation")
        });
        let primary = await_primary(&mut world, &[B, C]);
        ok(&mut world, primary, "SET k new");
        for _ in 0..2 {
            restart(&mut world, A);
            fails(&mut world, A, "GET k", "CLUSTERDOWN");
            assert_eq!(world.view(A).slot_counts().assigned, 0);
            assert!(world.logged(A, "Not serving the loaded keys"));
        }

        ok(&mut world, A, &format!("CLUSTER MEET {primary} 7000"));
        world.advance_ms(3000);
        restart(&mut world, A);
        assert!(world.run(A, &["ASKING", "GET k"]).starts_with("-MOVED"));
        assert_eq!(world.data(A).unwrap().keyspace().total_keys(), 1);

        ok(&mut world, A, "FLUSHALL");
        let replicate = format!("CLUSTER REPLICATE {}", id(&world, primary));
        ok(&mut world, A, &replicate);
        await_field(&mut world, A, "sync_state", "member");
        assert_eq!(world.run(A, &["READONLY", "GET k"]), bulk("new"));
    }
}

#[test]
fn node_without_nodes_conf_serves_its_keys_after_addslots() {
    let mut world = plain_cluster(1, 1, ALWAYS);
    ok(&mut world, A, "SET k v");
    world.kill(A);
    world.remove_nodes_conf(A);
    restart(&mut world, A);
    ok(&mut world, A, "CLUSTER ADDSLOTSRANGE 0 16383");
    restart(&mut world, A);
    assert_eq!(world.cmd(A, "GET k"), bulk("v"));
}

#[test]
fn standalone_rdb_file_seeds_a_new_cluster_node() {
    let options = Options {
        nodes: 1,
        conf: "cluster-enabled no\n".into(),
        ..Options::default()
    };
    let mut world = World::new(1, options);
    world.advance_ms(100);
    ok(&mut world, A, "SET k v");
    ok(&mut world, A, "SAVE");
    world.append_conf(A, &format!("cluster-enabled yes\n{PARTIAL_COVERAGE}"));
    restart(&mut world, A);
    assert_eq!(world.cmd(A, "GET k"), bulk("v"));
}
