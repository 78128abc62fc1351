//! The binary `shoal`: a Redis Cluster node with redis-server's command line, and our own subcommands.
//!
//! The shell moves bytes and decides nothing: sockets, files, clocks, signals and threads are here, and every
//! decision is made by the two planes of `shoal-core`. Clients, the link to the primary and the data plane live
//! on the main thread; the cluster bus and the control plane on another; two queues connect them.

mod again;
mod allocator;
mod bus;
mod check_aof;
mod check_rdb;
mod clients;
mod clock;
mod connection;
mod container;
mod control;
mod create;
mod daemon;
mod dashboard;
mod data;
mod descriptors;
mod disk;
mod doctor;
mod driver;
mod facts;
mod fairness;
mod gate;
mod host;
mod http;
mod import;
mod io_threads;
mod lazyfree;
mod links;
mod listeners;
mod local;
mod log;
mod logo;
mod metrics;
mod names;
mod neighbours;
mod options;
mod other_roles;
mod outbox;
mod ping;
mod process;
mod readiness;
mod remote;
mod server;
mod server_thread;
mod shutdown;
mod simulate;
mod socket;
mod startup;
mod supervisor;
mod syslog;
mod terminal;
mod timer;
mod tls;
mod top;

use std::os::unix::ffi::OsStringExt;
use std::path::Path;
use std::process::ExitCode;

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let words: Vec<Vec<u8>> = std::env::args_os()
        .skip(1)
        .map(OsStringExt::into_vec)
        .collect();
    let program = own_name();
    if program.contains("-check-aof") {
        return check_aof::main("redis-check-aof", &texts(&words));
    }
    if program.contains("-check-rdb") {
        return check_rdb::main("redis-check-rdb", &texts(&words));
    }
    if let Some(text) = other_roles::refusal(&program, &words) {
        return startup::refuse(text);
    }
    match words.first().map(Vec::as_slice) {
        Some(b"local") => local::main(),
        Some(b"simulate") => simulate::main(),
        Some(b"import") => import::main(),
        Some(b"create") => create::main(),
        Some(b"ping") => ping::main(),
        Some(b"doctor") => doctor::main(),
        Some(b"top") => top::main(),
        Some(b"dashboard") => dashboard::main(),
        Some(b"check-aof") => check_aof::main(
            "shoal check-aof",
            &texts(words.get(1..).unwrap_or_default()),
        ),
        Some(b"check-rdb") => check_rdb::main(
            "shoal check-rdb",
            &texts(words.get(1..).unwrap_or_default()),
        ),
        Some(b"-v" | b"--version") => startup::print_version(),
        Some(b"-h" | b"--help") => startup::print_usage(),
        _ => startup::main(&words),
    }
}

/// The name by which the binary was called, perhaps through a link. `redis-check-rdb` and its like may have a version behind them,
/// and be those of Valkey.
fn own_name() -> String {
    let called = std::env::args_os().next().unwrap_or_default();
    let name = Path::new(&called).file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn texts(words: &[Vec<u8>]) -> Vec<String> {
    let text = |word: &Vec<u8>| String::from_utf8_lossy(word).into_owned();
    words.iter().map(text).collect()
}
