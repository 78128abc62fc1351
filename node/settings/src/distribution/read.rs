//! The read of the register from a majority of the voters.
//!
//! An edit is acknowledged only after a majority of the voters have applied it, and each of those
//! has stored a record that includes the edit. A node whose record is as new as those of a majority
//! therefore knows every edit that was acknowledged before it asked.

use super::context::Context;
use super::facts::RecordFacts;
use super::message::{Answer, Question};
use super::poll::Poll;

/// Asks the voters for the versions of their records. Returns whether this node's record is as new
/// as those of a majority. `poll` must have been stopped since the previous read.
///
/// If `counts_unmanaged`, a voter that does not take part in the protocol counts as having no newer
/// record.
pub(super) fn advance(poll: &mut Poll, counts_unmanaged: bool, cx: &mut Context) -> bool {
    let Some(record) = cx.facts.record.clone() else {
        return false;
    };
    let question = Question::Version(record.position.id);
    if poll.question() != Some(&question) {
        poll.start(question);
    }
    // A newer record may have other voters.
    let is_current = !is_behind(poll, &record)
        && record.has_majority(|voter| match poll.answer(voter) {
            Some(Answer::Version(..)) => record.online_voters.contains(voter),
            Some(Answer::Unmanaged) => counts_unmanaged,
            _ => false,
        });
    match is_current {
        true => poll.stop(),
        false => poll.ask(&record.online_voters, cx),
    }
    is_current
}

/// Returns whether a voter has answered with a newer version than that of `record`.
pub(super) fn is_behind(poll: &Poll, record: &RecordFacts) -> bool {
    let own = record.position.version;
    (poll.answers()).any(|it| matches!(it, Answer::Version(version, _) if *version > own))
}

/// Returns the newest version of the register for which an answering voter has staged a candidate.
/// A majority stages a candidate before its write, so a complete read finds every pending write.
pub(super) fn newest_base(poll: &Poll) -> Option<u64> {
    let base = |answer: &Answer| match answer {
        Answer::Version(_, base) => *base,
        _ => None,
    };
    poll.answers().filter_map(base).max()
}
