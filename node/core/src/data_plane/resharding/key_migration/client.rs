//! A minimal RESP client that pipelines commands to the target node of a migration, and limits the
//! amount of unwritten output.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_rdb::Family;
use shoal_resp::write_command;

use crate::data_plane::base::parse_i64;

/// The largest single write to the socket, in bytes. The timeout of `MIGRATE` applies to each
/// write.
pub(super) const WRITE_LEN_MAX: usize = 64 * 1024;
/// The maximum number of bytes that are handed to the I/O driver but not yet written to the socket.
/// Such bytes use memory and cannot be taken back.
const UNWRITTEN_MAX: usize = 4 * WRITE_LEN_MAX;
/// The maximum length of a reply line in bytes. Redis' error replies are far shorter.
const LINE_MAX: usize = 16 * 1024;

/// The kind of a command that was sent to the migration target and awaits its reply.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Pending {
    /// A handshake command: `AUTH` or `SELECT`.
    Handshake,
    /// A `RESTORE` of this key. `Family` is the payload's format (Redis or Valkey), or `None` if
    /// both servers can read the payload.
    Key(Vec<u8>, Option<Family>),
    /// A command that transfers part of a large value.
    Piece,
}

/// A reply from the migration target: a simple string, an error or an integer.
///
/// Any other reply is a protocol error. Redis instead treats other replies as success, and so may
/// delete a key that the target never stored.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Reply {
    /// A simple string.
    Ok,
    /// An error, without the leading `-`.
    Error(Vec<u8>),
    Number(i64),
    /// A protocol error.
    Invalid,
}

impl Reply {
    fn parse(line: &[u8]) -> Self {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        match line.split_first() {
            Some((b'+', _)) => Self::Ok,
            Some((b'-', text)) => Self::Error(text.to_vec()),
            Some((b':', digits)) => parse_i64(digits).map_or(Self::Invalid, Self::Number),
            _ => Self::Invalid,
        }
    }
}

/// The output queue and reply parser of one connection.
#[derive(Debug, Default)]
pub(super) struct Client {
    /// The commands that await a reply, oldest first.
    pending: VecDeque<Pending>,
    /// An incomplete reply line.
    line: Vec<u8>,
    /// Output not yet passed to the I/O driver.
    queue: VecDeque<Bytes>,
    /// The newest output, which is sent after everything in `queue`. Small commands are collected
    /// here so that they share one write.
    tail: Vec<u8>,
    /// The number of bytes passed to the I/O driver but not yet written.
    unwritten: usize,
}

impl Client {
    pub(super) fn enqueue(&mut self, pending: Pending, command: &[&[u8]]) {
        write_command(&mut self.tail, command);
        self.pending.push_back(pending);
    }

    /// Queues an already encoded command.
    pub(super) fn enqueue_encoded(&mut self, pending: Pending, command: &[u8]) {
        self.tail.extend_from_slice(command);
        self.pending.push_back(pending);
    }

    /// Queues a command whose arguments are `head`, then `payload`, then `rest`. A large payload is
    /// not copied.
    pub(super) fn enqueue_with_payload(
        &mut self,
        pending: Pending,
        head: &[&[u8]],
        payload: Vec<u8>,
        rest: &[&[u8]],
    ) {
        if payload.len() < WRITE_LEN_MAX {
            return self.enqueue(pending, &[head, &[&payload], rest].concat());
        }
        let count = head.len() + 1 + rest.len();
        self.tail
            .extend_from_slice(format!("*{count}\r\n").as_bytes());
        for arg in head {
            self.bulk(arg);
        }
        self.tail
            .extend_from_slice(format!("${}\r\n", payload.len()).as_bytes());
        self.queue.push_back(core::mem::take(&mut self.tail).into());
        self.queue.push_back(payload.into());
        self.tail.extend_from_slice(b"\r\n");
        for arg in rest {
            self.bulk(arg);
        }
        self.pending.push_back(pending);
    }

    fn bulk(&mut self, arg: &[u8]) {
        self.tail
            .extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        self.tail.extend_from_slice(arg);
        self.tail.extend_from_slice(b"\r\n");
    }

    /// Returns whether the caller should queue more commands. Two conditions must hold:
    ///
    /// - The only output buffered here is `tail`, and it is shorter than [`WRITE_LEN_MAX`] bytes.
    /// - The I/O driver has fewer than [`UNWRITTEN_MAX`] bytes left to write.
    pub(super) fn has_room(&self) -> bool {
        self.unwritten < UNWRITTEN_MAX && self.queue.is_empty() && self.tail.len() < WRITE_LEN_MAX
    }

    /// Takes the next bytes to write to the socket. Returns `None` if there are none, or if the I/O
    /// driver still has [`UNWRITTEN_MAX`] bytes to write.
    pub(super) fn next_piece(&mut self) -> Option<Bytes> {
        if self.unwritten >= UNWRITTEN_MAX {
            return None;
        }
        if self.queue.is_empty() && !self.tail.is_empty() {
            self.queue.push_back(core::mem::take(&mut self.tail).into());
        }
        let front = self.queue.front_mut()?;
        let piece = front.split_to(front.len().min(WRITE_LEN_MAX));
        if front.is_empty() {
            self.queue.pop_front();
        }
        self.unwritten += piece.len();
        Some(piece)
    }

    /// Records that the I/O driver has written `count` bytes to the socket.
    pub(super) fn written(&mut self, count: usize) {
        self.unwritten = self.unwritten.saturating_sub(count);
    }

    /// Returns whether all output has been written to the socket.
    pub(super) fn is_written(&self) -> bool {
        self.queue.is_empty() && self.tail.is_empty() && self.unwritten == 0
    }

    /// Consumes the next reply from `input`, and returns it with the command that it answers.
    /// Returns `None` if the reply is incomplete.
    pub(super) fn read_reply(&mut self, input: &mut &[u8]) -> Option<(Option<Pending>, Reply)> {
        let end = input.iter().position(|byte| *byte == b'\n');
        let (piece, after) = input.split_at(end.map_or(input.len(), |end| end + 1));
        *input = after;
        self.line.extend_from_slice(piece);
        if self.line.len() > LINE_MAX {
            return Some((None, Reply::Invalid));
        }
        end?;
        let answer = Reply::parse(&core::mem::take(&mut self.line));
        Some((self.pending.pop_front(), answer))
    }

    /// Returns whether the next reply answers a handshake command, such as `AUTH`.
    pub(super) fn is_in_handshake(&self) -> bool {
        self.pending.front() == Some(&Pending::Handshake)
    }

    /// Returns whether every command has received its reply.
    pub(super) fn is_answered(&self) -> bool {
        self.pending.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_replies_are_parsed_however_the_input_is_split() {
        let text = b"+OK\r\n-BUSYKEY Target key name already exists.\r\n+\n";
        for step in 1..=text.len() {
            let (mut client, mut found) = (Client::default(), Vec::new());
            client.enqueue(Pending::Handshake, &[b"PING"]);
            client.enqueue(Pending::Piece, &[b"PING"]);
            for mut piece in text.chunks(step) {
                while !piece.is_empty() {
                    found.extend(client.read_reply(&mut piece));
                }
            }
            let busy = b"BUSYKEY Target key name already exists.".to_vec();
            let expected = [
                (Some(Pending::Handshake), Reply::Ok),
                (Some(Pending::Piece), Reply::Error(busy)),
                (None, Reply::Ok),
            ];
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn malformed_or_bulk_reply_from_target_is_a_protocol_error() {
        let endless = "+".repeat(LINE_MAX + 1);
        for text in [
            "HTTP/1.1 400 Bad Request\r\n",
            "\r\n",
            ":x\r\n",
            "$-1\r\n",
            &endless,
        ] {
            let response = Client::default().read_reply(&mut text.as_bytes());
            assert_eq!(response, Some((None, Reply::Invalid)), "{text:?}");
        }
    }

    #[test]
    fn large_restore_command_is_sent_in_several_writes_without_changing_its_bytes() {
        for len in [
            0,
            10,
            WRITE_LEN_MAX - 1,
            WRITE_LEN_MAX,
            3 * WRITE_LEN_MAX + 7,
        ] {
            let mut client = Client::default();
            let mut restore = |key: &[u8], byte: u8, options: &[&[u8]]| {
                let head: [&[u8]; 3] = [b"RESTORE", key, b"0"];
                client.enqueue_with_payload(Pending::Piece, &head, vec![byte; len], options);
            };
            restore(b"k", b'x', &[b"REPLACE"]);
            restore(b"l", b'y', &[]);
            let mut expected = Vec::new();
            let value = vec![b'x'; len];
            write_command(&mut expected, &[b"RESTORE", b"k", b"0", &value, b"REPLACE"]);
            let value = vec![b'y'; len];
            write_command(&mut expected, &[b"RESTORE", b"l", b"0", &value]);
            let mut seen = Vec::new();
            while let Some(piece) = client.next_piece() {
                assert!(piece.len() <= WRITE_LEN_MAX || len < WRITE_LEN_MAX);
                seen.extend_from_slice(&piece);
                client.written(piece.len());
            }
            assert!(seen == expected && client.is_written(), "{len}");
        }
    }

    #[test]
    fn migrate_pauses_sending_while_too_many_bytes_are_waiting_to_be_written() {
        let mut client = Client::default();
        client.enqueue_with_payload(
            Pending::Piece,
            &[b"RESTORE"],
            vec![0; 20 * WRITE_LEN_MAX],
            &[],
        );
        let handed: usize = core::iter::from_fn(|| client.next_piece())
            .map(|piece| piece.len())
            .sum();
        assert!((UNWRITTEN_MAX..UNWRITTEN_MAX + WRITE_LEN_MAX).contains(&handed));
        client.written(handed);
        assert!(client.next_piece().is_some() && !client.is_written());
    }
}
