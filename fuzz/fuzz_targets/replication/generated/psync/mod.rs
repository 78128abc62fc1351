//! Plays a primary against a replica over several connections.
//!
//! The script knows the right reaction to each of its steps, and compares the replica's events,
//! output, deadline and queries with it. Any step may be replaced by a fault, which must close the
//! connection for the right reason and with the right delay.

mod echo;
mod faults;
mod handshake;
mod lines;
mod link;
mod records;
mod resync;
mod stream;

use super::basics;
use super::draw::{self, Draw};
use super::multibulk::multibulk;

pub fn check(draw: &mut Draw) {
    lines::check(draw);
    let mut link = link::Link::new(draw);
    for _ in 0..5 {
        let Err(link::Closed) = serve(&mut link);
    }
    link.stop();
}

/// Runs one connection, which always ends.
fn serve(link: &mut link::Link<'_>) -> Result<std::convert::Infallible, link::Closed> {
    resync::prepare(link);
    handshake::introduce(link)?;
    let mut stream = records::Stream::new(link.draw);
    resync::resync(link, &mut stream)?;
    stream::replicate(link, stream)
}
