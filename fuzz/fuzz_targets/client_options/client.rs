//! A client that knows how it is to be spoken to.

use bytes::BytesMut;
use shoal_core::{ClientId, ClientInput, DataPlane, PeerInfo};
use shoal_resp::{Decoder, Frame, Limits, Version, encode, write_command};
use shoal_slots::Now;

pub(crate) struct Client {
    id: ClientId,
    version: Version,
    replies: Replies,
    in_multi: bool,
    /// Channels and patterns, and channels of slots, as the last confirmations say.
    subscriptions: [i64; 2],
    /// What it said last, and the replies that it waits for.
    said: &'static str,
    waits_for: usize,
    /// An I/O thread serves it, and takes so much of its output at once.
    window: Option<usize>,
}

/// What CLIENT REPLY chose.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Replies {
    On,
    Off,
    /// None to the next command.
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
            said: "",
            waits_for: 0,
            window: None,
        }
    }

    pub(crate) const fn id(&self) -> ClientId {
        self.id
    }

    /// Its connection goes to an I/O thread or, with a window of zero, to the data thread.
    pub(crate) fn move_to_thread(&mut self, window: usize) {
        self.window = (window > 0).then_some(window);
    }

    /// Sends a command, unless Redis itself mixes up replies after it: a transaction whose reply changes its form halfway.
    pub(crate) fn say(&mut self, plane: &mut DataPlane, now: Now, text: &'static str) {
        let changes_form =
            text.starts_with("HELLO") || text.starts_with("CLIENT REPLY") || is_subscription(text);
        if self.in_multi && changes_form {
            return;
        }
        self.said = text;
        self.waits_for = self.replies_to(text);
        let words: Vec<&[u8]> = text.split(' ').map(str::as_bytes).collect();
        let mut command = Vec::new();
        write_command(&mut command, &words);
        let (client, range) = (self.id, 0..command.len());
        if self.window.is_none() || !plane.accepts_visitors() {
            plane.handle_input(now, client, &command);
        } else if plane.handle_inputs_as_visitor(now, &command, &[ClientInput { client, range }]) {
            plane.catch_up(now);
        }
    }

    /// How many replies a command has, once what it changes is changed.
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
            // It is confirmed by messages.
            return 0;
        }
        if self.version == Version::Resp2 && self.subscriptions != [0; 2] {
            // Nearly everything is refused then.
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

    /// Reads everything there is, which must be what it waits for, and messages.
    pub(crate) fn read(&mut self, plane: &mut DataPlane, now: Now) {
        let mut bytes = BytesMut::new();
        while let Some(piece) = self.window.and_then(|max| plane.take_output(self.id, max)) {
            bytes.extend_from_slice(&piece);
            for waiting in [piece.len(), 0] {
                plane.output_waits(now, self.id, waiting);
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
        let (said, version) = (self.said, self.version);
        let (all, again) = (
            all.escape_ascii().to_string(),
            again.escape_ascii().to_string(),
        );
        assert_eq!(all, again, "after {said}: this is not {version:?}");
        assert_eq!(replies, self.waits_for, "replies to {said}: {all}");
        self.waits_for = 0;
    }

    /// Whether this is no reply, but news of a channel or a key. Confirmations are counted.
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
