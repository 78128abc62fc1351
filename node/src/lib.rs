#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod other_roles;

use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::path::Path;
use std::process::ExitCode;

use shoal_config::{Commit, REDIS_VERSION};
use shoal_keyspace::{Extension, Extensions};

// The crate that appears in the public API.
pub use shoal_server::shoal_keyspace;

/// The commit that `build.rs` has found.
const COMMIT: Commit = Commit::new(
    env!("SHOAL_BUILD_COMMIT"),
    matches!(env!("SHOAL_BUILD_DIRTY").as_bytes(), b"true"),
);

/// The extensions that the Cargo features select.
static BUNDLED: &[&Extension] = &[
    #[cfg(feature = "json")]
    &shoal_json::JSON,
    #[cfg(feature = "bloom")]
    &shoal_bloom::BLOOM,
];

const USAGE: &str = "\
Usage: shoal [/path/to/redis.conf] [-] [--option value ...]
       shoal SUBCOMMAND [ARGUMENT...]
       shoal help [SUBCOMMAND]
       shoal -v or --version
       shoal -h or --help

In the subcommands, NODE is HOST:PORT, a local PORT, or a redis:// or rediss:// URL.
Several addresses with commas, but no URLs, let a command work while one node is down.
";
const EXAMPLES: &str = "
Examples:
       shoal (run the server with the defaults)
       echo 'maxmemory 128mb' | shoal -
       shoal /etc/redis/6379.conf
       shoal --port 7777
       shoal --port 7777 --replicaof 127.0.0.1 8888
       shoal /etc/redis/6379.conf --loglevel verbose -
       shoal /etc/redis/6379.conf --cluster-enabled yes
       shoal local (run a whole cluster on this machine until Ctrl-C)
       shoal simulate --nodes 100 --scenario kill-half (simulate half of the nodes failing)
";

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: shoal_slab::SlabAllocator<shoal_server::Allocator> =
    shoal_slab::SlabAllocator::new(shoal_server::Allocator::INSTANCE);

/// Runs the `shoal` program with the arguments of the process, and returns its exit code.
///
/// The node and the subcommands have `extensions`, besides those that the Cargo features select. If
/// their names conflict, the function prints the conflict and fails.
///
/// Call this from `main` before starting any thread, because a node changes process-wide settings.
pub fn main(extensions: &[&'static Extension]) -> ExitCode {
    let args: Vec<Vec<u8>> = std::env::args_os()
        .skip(1)
        .map(OsStringExt::into_vec)
        .collect();
    // `shoal call NODE COMMAND…` can have keys and values in any later argument.
    let is_call = args.first().is_some_and(|name| name == b"call");
    shoal_server::hide_secret_arguments(&args, if is_call { 1 } else { args.len() });
    let extensions = match Extensions::new(BUNDLED.iter().chain(extensions).copied()) {
        Ok(extensions) => extensions,
        Err(conflict) => return fail(&conflict.to_string()),
    };
    shoal_tools::set_extensions(extensions.clone());
    let program = program_name();
    if program.contains("-check-aof") {
        return shoal_tools::check_aof("redis-check-aof", &to_strings(&args));
    }
    if program.contains("-check-rdb") {
        return shoal_tools::check_rdb("redis-check-rdb", &to_strings(&args));
    }
    if let Some(text) = other_roles::rejection(&program, &args) {
        return fail(text);
    }
    match args.first().map(Vec::as_slice) {
        Some(b"-v" | b"--version") => print_version(),
        Some(b"help") if args.len() > 1 => shoal_tools::help(&String::from_utf8_lossy(&args[1])),
        Some(b"-h" | b"--help" | b"help") => {
            print(&[USAGE, &shoal_tools::grouped_summary(), EXAMPLES].concat())
        }
        _ => shoal_tools::dispatch()
            .unwrap_or_else(|| shoal_server::main_with_extensions(&args, COMMIT, extensions)),
    }
}

/// Returns the file name in `argv[0]`, which differs from `shoal` if the binary was started through
/// a symbolic link. Callers match substrings of it, because names such as `redis-check-rdb` may
/// have a version suffix or a Valkey prefix.
fn program_name() -> String {
    let called = std::env::args_os().next().unwrap_or_default();
    let name = Path::new(&called).file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn to_strings(args: &[Vec<u8>]) -> Vec<String> {
    let text = |arg: &Vec<u8>| String::from_utf8_lossy(arg).into_owned();
    args.iter().map(text).collect()
}

/// Prints the output of `--version`. External tools expect `v=` followed by a Redis version. Add
/// new fields at the end, because scripts select fields by position.
fn print_version() -> ExitCode {
    let malloc = if cfg!(feature = "jemalloc") {
        "jemalloc"
    } else {
        "system"
    };
    let version = env!("CARGO_PKG_VERSION");
    print(&format!(
        "Redis server v={REDIS_VERSION} shoal={version} malloc={malloc} bits={} sha={COMMIT}\n",
        usize::BITS
    ))
}

fn print(text: &str) -> ExitCode {
    // Unlike `print!`, this does not panic if the reader has closed the pipe.
    let _ = std::io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

#[allow(clippy::print_stderr, reason = "no log exists yet")]
fn fail(reason: &str) -> ExitCode {
    eprintln!("{reason}");
    ExitCode::FAILURE
}
