//! The rules that the saves and events of a group must follow.

use std::collections::{BTreeMap, BTreeSet};

use shoal_group::shoal_gossip::nodes_conf::parse_record_state;
use shoal_group::{Event, Group, Member, NodeId};
use shoal_record::{Agreement, State};

/// The rules that span all processes.
#[derive(Default)]
pub(crate) struct History {
    /// The owner of each token that the voters have committed.
    owners: BTreeMap<u64, NodeId>,
    /// The tokens with which a process has been elected.
    pub(crate) elected: BTreeSet<u64>,
    /// The number of [`Event::MajorityLost`] events.
    pub(crate) losses: usize,
}

impl History {
    pub(crate) fn last_token(&self) -> Option<u64> {
        self.owners.keys().next_back().copied()
    }

    /// Checks that tokens are committed in ascending order, and each for one process. Events cannot
    /// show that order, because a process may learn of its election after its successor does.
    pub(super) fn record_save(&mut self, state: &[u8]) {
        let Some((token, owner)) = committed_claim(state) else {
            return;
        };
        let is_known = self.owners.contains_key(&token);
        assert!(
            is_known || Some(token) > self.last_token(),
            "{token} is late"
        );
        let first_owner = *self.owners.entry(token).or_insert(owner);
        assert_eq!(first_owner, owner, "{token} has two owners");
    }

    pub(super) fn record_event(&mut self, observer: Member, event: &Event) {
        match *event {
            Event::Elected(token) => {
                assert_eq!(self.owners.get(&token), Some(&observer.id));
                assert!(self.elected.insert(token), "{token} is used twice");
            }
            Event::NewLeader(leader) => {
                assert_eq!(self.owners.get(&leader.token), Some(&leader.member.id));
                assert_ne!(leader.member, observer);
            }
            Event::MajorityLost => self.losses += 1,
            _ => {}
        }
    }
}

fn committed_claim(state: &[u8]) -> Option<(u64, NodeId)> {
    let text = str::from_utf8(state).expect("text");
    let state = State::decode(&parse_record_state(text).expect("hexadecimal digits")?);
    let anyone = NodeId::parse(&[b'0'; 40]).expect("an ID");
    let agreement = Agreement::new(anyone, state.expect("a valid state"));
    let value = agreement.record()?.register("leader").value?;
    let (token, owner) = str::from_utf8(&value).ok()?.split_once(' ')?;
    Some((token.parse().ok()?, owner.parse().ok()?))
}

/// The rules for the events of one process.
#[derive(Default)]
pub(super) struct Observer {
    /// The token with which the process leads.
    pub(super) token: Option<u64>,
    last_token: Option<u64>,
    up: BTreeSet<Member>,
}

impl Observer {
    pub(super) fn record_event(&mut self, event: &Event) {
        match *event {
            Event::Elected(token) => {
                self.record_leader(token);
                self.token = Some(token);
            }
            Event::NewLeader(leader) => {
                self.record_leader(leader.token);
                assert!(self.up.contains(&leader.member));
            }
            Event::LeadershipLost(token) => assert_eq!(self.token.take(), Some(token)),
            Event::MemberUp(member) => assert!(self.up.insert(member)),
            Event::MemberDown(member) => assert!(self.up.remove(&member)),
            _ => {}
        }
    }

    fn record_leader(&mut self, token: u64) {
        assert_eq!(self.token, None, "the loss of the leadership comes first");
        assert!(self.last_token.replace(token) < Some(token));
    }

    /// Checks that the queries of a drained group agree with its events.
    pub(super) fn check(&self, group: &Group) {
        let leader = group.leader();
        let own = leader.filter(|leader| leader.member == group.myself());
        assert_eq!(own.map(|leader| leader.token), self.token);
        assert!(leader.is_none_or(|leader| Some(leader.token) == self.last_token));
    }
}
