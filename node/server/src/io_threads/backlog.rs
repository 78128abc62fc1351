//! Output that has left the plane, and that the system has not taken yet.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};
use shoal_core::ClientId;

use super::WINDOW;
use crate::clients::{ClientTable, Outputs};

/// Pieces are joined up to this length, so that a client that has fallen behind does not cost a write for each reply.
const JOINED_MAX: usize = 16 * 1024;

/// The backlogs of all clients of a worker.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    table: ClientTable<Backlog>,
    /// What the data thread is to be told, in this order.
    news: VecDeque<(ClientId, Progress)>,
}

/// That of one client.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pieces: VecDeque<Bytes>,
    /// How much of the client's window the data thread believes to be in use.
    owed: usize,
    /// How much it believes to wait here.
    told: usize,
}

/// How far a client is with its output.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Progress {
    /// The system takes no more of it, and so many bytes wait.
    Blocked(usize),
    /// Nothing waits, and so many bytes of its window are free again.
    Done(usize),
}

impl Backlogs {
    pub(super) fn add(&mut self, client: ClientId, backlog: Backlog) {
        self.table.insert(client, backlog);
    }

    pub(super) fn remove(&mut self, client: ClientId) -> Backlog {
        self.table.remove(client).unwrap_or_default()
    }

    /// Appends output that the worker took from the plane itself.
    pub(super) fn push(&mut self, client: ClientId, bytes: Bytes) {
        let Some(Backlog { pieces, .. }) = self.table.get_mut(client) else {
            return;
        };
        match pieces.back_mut() {
            Some(last) if last.len() + bytes.len() <= JOINED_MAX => {
                let mut joined = BytesMut::from(std::mem::take(last));
                joined.extend_from_slice(&bytes);
                *last = joined.freeze();
            }
            _ => pieces.push_back(bytes),
        }
    }

    /// Appends output that the data thread counts against the client's window.
    pub(super) fn push_counted(&mut self, client: ClientId, bytes: Bytes) {
        if let Some(backlog) = self.table.get_mut(client) {
            backlog.owed += bytes.len();
            self.push(client, bytes);
        }
    }

    /// What the data thread is to be told next.
    pub(super) fn next_progress(&mut self) -> Option<(ClientId, Progress)> {
        self.news.pop_front()
    }
}

impl Outputs for Backlogs {
    fn output(&self, client: ClientId) -> &[u8] {
        let front = self.table.get(client).and_then(|it| it.pieces.front());
        front.map_or(&[], |piece| piece)
    }

    fn written(&mut self, client: ClientId, len: usize) {
        let Some(Backlog { pieces, owed, told }) = self.table.get_mut(client) else {
            return;
        };
        pieces.pop_front_if(|piece| {
            piece.advance(len);
            piece.is_empty()
        });
        // Each report wakes the data thread, so small ones are saved up.
        if pieces.is_empty() && (std::mem::take(told) > 0 || *owed >= WINDOW / 4) {
            let progress = Progress::Done(std::mem::take(owed));
            self.news.push_back((client, progress));
        }
    }

    fn blocked(&mut self, client: ClientId) {
        let Some(Backlog { pieces, told, .. }) = self.table.get_mut(client) else {
            return;
        };
        let waiting = pieces.iter().map(Bytes::len).sum();
        if std::mem::replace(told, waiting) != waiting {
            self.news.push_back((client, Progress::Blocked(waiting)));
        }
    }
}
