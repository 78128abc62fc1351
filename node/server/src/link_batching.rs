//! Reads the primary's stream in batches while the data plane allows it, which saves a wake-up for
//! each packet.
//!
//! `SO_RCVLOWAT` keeps the socket from waking the link's task, unless a batch has collected or
//! the connection has ended. The reads in this module bypass tokio, which does not know of the
//! collected input. They would also bypass TLS, so an encrypted link is never batched.

use std::cell::{Cell, RefCell};
use std::io::Read;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::rc::Rc;

use libc::c_int;
use shoal_core::{DataPlane, PrimaryLinkInput};
use shoal_slots::Instant;
use tokio::sync::Notify;

use crate::data::Data;
use crate::timer::Timer;

/// The number of packets in a batch. Linux delays the acknowledgment of small packets until they are
/// read, so a batch must fit the primary's congestion window, which BBR reduces to as few as four
/// packets. Further writes would wait in the primary's kernel, and could be lost if it is killed.
const BATCH_PACKETS: usize = 4;
/// Maximum number of bytes per read.
const READ_LEN: usize = 64 * 1024;
/// Maximum number of reads in a row, so that a fast primary cannot hold the thread. They cover
/// twice as much as batching can have left in the socket.
const READS_MAX: usize = 2 * BATCH_PACKETS;

/// The batched reads from the primary.
#[derive(Default)]
pub(crate) struct LinkBatching {
    /// The connection to the primary, if it can be batched.
    socket: RefCell<Option<Rc<TcpStream>>>,
    /// The time at which an incomplete batch is read. It is set exactly while the socket has the
    /// low-water mark.
    due: Cell<Option<Instant>>,
    /// Whether the socket has had the mark since the last [`Self::finish`]. Input that arrived
    /// under the mark is reported only when it is lowered, possibly after a client's later request.
    has_delayed: Cell<bool>,
    /// The shortest read since the last [`Self::finish`], which estimates the size of a packet.
    packet_len: Cell<Option<usize>>,
    begun: Notify,
    buffer: RefCell<Vec<u8>>,
}

impl LinkBatching {
    /// Sets the unencrypted, nonblocking connection to the primary, or `None` when it is closed.
    pub(crate) fn set_socket(&self, socket: Option<Rc<TcpStream>>) {
        // Linux reports the collected input when the mark is lowered. Other systems may not.
        self.socket
            .replace(socket.filter(|_| cfg!(target_os = "linux")));
        self.due.set(None);
        self.has_delayed.set(false);
    }

    /// Passes the result of a read to the data plane, and begins or ends batching as it decides.
    pub(crate) fn handle_read(&self, data: &Rc<Data>, bytes: &[u8]) {
        let packet_len = bytes.len().min(self.packet_len.get().unwrap_or(READ_LEN));
        // The call runs `finish`, which must not pass in later bytes ahead of these.
        let has_delayed = self.has_delayed.take();
        let (now, may_batch) = (data.clock.now(), self.socket.borrow().is_some());
        data.io.notifier.mark_active();
        let delay = data.call_without_activity(|plane| {
            plane.handle_primary_link(now, PrimaryLinkInput::Bytes(bytes));
            may_batch.then(|| plane.update_link_batching(now))?
        });
        self.has_delayed.set(has_delayed);
        self.packet_len.set(Some(packet_len));
        self.set_due(delay.map(|delay| now.instant + delay));
    }

    /// Passes the collected input to the data plane, and ends batching.
    #[inline]
    pub(crate) fn finish(&self, data: &Rc<Data>) {
        self.packet_len.set(None);
        if self.has_delayed.take() {
            self.set_due(None);
            self.read(data);
            data.call_without_activity(DataPlane::end_link_batching);
        }
    }

    fn read(&self, data: &Rc<Data>) {
        let mut buffer = self.buffer.borrow_mut();
        buffer.resize(READ_LEN, 0);
        for _ in 0..READS_MAX {
            // The previous read may have made the data plane close the link.
            let Some(socket) = self.socket.borrow().clone() else {
                return;
            };
            // An error also wakes the link's task, which reports the end of the connection.
            let Ok(len @ 1..) = (&*socket).read(&mut buffer) else {
                return;
            };
            let input = PrimaryLinkInput::Bytes(&buffer[..len]);
            data.call_without_activity(|plane| plane.handle_primary_link(data.clock.now(), input));
        }
    }

    fn set_due(&self, due: Option<Instant>) {
        let Some(socket) = &*self.socket.borrow() else {
            return;
        };
        match (self.due.replace(due), due) {
            (None, Some(_)) => {
                let len = self.packet_len.get().map_or(1, |len| len * BATCH_PACKETS);
                set_low_water_mark(socket, c_int::try_from(len).unwrap_or(1));
                self.has_delayed.set(true);
                self.begun.notify_one();
            }
            (Some(_), None) => set_low_water_mark(socket, 1),
            _ => {}
        }
    }
}

/// Ends batching when a batch is not complete in time, because the packets have become rarer or
/// smaller. Runs until the node stops.
pub(crate) async fn run(data: Rc<Data>) {
    let (batching, mut timer) = (&data.io.links.batching, None);
    loop {
        batching.begun.notified().await;
        let timer = timer.get_or_insert_with(|| Timer::new(data.clock));
        while let Some(due) = batching.due.get() {
            if due <= data.clock.now().instant {
                batching.finish(&data);
            } else {
                timer.wait(Some(due)).await;
            }
        }
    }
}

/// Sets `SO_RCVLOWAT`. Where that fails, every packet wakes the link's task as usual.
fn set_low_water_mark(socket: &TcpStream, bytes: c_int) {
    let (value, len) = ((&raw const bytes).cast(), c_int::BITS / 8);
    // SAFETY: the socket is open, and `value` points to an integer of `len` bytes.
    unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_RCVLOWAT,
            value,
            len,
        )
    };
}
