//! Tests of the findings about use that depends on placement.

use super::*;

/// Returns a cluster with the unsharded database 1, and a node that has the additional `INFO` lines.
fn cluster_with(lines: &str) -> (MockCluster, String) {
    let mut servers = MockCluster::new(&SHOAL);
    servers.state = "cluster_state:ok\ncluster_managed:1\ncluster_settings_version:7\n\
                     cluster_unsharded_databases:1\n";
    servers.limit_memory();
    let node = servers.at(" 5461-10922");
    servers.add_info(&node, lines);
    (servers, node)
}

#[test]
fn script_that_depends_on_placement_is_reported_without_its_keys() {
    let (mut servers, _) = cluster_with(
        "sharding_db0_colocated_scripts:count=3,idle_seconds=86400\n\
         sharding_db0_colocated_scripts_example0:get \"secret\"\n\
         sharding_db1_cross_database_scripts:count=1,idle_seconds=0\n",
    );
    let advice = servers.expect(Level::Warning, "Scripts in database 0 leave the slot");
    assert!(
        advice.contains("return to one shard and run 'shoal unshard"),
        "{advice}"
    );
    servers.expect(Level::Warning, "database 1 together with another");
    assert!(!format!("{:?}", servers.findings()).contains("secret"));
}

#[test]
fn script_is_not_reported_after_a_day_or_once_its_database_is_unsharded() {
    let (mut servers, _) = cluster_with(
        "sharding_db0_colocated_scripts:count=3,idle_seconds=90000\n\
         sharding_db1_colocated_scripts:count=3,idle_seconds=0\n\
         sharding_db1_scripts:count=3,idle_seconds=0\n",
    );
    servers.expect_none("Scripts");
}

#[test]
fn eviction_is_noted_only_if_it_can_take_permanent_keys_of_another_database() {
    let (mut servers, node) = cluster_with("");
    let base = servers.infos[&node].replace("\ndb", "\n#db");
    for (policy, limit, other, is_noted) in [
        ("allkeys-lru", 1 << 30, "db1:keys=2,expires=1", true),
        ("allkeys-lru", 1 << 30, "db1:keys=2,expires=2", false),
        ("allkeys-lru", 1 << 30, "", false),
        ("allkeys-lru", 0, "db1:keys=2,expires=1", false),
        ("volatile-lru", 1 << 30, "db1:keys=2,expires=1", false),
    ] {
        let info = format!(
            "maxmemory_policy:{policy}\nmaxmemory_effective:{limit}\ndb0:keys=9,expires=9\n\
             {other}\n{base}"
        );
        servers.infos.insert(node.clone(), info);
        servers.run(Duration::from_secs(2));
        match is_noted {
            true => drop(servers.expect(Level::Note, "can evict keys without a TTL")),
            false => servers.expect_none("can evict keys without a TTL"),
        }
    }
}

#[test]
fn advice_to_add_a_shard_names_the_databases_that_it_would_not_divide() {
    let (mut servers, _) = cluster_with("maxmemory_effective:1000\ndb1:keys=2,expires=0\n");
    let advice = servers.expect(Level::Error, "% of the data limit");
    assert!(advice.contains("unsharded database (here: 1)"), "{advice}");
}
