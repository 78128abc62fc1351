//! The rules that decide whether a command was applied, given its result.

use shoal_client::Cause;
use shoal_resp::Frame;
use shoal_slots::Rejection;

use crate::engine::Answer;
use crate::error::TIMED_OUT;
use crate::{Applied, Error, ErrorKind, FromReply};

/// The changes that a command can make.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Effect {
    /// The command changes nothing.
    Read,
    /// The command changes nothing if it returns an error.
    Atomic,
    /// The command can return an error after it has written, as a script can.
    Partial,
    /// The command table lacks the command or does not accept its arguments, or the command belongs
    /// to an extension, which may fail after it has written.
    Unknown,
}

impl Effect {
    /// Returns the reply, unless it is missing or an error.
    pub(crate) fn check(self, answer: Answer) -> Result<Frame, Error> {
        let reply = answer.map_err(|failure| Error::from_failure(&failure))?;
        self.error_in(&reply).map_or(Ok(reply), Err)
    }

    /// Checks the reply and converts it.
    pub(crate) fn convert<T: FromReply>(self, answer: Answer) -> Result<T, Error> {
        let mut tally = Tally::default();
        let reply = tally.add(self, answer);
        tally.finish(reply)
    }

    fn error_in(self, reply: &Frame) -> Option<Error> {
        const BEFORE_EXECUTION: [&[u8]; 4] = [
            b"ERR unknown command ",
            b"ERR unknown subcommand ",
            b"ERR wrong number of arguments for ",
            b"NOPERM ",
        ];
        let text = reply.as_error()?;
        let applied = match self {
            Self::Read => Applied::No,
            _ if Rejection::may_follow_effect(text) => Applied::Maybe,
            Self::Atomic => Applied::No,
            Self::Unknown if BEFORE_EXECUTION.iter().any(|it| text.starts_with(it)) => Applied::No,
            Self::Partial | Self::Unknown => Applied::Maybe,
        };
        let text = String::from_utf8_lossy(text);
        Some(Error::new(ErrorKind::Reply, applied, text))
    }
}

/// The combined result of several commands.
#[derive(Default)]
pub(crate) struct Tally {
    /// Whether the writes so far were applied, or `None` if there were only reads.
    applied: Option<Applied>,
    first_error: Option<Error>,
    /// The number of commands before the first error.
    succeeded: usize,
    /// The reason why the first unconfirmed write is so.
    unconfirmed: Option<String>,
}

impl Tally {
    /// Records whether a write is unconfirmed. Returns the answer that it would otherwise have.
    pub(crate) fn note_confirmation(&mut self, answer: Answer) -> Answer {
        match answer {
            Err(shoal_client::Error::OutcomeUnknown(Cause::Unconfirmed {
                reply, reason, ..
            })) => {
                let reason = reason.replace(&Cause::Canceled.to_string(), TIMED_OUT);
                self.unconfirmed.get_or_insert(reason);
                Ok(*reply)
            }
            answer => answer,
        }
    }

    /// Records the result of one command. Returns its reply, or a null if it has failed.
    pub(crate) fn add(&mut self, effect: Effect, answer: Answer) -> Frame {
        let result = effect.check(self.note_confirmation(answer));
        if effect != Effect::Read {
            let applied = result
                .as_ref()
                .map_or_else(Error::applied, |_| Applied::Yes);
            let is_uniform = self.applied.is_none_or(|earlier| earlier == applied);
            self.applied = Some(if is_uniform { applied } else { Applied::Maybe });
        }
        self.succeeded += usize::from(result.is_ok() && self.first_error.is_none());
        result.unwrap_or_else(|error| {
            self.first_error.get_or_insert(error);
            Frame::Null
        })
    }

    /// Records the results of a list of commands, and converts the array of their replies.
    pub(crate) fn list<T: FromReply>(
        mut self,
        results: impl Iterator<Item = (Effect, Answer)>,
    ) -> Result<T, Error> {
        let replies = Frame::array(results.map(|(effect, answer)| self.add(effect, answer)));
        let position = self.succeeded + 1;
        let locate = |error: Error| error.with_context(&format!(", in command {position}"));
        self.first_error = self.first_error.map(locate);
        self.finish(replies)
    }

    /// Like [`Self::list`], but fails only if a reply is missing or unconfirmed.
    #[cfg(feature = "redis")]
    pub(crate) fn list_with_error_replies(
        mut self,
        results: impl Iterator<Item = (Effect, Answer)>,
    ) -> Result<Frame, Error> {
        let replies =
            Frame::array(
                results.map(|(effect, answer)| match self.note_confirmation(answer) {
                    Ok(reply) if reply.as_error().is_some() => {
                        let earlier = self.first_error.take();
                        self.add(effect, Ok(reply.clone()));
                        self.first_error = earlier;
                        reply
                    }
                    answer => self.add(effect, answer),
                }),
            );
        let applied = self.applied.unwrap_or(Applied::No);
        self.finish(replies).map_err(|it| it.with_applied(applied))
    }

    /// Converts `reply` if no command has failed. An error describes the commands as a whole.
    pub(crate) fn finish<T: FromReply>(self, reply: Frame) -> Result<T, Error> {
        let applied = self.applied.unwrap_or(Applied::No);
        match (self.first_error, self.unconfirmed) {
            // With this verdict, the error of a read would hide the missing replicas.
            (Some(error), Some(reason)) if applied == Applied::Yes => {
                let reason = format!("{reason}; {}", error.without_command(""));
                Err(Error::unconfirmed(&reason, reply))
            }
            (Some(error), _) => Err(error.with_applied(applied)),
            (None, Some(reason)) => Err(Error::unconfirmed(&reason, reply)),
            (None, None) => T::from_reply(reply)
                .map_err(|error| Error::new(ErrorKind::Conversion, applied, error)),
        }
    }
}
