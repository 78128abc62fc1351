//! Batched socket reads and writes through io_uring.
//!
//! io_uring is used only to reduce the number of system calls. tokio still tracks which sockets are
//! ready.
//!
//! Every operation uses `MSG_DONTWAIT`, so it completes before the batch returns, and the kernel
//! keeps no pointer to its buffer. A failed operation reports zero bytes. The caller repeats it
//! with an ordinary system call to get the error.

#![allow(unsafe_code, reason = "the kernel accesses the buffers of a batch")]

use std::io::IoSlice;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::{fmt, io, ptr};

use io_uring::{IoUring, opcode, squeue, types};
use socket2::MsgHdr;

use super::RING_SOCKETS_MAX;

/// The ring of one thread, or `None` after it has failed.
pub struct Ring(Option<IoUring>);

impl Ring {
    /// Creates a ring for the calling thread. Fails before Linux 6.1, and where io_uring is
    /// forbidden, as in most containers.
    pub fn new() -> io::Result<Self> {
        let mut builder = IoUring::builder();
        builder.setup_single_issuer().setup_defer_taskrun();
        builder.setup_submit_all();
        let ring = builder.build(RING_SOCKETS_MAX as u32)?;
        // Test the ring with an empty submission, because a seccomp filter may allow
        // `io_uring_setup` but forbid `io_uring_enter`.
        ring.submit()?;
        Ok(Self(Some(ring)))
    }

    /// Reads from each socket into its buffer, and stores the byte counts in `lens`.
    ///
    /// # Errors
    /// Fails if the ring has become unusable. Any of the reads may then have happened.
    pub fn read<'a>(
        &mut self,
        reads: impl Iterator<Item = (BorrowedFd<'a>, &'a mut [u8])>,
        lens: &mut Vec<usize>,
    ) -> io::Result<()> {
        let entries = reads.map(|(socket, buffer)| {
            let socket = types::Fd(socket.as_raw_fd());
            let read = opcode::Recv::new(socket, buffer.as_mut_ptr(), len_of(buffer));
            read.flags(libc::MSG_DONTWAIT).build()
        });
        // SAFETY: each entry refers to a socket and an exclusive buffer borrowed for `'a`, which
        // outlives this call.
        unsafe { self.run(entries, lens) }
    }

    /// Writes to each socket, and stores the byte counts in `lens`.
    ///
    /// # Errors
    /// Fails if the ring has become unusable. Any of the writes may then have happened.
    pub fn write<'a>(
        &mut self,
        writes: impl Iterator<Item = (BorrowedFd<'a>, &'a [u8])>,
        lens: &mut Vec<usize>,
    ) -> io::Result<()> {
        let entries = writes.map(|(socket, bytes)| {
            let socket = types::Fd(socket.as_raw_fd());
            let write = opcode::Send::new(socket, bytes.as_ptr(), len_of(bytes));
            write.flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL).build()
        });
        // SAFETY: each entry refers to a socket and bytes borrowed for `'a`, which outlives this
        // call.
        unsafe { self.run(entries, lens) }
    }

    /// Like [`Self::write`], for output in several pieces.
    ///
    /// # Errors
    /// Fails if the ring has become unusable. Any of the writes may then have happened.
    pub fn write_vectored<'a>(
        &mut self,
        writes: impl Iterator<Item = (BorrowedFd<'a>, &'a [IoSlice<'a>])>,
        lens: &mut Vec<usize>,
    ) -> io::Result<()> {
        let messages = writes.map(|(socket, pieces)| (socket, MsgHdr::new().with_buffers(pieces)));
        let messages = Vec::from_iter(messages);
        let entries = messages.iter().map(|(socket, header)| {
            let socket = types::Fd(socket.as_raw_fd());
            let write = opcode::SendMsg::new(socket, ptr::from_ref(header).cast());
            let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
            write.flags(flags.cast_unsigned()).build()
        });
        // SAFETY: `MsgHdr` is a transparent wrapper of `msghdr`. The headers outlive this call, as
        // do the sockets and the pieces, which are borrowed for `'a`.
        unsafe { self.run(entries, lens) }
    }

    /// Submits the entries and waits for them. Entries that do not fit in the ring count as failed.
    ///
    /// # Safety
    /// The sockets and buffers that the entries refer to must stay valid until this returns.
    unsafe fn run(
        &mut self,
        entries: impl Iterator<Item = squeue::Entry>,
        lens: &mut Vec<usize>,
    ) -> io::Result<()> {
        lens.clear();
        let Some(ring) = &mut self.0 else {
            lens.extend(entries.map(|_| 0));
            return Ok(());
        };
        let mut queue = ring.submission();
        let mut open = 0;
        for entry in entries {
            // SAFETY: the caller keeps the entry's socket and buffer valid during this call, and
            // the loop below does not end before the operation is complete or discarded.
            let pushed = unsafe { queue.push(&entry.user_data(lens.len() as u64)) };
            open += usize::from(pushed.is_ok());
            lens.push(0);
        }
        drop(queue);
        while open > 0 {
            if let Err(error) = ring.submit_and_wait(open)
                && !matches!(error.raw_os_error(), Some(libc::EINTR | libc::EAGAIN))
            {
                // Close the ring to discard the operations that are still queued. They point to
                // buffers that the caller may free.
                self.0 = None;
                let text = format!("io_uring failed: {error}. Start with `io-uring no`");
                return Err(io::Error::other(text));
            }
            for done in ring.completion() {
                lens[done.user_data() as usize] = usize::try_from(done.result()).unwrap_or(0);
                open -= 1;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ring").finish_non_exhaustive()
    }
}

fn len_of(bytes: &[u8]) -> u32 {
    i32::try_from(bytes.len())
        .unwrap_or(i32::MAX)
        .cast_unsigned()
}
