//! A model client that tracks its protocol version and reply mode, and validates its output.

use bytes::BytesMut;
use shoal_core::{ClientId, ClientInput, DataPlane, PeerInfo};
use shoal_resp::{Decoder, Frame, Limits, Version, encode, write_command};
use shoal_slots::Now;

pub(crate) struct Client {
    id: ClientId,
    version: Version,
    replies: Replies,
    in_multi: bool,
    /// Confirmed subscription counts: channels plus patterns, and shard channels.
    subscriptions: [i64; 2],
    /// The last command sent.
    last_command: &'static str,
    expected_replies: usize,
    /// The maximum number of output bytes that the client's I/O thread takes per call. `None` if
    /// the data thread serves the client.
    chunk_size: Option<usize>,
}

/// The CLIENT REPLY mode.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Replies {
    On,
    Off,
    /// Suppress the reply to the next command.
    Skip,
}

impl Client {
    pub(crate) fn connect(plane: &mut DataPlane, now: Now) -> Self {
        let peer = PeerInfo {
            addr: "127.0.0.1:50000".into(),
            local_addr: "127.0.0.1:6379".into(),
            ..PeerInfo::default()
        };
        Self {
            id: plane.connect(now, peer).expect("there is room"),
            version: Version::Resp2,
            replies: Replies::On,
            in_multi: false,
            subscriptions: [0; 2],
            last_command: "",
            expected_replies: 0,
            chunk_size: None,
        }
    }

    pub(crate) const fn id(&self) -> ClientId {
        self.id
    }

    /// Moves the connection to an I/O thread that takes at most `chunk_size` bytes of output per
    /// call, or to the data thread if `chunk_size` is 0.
    pub(crate) fn move_to_thread(&mut self, chunk_size: usize) {
        self.chunk_size = (chunk_size > 0).then_some(chunk_size);
    }

    /// Sends a command. Inside MULTI, skips commands that change the reply format, because Redis
    /// itself produces a malformed EXEC reply for them.
    pub(crate) fn send(&mut self, plane: &mut DataPlane, now: Now, text: &'static str) {
        let changes_form =
            text.starts_with("HELLO") || text.starts_with("CLIENT REPLY") || is_subscription(text);
        if self.in_multi && changes_form {
            return;
        }
        self.last_command = text;
        self.expected_replies = self.replies_to(text);
        let words: Vec<&[u8]> = text.split(' ').map(str::as_bytes).collect();
        let mut command = Vec::new();
        write_command(&mut command, &words);
        let (client, range) = (self.id, 0..command.len());
        if self.chunk_size.is_none() || !plane.can_execute_inline() {
            plane.handle_input(now, client, &command);
        } else if plane.handle_inputs_inline(now, &command, &[ClientInput { client, range }]) {
            plane.catch_up(now);
        }
    }

    /// Applies a command to the model, and returns the number of replies to expect.
    fn replies_to(&mut self, text: &str) -> usize {
        let before = self.replies;
        if before == Replies::Skip {
            self.replies = Replies::On;
        }
        let wanted = usize::from(before == Replies::On);
        if text == "RESET" {
            (self.version, self.replies) = (Version::Resp2, Replies::On);
            (self.in_multi, self.subscriptions) = (false, [0; 2]);
            return usize::from(before != Replies::Skip);
        }
        if is_subscription(text) {
            // Subscription changes are confirmed by Pub/Sub messages instead of replies.
            return 0;
        }
        if self.version == Version::Resp2 && self.subscriptions != [0; 2] {
            // The server rejects the state-changing commands below while a RESP2 client is
            // subscribed, so the model stays unchanged.
            return wanted;
        }
        match text {
            "HELLO 2" | "HELLO 2 AUTH default x" => self.version = Version::Resp2,
            "HELLO 3" | "HELLO 3 SETNAME a" => self.version = Version::Resp3,
            "MULTI" => self.in_multi = true,
            "EXEC" | "DISCARD" => self.in_multi = false,
            "CLIENT REPLY ON" => {
                self.replies = Replies::On;
                return 1;
            }
            "CLIENT REPLY OFF" => {
                self.replies = Replies::Off;
                return 0;
            }
            "CLIENT REPLY SKIP" => {
                if before != Replies::Off {
                    self.replies = Replies::Skip;
                }
                return 0;
            }
            _ => {}
        }
        wanted
    }

    /// Drains the output, and asserts that it holds only the expected replies and push messages.
    pub(crate) fn read(&mut self, plane: &mut DataPlane, now: Now) {
        let mut bytes = BytesMut::new();
        while let Some(piece) = self
            .chunk_size
            .and_then(|max| plane.take_output(self.id, max))
        {
            bytes.extend_from_slice(&piece);
            for waiting in [piece.len(), 0] {
                plane.report_buffered_output(now, self.id, waiting);
            }
        }
        loop {
            let piece = plane.output(self.id);
            if piece.is_empty() {
                break;
            }
            bytes.extend_from_slice(piece);
            let len = piece.len();
            plane.output_written(self.id, len);
        }
        let all = bytes.clone();
        let (mut replies, mut again) = (0, Vec::new());
        let mut decoder = Decoder::new(Limits::default());
        while let Ok(Some(frame)) = decoder.decode(&mut bytes) {
            encode(&frame, self.version, &mut again);
            replies += usize::from(!self.is_message(&frame));
        }
        let (last_command, version) = (self.last_command, self.version);
        let (all, again) = (
            all.escape_ascii().to_string(),
            again.escape_ascii().to_string(),
        );
        assert_eq!(all, again, "after {last_command}: this is not {version:?}");
        assert_eq!(
            replies, self.expected_replies,
            "replies to {last_command}: {all}"
        );
        self.expected_replies = 0;
    }

    /// Returns whether `frame` is a Pub/Sub or invalidation message instead of a reply. Updates the
    /// subscription counts from confirmations.
    fn is_message(&mut self, frame: &Frame) -> bool {
        let items = match frame {
            Frame::Push(items) => items,
            Frame::Array(items) if self.version == Version::Resp2 => items,
            _ => return false,
        };
        let kind = items.first().and_then(Frame::as_bytes).unwrap_or_default();
        let count = items.last().and_then(Frame::as_integer);
        match (kind, count) {
            (b"ssubscribe" | b"sunsubscribe", Some(count)) => self.subscriptions[1] = count,
            (b"subscribe" | b"unsubscribe" | b"psubscribe" | b"punsubscribe", Some(count)) => {
                self.subscriptions[0] = count;
            }
            (b"message" | b"pmessage" | b"smessage", _) => {
                assert_ne!(
                    self.subscriptions, [0; 2],
                    "a message without a subscription"
                );
            }
            _ => return matches!(frame, Frame::Push(_)),
        }
        true
    }
}

fn is_subscription(text: &str) -> bool {
    text.split(' ')
        .next()
        .is_some_and(|name| name.ends_with("SUBSCRIBE"))
}
