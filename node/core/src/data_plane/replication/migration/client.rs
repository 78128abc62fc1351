//! A client of another server: commands go out as fast as the other end takes them, and each answer belongs to the oldest
//! command that has none.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_rdb::Family;
use shoal_resp::write_command;

use crate::data_plane::execution::call::parse_i64;

/// How much is handed out at once. The time limit of `MIGRATE` is for one such piece.
pub(super) const PIECE: usize = 64 * 1024;
/// How much may be on its way to the system. What waits there cannot be called back, and costs memory.
const WINDOW: usize = 4 * PIECE;
/// What a line is long at most. The reference server's errors are far shorter.
const LINE_MAX: usize = 16 * 1024;

/// What the other server was asked.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Asked {
    /// To accept what begins: `AUTH`, `SELECT`, `CLUSTER SLOTIMPORT BEGIN`.
    Greeting,
    /// To take this key, whose payload may be one that only this family reads.
    Key(Vec<u8>, Option<Family>),
    /// To take a piece of a large value.
    Piece,
    /// Something between keys.
    Word,
}

/// An answer of one line. Whatever is neither success nor an error nor a number is no answer to what we send. The reference
/// server takes it for success, and deletes a key that some other kind of server never understood.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Answer {
    /// It begins with a plus sign.
    Fine,
    /// It begins with a minus sign; the rest of it.
    Error(Vec<u8>),
    /// It begins with a colon, and a number follows.
    Number(i64),
    /// The other end does not speak our language.
    Gibberish,
}

impl Answer {
    fn parse(line: &[u8]) -> Self {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        match line.split_first() {
            Some((b'+', _)) => Self::Fine,
            Some((b'-', text)) => Self::Error(text.to_vec()),
            Some((b':', digits)) => parse_i64(digits).map_or(Self::Gibberish, Self::Number),
            _ => Self::Gibberish,
        }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Client {
    /// Commands that have no answer yet.
    asked: VecDeque<Asked>,
    /// The beginning of an answer whose end has not come.
    line: Vec<u8>,
    /// What was not handed out yet.
    queue: VecDeque<Bytes>,
    /// What comes after the queue: small commands share a piece.
    tail: Vec<u8>,
    /// Handed out, and not written yet.
    unwritten: usize,
}

impl Client {
    pub(super) fn ask(&mut self, asked: Asked, command: &[&[u8]]) {
        write_command(&mut self.tail, command);
        self.asked.push_back(asked);
    }

    /// A command that is encoded already.
    pub(super) fn ask_encoded(&mut self, asked: Asked, command: &[u8]) {
        self.tail.extend_from_slice(command);
        self.asked.push_back(asked);
    }

    /// A command with a long argument that is not copied: `head` are those before it, `rest` those behind.
    pub(super) fn ask_around(
        &mut self,
        asked: Asked,
        head: &[&[u8]],
        payload: Vec<u8>,
        rest: &[&[u8]],
    ) {
        if payload.len() < PIECE {
            return self.ask(asked, &[head, &[&payload], rest].concat());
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
        self.asked.push_back(asked);
    }

    fn bulk(&mut self, arg: &[u8]) {
        self.tail
            .extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        self.tail.extend_from_slice(arg);
        self.tail.extend_from_slice(b"\r\n");
    }

    /// Whether more commands are welcome: there is less than a piece to hand out, and room for it.
    pub(super) fn has_room(&self) -> bool {
        self.unwritten < WINDOW && self.queue.is_empty() && self.tail.len() < PIECE
    }

    /// The next piece to write, if the window allows one.
    pub(super) fn next_piece(&mut self) -> Option<Bytes> {
        if self.unwritten >= WINDOW {
            return None;
        }
        if self.queue.is_empty() && !self.tail.is_empty() {
            self.queue.push_back(core::mem::take(&mut self.tail).into());
        }
        let front = self.queue.front_mut()?;
        let piece = front.split_to(front.len().min(PIECE));
        if front.is_empty() {
            self.queue.pop_front();
        }
        self.unwritten += piece.len();
        Some(piece)
    }

    /// So much of what was handed out is with the system.
    pub(super) fn written(&mut self, count: usize) {
        self.unwritten = self.unwritten.saturating_sub(count);
    }

    /// Whether everything is with the system.
    pub(super) fn is_written(&self) -> bool {
        self.queue.is_empty() && self.tail.is_empty() && self.unwritten == 0
    }

    /// The next answer in `input`, which is moved on behind it, and what it is an answer to; `None`: its end has not come.
    pub(super) fn hear(&mut self, input: &mut &[u8]) -> Option<(Option<Asked>, Answer)> {
        let end = input.iter().position(|byte| *byte == b'\n');
        let (piece, after) = input.split_at(end.map_or(input.len(), |end| end + 1));
        *input = after;
        self.line.extend_from_slice(piece);
        if self.line.len() > LINE_MAX {
            return Some((None, Answer::Gibberish));
        }
        end?;
        let answer = Answer::parse(&core::mem::take(&mut self.line));
        Some((self.asked.pop_front(), answer))
    }

    /// Whether the next answer decides on whether keys may go.
    pub(super) fn is_greeting(&self) -> bool {
        self.asked.front() == Some(&Asked::Greeting)
    }

    /// Whether every command has its answer.
    pub(super) fn is_answered(&self) -> bool {
        self.asked.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_found_however_they_are_cut() {
        let text = b"+OK\r\n-BUSYKEY Target key name already exists.\r\n+\n";
        for step in 1..=text.len() {
            let (mut client, mut found) = (Client::default(), Vec::new());
            client.ask(Asked::Greeting, &[b"PING"]);
            client.ask(Asked::Piece, &[b"PING"]);
            for mut piece in text.chunks(step) {
                while !piece.is_empty() {
                    found.extend(client.hear(&mut piece));
                }
            }
            let busy = b"BUSYKEY Target key name already exists.".to_vec();
            let expected = [
                (Some(Asked::Greeting), Answer::Fine),
                (Some(Asked::Piece), Answer::Error(busy)),
                (None, Answer::Fine),
            ];
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn other_languages_are_not_understood() {
        let endless = "+".repeat(LINE_MAX + 1);
        for text in [
            "HTTP/1.1 400 Bad Request\r\n",
            "\r\n",
            ":x\r\n",
            "$-1\r\n",
            &endless,
        ] {
            let heard = Client::default().hear(&mut text.as_bytes());
            assert_eq!(heard, Some((None, Answer::Gibberish)), "{text:?}");
        }
    }

    #[test]
    fn a_large_payload_goes_out_in_pieces_and_reads_the_same() {
        for len in [0, 10, PIECE - 1, PIECE, 3 * PIECE + 7] {
            let mut client = Client::default();
            let mut restore = |key: &[u8], byte: u8, options: &[&[u8]]| {
                let head: [&[u8]; 3] = [b"RESTORE", key, b"0"];
                client.ask_around(Asked::Piece, &head, vec![byte; len], options);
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
                assert!(piece.len() <= PIECE || len < PIECE);
                seen.extend_from_slice(&piece);
                client.written(piece.len());
            }
            assert!(seen == expected && client.is_written(), "{len}");
        }
    }

    #[test]
    fn no_more_is_handed_out_than_the_window_holds() {
        let mut client = Client::default();
        client.ask_around(Asked::Piece, &[b"RESTORE"], vec![0; 20 * PIECE], &[]);
        let handed: usize = core::iter::from_fn(|| client.next_piece())
            .map(|piece| piece.len())
            .sum();
        assert!((WINDOW..WINDOW + PIECE).contains(&handed));
        client.written(handed);
        assert!(client.next_piece().is_some() && !client.is_written());
    }
}
