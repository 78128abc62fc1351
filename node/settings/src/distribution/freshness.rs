//! The decision whether a running node's users are recent enough to admit a login.

use shoal_record::RecordId;

use super::context::Context;
use super::edition::Revision;
use super::keeper::Keeper;
use super::message::{Answer, Question};
use super::output::{Output, Timer, Topic};
use super::poll::Poll;
use super::read;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Freshness {
    pub(super) poll: Poll,
    doubt: Option<Doubt>,
    /// The reset record whose voters are known to have no newer document than this node.
    compared: Option<RecordId>,
}

/// A period in which the users in force may have a password that the cluster has revoked.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Doubt {
    /// The version that ends the period once it is applied. `None` until a read has found it.
    required: Option<u64>,
    /// Whether the node holds its clients, until the period ends or [`Timer::Check`] does.
    holds_clients: bool,
    is_expired: bool,
}

impl Freshness {
    pub(super) const fn new() -> Self {
        Self {
            poll: Poll::new(Topic::Refresh),
            doubt: None,
            compared: None,
        }
    }

    pub(super) fn is_expired(&self) -> bool {
        self.doubt.is_some_and(|doubt| doubt.is_expired)
    }

    pub(super) fn holds_clients(&self) -> bool {
        self.doubt.is_some_and(|doubt| doubt.holds_clients)
    }

    /// Expires the doubt, unless the clients are held, and so cannot log in anyway.
    pub(super) const fn handle_expiry_timer(&mut self) {
        if let Some(doubt) = &mut self.doubt {
            doubt.is_expired |= !doubt.holds_clients;
        }
    }

    pub(super) const fn handle_check_timer(&mut self) {
        if let Some(doubt) = &mut self.doubt
            && doubt.holds_clients
        {
            (doubt.holds_clients, doubt.is_expired) = (false, true);
        }
    }

    /// Holds the clients until the version that a new read finds is applied.
    pub(super) fn begin_check(&mut self, cx: &mut Context) {
        self.require_read(cx).holds_clients = true;
        cx.push(Output::Start(Timer::Check));
    }

    /// Makes the doubt last until a new read.
    fn require_read(&mut self, cx: &mut Context) -> &mut Doubt {
        self.poll.stop();
        let doubt = self.begin(cx);
        doubt.required = None;
        doubt
    }

    /// Returns the doubt, and begins one if there is none.
    fn begin(&mut self, cx: &mut Context) -> &mut Doubt {
        self.doubt.get_or_insert_with(|| {
            cx.push(Output::Start(Timer::Expiry));
            Doubt {
                required: Some(cx.facts.committed().map_or(0, Revision::version)),
                holds_clients: false,
                is_expired: false,
            }
        })
    }

    /// Begins, continues or ends the doubt about the document `applied`.
    pub(super) fn advance(&mut self, keeper: &Keeper, applied: Option<Revision>, cx: &mut Context) {
        // No other node can revoke the users of a node that has no voters, or has never shared any.
        if cx.facts.record.is_none() || applied.is_none() {
            self.poll.stop();
            self.doubt = None;
            return;
        }
        if self.awaits_comparison(applied, cx) {
            self.doubt = Some(Doubt {
                required: None,
                holds_clients: self.holds_clients(),
                is_expired: true,
            });
            return;
        }
        let committed = cx.facts.committed().map_or(0, Revision::version);
        let is_cut_off = cx.facts.record_with_majority().is_none();
        let lacks_document = committed > 0 && keeper.committed(cx).is_none();
        if is_cut_off {
            self.require_read(cx);
        } else if lacks_document {
            self.begin(cx);
        }
        let Some(doubt) = &mut self.doubt else {
            return;
        };
        if !is_cut_off && doubt.required.is_none() && read::advance(&mut self.poll, true, cx) {
            doubt.required = Some(committed);
        }
        // A reset of the voters can lower the version. Later edits must not prolong the doubt.
        let is_current = |required: u64| {
            applied == cx.facts.committed()
                || committed == 0
                || applied.is_some_and(|own| (required..committed).contains(&own.version))
        };
        if doubt.required.is_some_and(is_current) {
            self.doubt = None;
        }
    }

    /// Returns whether a voter may have a newer document than `applied`, although the record names
    /// none. A reset of the voters discards the register, and it stays absent while a member is down.
    fn awaits_comparison(&mut self, applied: Option<Revision>, cx: &mut Context) -> bool {
        let Some(record) = cx.facts.record.as_ref() else {
            return false;
        };
        let id = record.position.id;
        if id.resets() == 0 || record.committed.is_some() || self.compared == Some(id) {
            return false;
        }
        if self.poll.question() != Some(&Question::Survey) {
            self.poll.start(Question::Survey);
        }
        let online = record.online_voters.clone();
        let has_no_newer = |voter| match self.poll.answer(voter) {
            Some(Answer::Offer(revision)) => Some(*revision) <= applied,
            Some(Answer::Unmanaged | Answer::NoRoom) => true,
            _ => false,
        };
        // A voter that is offline may be the only one with the newest document.
        if cx.facts.record_with_majority().is_some() && record.voters.iter().all(has_no_newer) {
            self.poll.stop();
            self.compared = Some(id);
            return false;
        }
        self.poll.ask(&online, cx);
        true
    }
}
