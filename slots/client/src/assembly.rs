//! The assembly of the frames that answer one request into the outcome of the attempt.

use shoal_resp::Frame;
use shoal_slots::Address;

use crate::Cause;
use crate::rejection::{Rejection, error_text};
use crate::shape::Shape;

/// The result of one attempt to execute a request.
pub(crate) enum Outcome {
    /// A reply that the node has written, which may be a rejection.
    Reply(Frame),
    /// A reply that a script may have written, so that its text proves nothing.
    ScriptReply(Frame),
    /// A call by digest has not run, but a call with the script's source may.
    NeedsSource(Cause),
    /// The attempt ended before any byte of the request was written.
    Unsent(Cause),
    /// The node may have executed the request, but there is no usable reply.
    Lost(Cause),
    /// The reply exceeds the client's limit, as it would again.
    TooLong(Cause),
}

impl Outcome {
    pub(crate) fn into_result(self) -> Result<Frame, Cause> {
        match self {
            Self::Reply(reply) | Self::ScriptReply(reply) => Ok(reply),
            Self::NeedsSource(cause)
            | Self::Unsent(cause)
            | Self::Lost(cause)
            | Self::TooLong(cause) => Err(cause),
        }
    }
}

#[derive(Default)]
pub(crate) struct Assembly {
    frames: usize,
    /// The first error reply, and its position among the frames.
    first_error: Option<(usize, Frame)>,
    /// The reply of a script that the node has executed directly, because MULTI failed.
    script_reply: Option<Frame>,
}

impl Assembly {
    /// Adds the next frame from `node`. Returns the outcome if the frame was the last one.
    pub(crate) fn add(&mut self, shape: Shape, frame: Frame, node: &Address) -> Option<Outcome> {
        let is_last = match shape {
            Shape::Command | Shape::Unsupported => {
                return Some(Outcome::Reply(frame));
            }
            Shape::BareScript => return Some(Outcome::ScriptReply(frame)),
            Shape::Script => self.frames > 1,
            Shape::CheckedScript => self.frames > 2,
            Shape::Transaction { commands } => self.frames > commands as usize,
            Shape::Subscription => self.frames > 0 || frame.as_error().is_none(),
        };
        if is_last {
            return Some(match core::mem::take(self).finish(shape, frame, node) {
                Outcome::Reply(reply) if shape == Shape::CheckedScript => checked(reply, node),
                outcome => outcome,
            });
        }
        match self.first_error {
            None if frame.as_error().is_some() => self.first_error = Some((self.frames, frame)),
            Some(_) if shape == Shape::Script => self.script_reply = Some(frame),
            _ => {}
        }
        self.frames += 1;
        None
    }

    fn finish(self, shape: Shape, last: Frame, node: &Address) -> Outcome {
        if let Some(reply) = self.script_reply {
            return Outcome::ScriptReply(reply);
        }
        match (shape, self.first_error, last) {
            (Shape::Subscription, None, _) => Outcome::Reply(Frame::Null),
            (Shape::Subscription, Some((_, error)), _) => Outcome::Reply(error),
            // MULTI itself failed, so the node has executed the commands one by one.
            (_, Some((0, error)), _) => {
                Outcome::Lost(Cause::Rejected(node.clone(), error_text(&error)))
            }
            (_, Some((_, error)), last) if last.as_error().is_some() => Outcome::Reply(error),
            (Shape::Script, _, Frame::Array(replies)) => {
                Outcome::ScriptReply(replies.into_vec().pop().unwrap_or(Frame::Null))
            }
            (_, _, last) => Outcome::Reply(last),
        }
    }
}

/// Returns the outcome of a [`Shape::CheckedScript`], given the reply to its transaction.
fn checked(reply: Frame, node: &Address) -> Outcome {
    let needs_source =
        |error| Outcome::NeedsSource(Cause::Rejected(node.clone(), error_text(error)));
    match (reply.as_items(), reply.as_error()) {
        (Some([exists, result]), _)
            if exists.as_items() == Some(&[Frame::Integer(0)])
                && (result.as_error()).is_some_and(|it| it.starts_with(b"NOSCRIPT ")) =>
        {
            needs_source(result)
        }
        (_, Some(error))
            if Rejection::parse(error).is_none() && !Rejection::may_follow_effect(error) =>
        {
            needs_source(&reply)
        }
        _ => match reply {
            Frame::Array(all) => Outcome::ScriptReply(all.into_vec().pop().unwrap_or(Frame::Null)),
            reply => Outcome::Reply(reply),
        },
    }
}
