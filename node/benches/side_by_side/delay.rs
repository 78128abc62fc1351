//! A TCP relay that delays all traffic, like the network between two zones.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// The number of chunks in flight in one direction.
const WINDOW: usize = 1024;

/// Relays connections to `target` until the process ends. Returns the port on which it listens.
pub(crate) fn relay(target: u16, round_trip: Duration) -> io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (near, _) = listener.accept()?;
            let far = TcpStream::connect((Ipv4Addr::LOCALHOST, target))?;
            forward(near.try_clone()?, far.try_clone()?, round_trip / 2)?;
            forward(far, near, round_trip / 2)?;
        }
    });
    Ok(port)
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, receiver) = mpsc::sync_channel(WINDOW);
    thread::spawn(move || {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(len @ 1..) = from.read(&mut buffer)
            && sender
                .send((Instant::now() + delay, buffer[..len].to_vec()))
                .is_ok()
        {}
    });
    thread::spawn(move || -> io::Result<()> {
        for (due, bytes) in receiver {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)?;
        }
        to.shutdown(Shutdown::Both)
    });
    Ok(())
}
