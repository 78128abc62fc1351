//! Files written by earlier releases load completely.
//!
//! Each directory in `tests/data/releases` was written by the commit in its name. It has keys of
//! every type in both the base and the incremental AOF, the same keys in an RDB file, a function
//! library, an ACL file, `nodes.conf` and a rewritten `redis.conf`.

use std::path::Path;

use crate::harness::{Server, shoal};

/// Each release, and its reply to `DEBUG DIGEST`.
const RELEASES: [(&str, &str); 3] = [
    ("76a73b5", "66c0ec44e94465789704607b1dbdca98f9b3d99a"),
    ("a8c3af3b", "03f6868d071f19382df90f97f879c86496bb9fc2"),
    ("55b13e9a", "03f6868d071f19382df90f97f879c86496bb9fc2"),
];

#[test]
fn data_and_config_files_written_by_earlier_releases_load_completely() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/releases");
    for (release, digest) in RELEASES {
        let files = releases.join(release);
        let nodes_conf = std::fs::read_to_string(files.join("nodes.conf")).unwrap();
        for appendonly in ["yes", "no"] {
            let args = ["redis.conf", "--appendonly", appendonly];
            let server = Server::start_on(&shoal(), &args, &files);
            let mut client = server.client();
            let info = client.wait_for_text(&["CLUSTER", "INFO"], "state:ok");
            assert!(info.contains("cluster_my_epoch:7"), "{release}: {info}");
            let mut expect = |command: &str, reply: &str| {
                let args: Vec<_> = command.split(' ').collect();
                let context = format!("{release}, appendonly {appendonly}: {command}");
                assert_eq!(client.text(&args), reply, "{context}");
            };
            expect("CLUSTER MYID", &nodes_conf[..40]);
            expect("CONFIG GET maxmemory", "maxmemory 104857600");
            expect("DEBUG DIGEST", digest);
            expect("FCALL answer 0", "42");
            for tag in ["base", "incr"] {
                expect(&format!("PEXPIRETIME {{{tag}}}ttl"), "4102444800000");
                expect(&format!("XPENDING {{{tag}}}stream g"), "2 1-1 2-1 c 2");
                if release != "76a73b5" {
                    let command = format!("HPEXPIRETIME {{{tag}}}hash:large FIELDS 1 m0");
                    expect(&command, "4102444800000");
                }
            }
            expect("AUTH app secret", "OK");
            expect("GET {base}string", "value");
            expect("GET {incr}string", "-NOPERM No permissions to access a key");
        }
    }
}
