//! An encoded command, and the rules that identify its reply among push messages.

use shoal_resp::{Frame, write_command};

use super::LocalClientError;

/// The commands that RESP3 confirms with push messages instead of a reply.
const SUBSCRIPTION_COMMANDS: [&str; 6] = [
    "subscribe",
    "psubscribe",
    "ssubscribe",
    "unsubscribe",
    "punsubscribe",
    "sunsubscribe",
];

/// A command in RESP.
pub(super) struct Request {
    pub(super) encoded: Vec<u8>,
    /// Whether the command is `CLIENT REPLY`.
    pub(super) sets_reply_mode: bool,
    /// Set for one of the [`SUBSCRIPTION_COMMANDS`].
    pub(super) subscription: Option<Subscription>,
}

/// The push messages that confirm a command: one for each channel, in order.
pub(super) struct Subscription {
    /// The first element of each message, which is the command's name.
    kind: &'static str,
    channels: Vec<Vec<u8>>,
}

impl Request {
    pub(super) fn new(
        command: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Self, LocalClientError> {
        let args = Vec::from_iter(command);
        let args = Vec::from_iter(args.iter().map(AsRef::as_ref));
        let (_, channels) = args.split_first().ok_or(LocalClientError::EmptyCommand)?;
        let arg_is = |index: usize, word: &str| {
            let arg = args.get(index);
            arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
        };
        let kind = SUBSCRIPTION_COMMANDS.iter().find(|name| arg_is(0, name));
        let mut encoded = Vec::new();
        write_command(&mut encoded, &args);
        Ok(Self {
            encoded,
            sets_reply_mode: arg_is(0, "client") && arg_is(1, "reply"),
            subscription: kind.map(|kind| Subscription {
                kind,
                channels: channels.iter().map(|channel| channel.to_vec()).collect(),
            }),
        })
    }

    /// Returns whether `frame` is a reply, or the command's last confirmation. Counts the
    /// confirmations in `confirmed`, which must start at 0.
    ///
    /// For an unsubscription without channels, the number of confirmations is unknown, so the first
    /// one is the answer.
    pub(super) fn is_answered_by(&self, frame: &Frame, confirmed: &mut usize) -> bool {
        let Frame::Push(items) = frame.value() else {
            return true;
        };
        let Some(Subscription { kind, channels }) = &self.subscription else {
            return false;
        };
        let item_is =
            |index: usize, bytes: &[u8]| items.get(index).and_then(Frame::as_bytes) == Some(bytes);
        let channel = channels.get(*confirmed);
        if !item_is(0, kind.as_bytes()) || channel.is_some_and(|channel| !item_is(1, channel)) {
            return false;
        }
        *confirmed += 1;
        *confirmed >= channels.len()
    }
}
