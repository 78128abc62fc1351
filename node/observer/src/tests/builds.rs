//! Tests of the check for different builds.

use super::*;

#[test]
fn doctor_lists_the_nodes_of_each_build_until_all_run_the_same() {
    let mut servers = MockCluster::new(&SHOAL);
    let addresses = Vec::from_iter(servers.infos.keys().cloned());
    let [a, b, c, d] = &addresses[..] else {
        panic!("{addresses:?}");
    };
    for address in [a, b, c] {
        servers.change(address, "redis_git_sha1", "55b13e9a");
    }
    servers.change(c, "redis_git_dirty", "1");
    let title = format!(
        "different builds of Shoal: an unknown commit on {d}; commit 55b13e9a on {a}, {b}; commit \
         55b13e9a with changes on {c}"
    );
    servers.expect(Level::Note, &title);

    servers.change(c, "redis_git_dirty", "0");
    servers.change(d, "redis_git_sha1", "55b13e9a");
    servers.run(Duration::from_secs(2));
    servers.expect_none("different builds");
}
