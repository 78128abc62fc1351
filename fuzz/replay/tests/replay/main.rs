//! Runs every fuzz target as a test on its corpus and on a few seeded mutations of each entry.
//!
//! This takes seconds and needs neither libFuzzer nor an instrumented build. Set `SHOAL_SEED` for
//! different mutations, and use `fuzz/campaign.sh` to search for new failures. `SHOAL_FUZZ_INPUTS`
//! names a directory with further inputs, which is laid out like `fuzz/grown`.
//!
//! Each layer has a feature: `--no-default-features --features gossip` builds and runs one layer.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]
#![allow(
    clippy::print_stderr,
    reason = "a failure prints the input that caused it"
)]
#![allow(
    clippy::duplicate_mod,
    reason = "targets share files, and are programs of their own elsewhere"
)]

// Make the targets' `libfuzzer_sys` imports resolve to this crate.
extern crate self as libfuzzer_sys;

mod campaign;
mod cargo_fuzz;
mod layout;

use std::path::Path;

pub use arbitrary;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;
// Two targets include private files of other crates, which look for these items in the crate root.
#[cfg(feature = "node")]
use {
    backup_formats::store,
    import_follow::import,
    shoal_archive::{DatabaseMap, Error, command, piece, writer},
};

/// Replaces libFuzzer's macro, defining the target as a plain function without a C entry point.
#[macro_export]
macro_rules! fuzz_target {
    (|$data:ident: &[u8]| $body:expr) => {
        pub(crate) fn run_target($data: &[u8]) {
            $body
        }
    };
    (|$data:ident: $type:ty| $body:expr) => {
        pub(crate) fn run_target(bytes: &[u8]) {
            let input = $crate::arbitrary::Unstructured::new(bytes);
            let value = <$type as $crate::arbitrary::Arbitrary>::arbitrary_take_rest(input);
            // Skip bytes from which no value can be built.
            let Ok($data) = value else { return };
            $body
        }
    };
}

/// Number of mutations per corpus entry.
const MUTATIONS: usize = 3;
/// The targets that decode their input with `arbitrary`. Any bytes are a valid input for them, and
/// a corpus entry can lose its meaning when the target changes, so they also run on random inputs.
/// The script of `proxy` does too, because random bytes contain many of its steps.
const STRUCTURED: [&str; 13] = [
    "client_options",
    "cluster_auth",
    "comparison",
    "config_set",
    "election",
    "function_load",
    "import_follow",
    "jemalloc_slabs",
    "proxy",
    "psync_primary",
    "script_values",
    "slab_allocator",
    "slot_export",
];
/// Number of random inputs for each of those targets.
const RANDOM_INPUTS: usize = 200;
/// The targets that also generate a value from a hash of each input.
const GENERATING: &[&str] = &[
    "aof_log",
    "aof_manifest",
    "backup_formats",
    "bus_packet",
    "capture",
    "client_rules",
    "cluster_client",
    "databases",
    "failover_rules",
    "nodes_conf",
    "primary_rules",
    "psync",
    "rdb",
    "rdb_intset",
    "rdb_listpack",
    "rdb_lzf",
    "rdb_reader",
    "rdb_stream",
    "rdb_writer",
    "resp_reply",
    "resp_request",
    "resp_values",
    "slot_migration",
    "slot_routing",
    "slot_values",
    "sync_rules",
    "topology",
];
/// Number of short inputs that serve only as seeds for each of those targets.
const GENERATED_VALUES: usize = 500;
/// The targets whose input seeds a scenario, which takes longer than a generated value.
const SEEDED: &[&str] = &[
    "bus_detection",
    "bus_membership",
    "bus_ownership",
    "coordinator_api",
    "record_rules",
];
/// Number of scenarios for each of those targets.
const SCENARIOS: usize = 100;

/// A guard that saves the current input and prints its path if the target panics.
struct Input<'a> {
    target: &'a str,
    entry: &'a str,
    bytes: &'a [u8],
}

impl Drop for Input<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let path = std::env::temp_dir().join(format!("{}-{}", self.target, self.entry));
            let kept = std::fs::write(&path, self.bytes);
            eprintln!(
                "{}, {}: {kept:?} {}",
                self.target,
                self.entry,
                path.display()
            );
        }
    }
}

fn replay(target: &str, run: fn(&[u8])) {
    let seed = std::env::var("SHOAL_SEED").ok();
    let seed = seed.map_or(1, |seed| seed.parse().unwrap());
    let mut random = Pcg64::seed_from_u64(seed);
    let run_input = |entry: &str, bytes: &[u8]| {
        let input = Input {
            target,
            entry,
            bytes,
        };
        run(input.bytes);
    };

    for path in &layout::corpus(target) {
        let name = path.file_name().unwrap().to_string_lossy();
        let bytes = std::fs::read(path).unwrap();
        run_input(&name, &bytes);
        for mutation in 0..MUTATIONS {
            run_input(
                &format!("{name}-{seed}-{mutation}"),
                &mutated(&bytes, &mut random),
            );
        }
    }
    if let Some(directory) = std::env::var_os("SHOAL_FUZZ_INPUTS") {
        for path in &layout::inputs(Path::new(&directory), target) {
            let name = path.file_name().unwrap().to_string_lossy();
            run_input(&name, &std::fs::read(path).unwrap());
        }
    }
    if STRUCTURED.contains(&target) {
        // A new generator keeps these inputs the same when the corpus changes.
        let mut random = Pcg64::seed_from_u64(seed);
        for input in 0..RANDOM_INPUTS {
            let mut bytes = vec![0; random.next_u32() as usize % 2048];
            random.fill_bytes(&mut bytes);
            run_input(&format!("random-{seed}-{input}"), &bytes);
        }
    }
    if SEEDED.contains(&target) {
        for scenario in 0..SCENARIOS {
            let name = format!("scenario-{seed}-{scenario}");
            run_input(&name, name.as_bytes());
        }
    }
    if GENERATING.contains(&target) {
        for value in 0..GENERATED_VALUES {
            let name = format!("generated-{seed}-{value}");
            run_input(&name, name.as_bytes());
        }
    }
}

/// Returns a copy that is truncated, has a suffix repeated, or has one byte or bit changed.
fn mutated(bytes: &[u8], random: &mut Pcg64) -> Vec<u8> {
    let mut copy = bytes.to_vec();
    if copy.is_empty() {
        return vec![random.next_u32() as u8];
    }
    let offset = random.next_u32() as usize % copy.len();
    match random.next_u32() % 4 {
        0 => copy.truncate(offset),
        1 => copy.extend_from_slice(&bytes[offset..]),
        2 => copy[offset] = random.next_u32() as u8,
        _ => copy[offset] ^= 1 << (random.next_u32() % 8),
    }
    copy
}

/// Defines one test per fuzz target, with the target's name, if the feature of its layer is
/// enabled.
macro_rules! targets {
    ($($layer:literal { $($name:ident $path:literal)* })*) => {
        $($(
            #[cfg(feature = $layer)]
            #[allow(
                unused_attributes,
                unused_imports,
                unreachable_pub,
                reason = "each target is also built as a standalone program"
            )]
            #[path = $path]
            mod $name;

            #[cfg(feature = $layer)]
            #[test]
            fn $name() {
                replay(stringify!($name), $name::run_target);
            }
        )*)*

        /// The layer and the name of each target that has a test.
        const REPLAYED: &[(&str, &str)] = &[$($(($layer, stringify!($name)),)*)*];
    };
}

targets! {
    "resp" {
        resp_reply "../../../fuzz_targets/resp/resp_reply.rs"
        resp_request "../../../fuzz_targets/resp/resp_request.rs"
        resp_values "../../../fuzz_targets/resp/resp_values/main.rs"
    }
    "slots" {
        client_rules "../../../fuzz_targets/slots/client_rules/main.rs"
        cluster_client "../../../fuzz_targets/slots/cluster_client.rs"
        databases "../../../fuzz_targets/slots/databases.rs"
        slot_routing "../../../fuzz_targets/slots/slot_routing/main.rs"
        slot_values "../../../fuzz_targets/slots/slot_values/main.rs"
        topology "../../../fuzz_targets/slots/topology.rs"
    }
    "gossip" {
        bus_detection "../../../fuzz_targets/gossip/bus_detection/main.rs"
        bus_machine "../../../fuzz_targets/gossip/bus_machine.rs"
        bus_membership "../../../fuzz_targets/gossip/bus_membership/main.rs"
        bus_ownership "../../../fuzz_targets/gossip/bus_ownership/main.rs"
        bus_packet "../../../fuzz_targets/gossip/bus_packet.rs"
        cluster_auth "../../../fuzz_targets/gossip/cluster_auth.rs"
        coordinator "../../../fuzz_targets/gossip/coordinator/main.rs"
        coordinator_api "../../../fuzz_targets/gossip/coordinator_api/main.rs"
        group "../../../fuzz_targets/gossip/group.rs"
        nodes_conf "../../../fuzz_targets/gossip/nodes_conf.rs"
        record "../../../fuzz_targets/gossip/record/main.rs"
        record_rules "../../../fuzz_targets/gossip/record_rules/main.rs"
    }
    "replication" {
        aof_log "../../../fuzz_targets/replication/aof_log.rs"
        aof_manifest "../../../fuzz_targets/replication/aof_manifest.rs"
        capture "../../../fuzz_targets/replication/capture.rs"
        election "../../../fuzz_targets/replication/election.rs"
        failover_rules "../../../fuzz_targets/replication/failover_rules/main.rs"
        primary_rules "../../../fuzz_targets/replication/primary_rules/main.rs"
        psync "../../../fuzz_targets/replication/psync.rs"
        psync_primary "../../../fuzz_targets/replication/psync_primary.rs"
        rdb "../../../fuzz_targets/replication/rdb.rs"
        rdb_intset "../../../fuzz_targets/replication/rdb_intset.rs"
        rdb_listpack "../../../fuzz_targets/replication/rdb_listpack.rs"
        rdb_lzf "../../../fuzz_targets/replication/rdb_lzf.rs"
        rdb_reader "../../../fuzz_targets/replication/rdb_reader/main.rs"
        rdb_stream "../../../fuzz_targets/replication/rdb_stream.rs"
        rdb_writer "../../../fuzz_targets/replication/rdb_writer/main.rs"
        slot_migration "../../../fuzz_targets/replication/slot_migration.rs"
        sync_rules "../../../fuzz_targets/replication/sync_rules/main.rs"
        sync_set "../../../fuzz_targets/replication/sync_set/main.rs"
    }
    "node" {
        acl_rules "../../../fuzz_targets/node/acl_rules.rs"
        apply "../../../fuzz_targets/node/apply.rs"
        archive "../../../fuzz_targets/node/archive/main.rs"
        autopilot "../../../fuzz_targets/node/autopilot.rs"
        backup_formats "../../../fuzz_targets/node/backup_formats/main.rs"
        bloom_chunks "../../../fuzz_targets/node/bloom_chunks.rs"
        bloom_value "../../../fuzz_targets/node/bloom_value.rs"
        client_options "../../../fuzz_targets/node/client_options/main.rs"
        cluster_commands "../../../fuzz_targets/node/cluster_commands.rs"
        combined_run "../../../fuzz_targets/node/combined_run.rs"
        commands "../../../fuzz_targets/node/commands/main.rs"
        comparison "../../../fuzz_targets/node/comparison.rs"
        config_set "../../../fuzz_targets/node/config_set.rs"
        function_load "../../../fuzz_targets/node/function_load.rs"
        hyperloglog "../../../fuzz_targets/node/hyperloglog.rs"
        import_follow "../../../fuzz_targets/node/import_follow/main.rs"
        jemalloc_slabs "../../../fuzz_targets/node/jemalloc_slabs.rs"
        json_path "../../../fuzz_targets/node/json_path.rs"
        json_stored "../../../fuzz_targets/node/json_stored.rs"
        json_text "../../../fuzz_targets/node/json_text.rs"
        lifecycle "../../../fuzz_targets/node/lifecycle.rs"
        manager "../../../fuzz_targets/node/manager.rs"
        membership "../../../fuzz_targets/node/membership.rs"
        memory_budget "../../../fuzz_targets/node/memory_budget/main.rs"
        observer "../../../fuzz_targets/node/observer.rs"
        proxy "../../../fuzz_targets/node/proxy.rs"
        rdb_restore "../../../fuzz_targets/node/rdb_restore.rs"
        redis_conf "../../../fuzz_targets/node/redis_conf.rs"
        relay "../../../fuzz_targets/node/relay.rs"
        script_libraries "../../../fuzz_targets/node/script_libraries.rs"
        script_values "../../../fuzz_targets/node/script_values.rs"
        sentinel "../../../fuzz_targets/node/sentinel.rs"
        set_aside "../../../fuzz_targets/node/set_aside/main.rs"
        settings_distribution "../../../fuzz_targets/node/settings_distribution.rs"
        settings_document "../../../fuzz_targets/node/settings_document.rs"
        slab_allocator "../../../fuzz_targets/node/slab_allocator.rs"
        slot_export "../../../fuzz_targets/node/slot_export.rs"
    }
}
