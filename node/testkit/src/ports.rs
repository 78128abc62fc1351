//! Allocation of loopback ports among all test processes of a user.

use std::fs::File;
use std::net::TcpStream;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use crate::wait_for;

/// These ports and their cluster bus ports are below the ephemeral range (32768 and up), so an
/// outgoing connection cannot take one before the server binds it.
const PORTS: Range<u16> = 10_000..20_000;
const BUS_PORT_OFFSET: u16 = 10_000;

/// Returns a free port whose cluster bus port is also free.
pub fn free_port() -> u16 {
    free_ports(1)
}

/// Returns the first of `count` consecutive free ports whose cluster bus ports are also free.
///
/// Ports are probed by connecting, because a listening socket would be inherited by any child that
/// another thread forks, and stay open until that child calls `exec`.
pub fn free_ports(count: u16) -> u16 {
    let is_free = |port| TcpStream::connect(("127.0.0.1", port)).is_err();
    wait_for("free ports", || {
        let first = take(count);
        (first..first + count)
            .all(|port| is_free(port) && is_free(port + BUS_PORT_OFFSET))
            .then_some(first)
    })
}

/// Takes the next `count` ports from a counter in a file, and returns the first.
///
/// A probe alone would accept the port of a server that is starting or restarting. With the shared
/// counter, no process gets a port again until the whole range has been used.
fn take(count: u16) -> u16 {
    let user = std::env::var("USER").unwrap_or_default();
    let path = std::env::temp_dir().join(format!("shoal-test-ports-{user}"));
    let mut options = File::options();
    let file = options.read(true).write(true).create(true).open(path);
    let (file, mut bytes) = (file.unwrap(), [0; 2]);
    file.lock().unwrap();
    file.read_at(&mut bytes, 0).unwrap();
    let next = u16::from_le_bytes(bytes);
    let fits = (PORTS.start..=PORTS.end - count).contains(&next);
    let first = if fits { next } else { PORTS.start };
    let after = (first + count).to_le_bytes();
    file.write_all_at(&after, 0).unwrap();
    // Closing the file would not release the lock while a forked child shares the descriptor.
    file.unlock().unwrap();
    first
}
