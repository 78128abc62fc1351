//! Prints a server's keys and then every write. To resume, pass the last position that it printed.
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::io::{ErrorKind::*, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use shoal_capture::{Capture, Change, Config};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let Some(server) = std::env::args().nth(1) else {
        println!("usage: change_capture <host:port> [position]");
        return Ok(());
    };
    let position = std::env::args().nth(2).map(|it| it.parse()).transpose()?;
    let mut socket = TcpStream::connect(server)?;
    socket.set_read_timeout(Some(Duration::from_millis(100)))?;
    let (start, mut buffer) = (Instant::now(), [0; 16 * 1024]);
    let now = || shoal_capture::Instant::ORIGIN + start.elapsed();
    let mut capture = Capture::new(Config::default(), position, now());
    loop {
        while let Some(change) = capture.poll_change(now())? {
            match change {
                Change::Key { db, key, value, .. } => println!("[{db}] {key:?} = {value:?}"),
                Change::Transaction { commands, position } => println!("{position} {commands:?}"),
                other => println!("{other:?}"),
            }
        }
        while let Some(bytes) = capture.poll_transmit() {
            socket.write_all(&bytes)?;
        }
        match socket.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(len) => capture.handle_bytes(now(), &buffer[..len]),
            Err(error) if matches!(error.kind(), WouldBlock | TimedOut | Interrupted) => {}
            Err(error) => return Err(error.into()),
        }
        capture.handle_timeout(now());
    }
}
