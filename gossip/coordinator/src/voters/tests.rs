//! Tests that must inspect or alter packets. `shoal-simbus` tests registers during failovers.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;

use shoal_gossip::wire::{Body, Capabilities, Dialect, MessageFlags, Packet};
use shoal_record::{Message, Outcome, Register, WriteError};
use shoal_replication::SyncRequest;
use shoal_slots::{Incarnation, NodeId, Now, ReplOffset, Slot, SyncMode, SyncOptions};

use crate::{ClusterOption, DataStatus, ManualKind, PrimaryLink};
use crate::{Command, Coordinator, Gossip, GossipConfig, Input, LinkChange, LinkId, Options};
use crate::{Output, RequestError, RequestId, Submitted, Timing, VoterEvent};

const VOTER: usize = 0;
const WRITER: usize = 1;
const THIRD: usize = 2;
const FOURTH: usize = 3;

/// Four coordinators on a network without latency. `VOTER` is the only voter.
#[derive(Default)]
struct Bus {
    nodes: Vec<Coordinator>,
    now: Now,
    /// The other end of each link.
    ends: BTreeMap<(usize, LinkId), (usize, LinkId)>,
    accepted: u64,
    /// Whether the packets of `THIRD` lack the capabilities for registers and read leases.
    is_third_older: bool,
    loses_record_messages: bool,
    /// Whether the connection attempts of `WRITER` to `VOTER` get no answer.
    cannot_dial_voter: bool,
    /// Whether only the record messages to `THIRD` are lost.
    is_third_deaf: bool,
    /// Whether only the writes of registers are lost.
    loses_writes: bool,
    /// Whether only the record messages to `WRITER` are lost.
    loses_replies: bool,
    /// The receiver, link and packet of the last record message that was lost.
    last_lost: Option<(usize, LinkId, Vec<u8>)>,
    /// The number of writes that have been sent.
    writes: usize,
    /// The number of copies that have been sent to `THIRD` for storing.
    copies_to_third: usize,
    /// The number of proposals that have been sent.
    proposals: usize,
    events: Vec<(usize, VoterEvent)>,
}

impl Bus {
    fn start(members: &[usize], is_third_older: bool) -> Self {
        let mut bus = Self {
            is_third_older,
            ..Self::default()
        };
        for seed in 0..4 {
            let gossip = Gossip::new(GossipConfig::new(6379, 16379), seed, bus.now);
            let options = Options::new(Timing::shoal(Duration::from_secs(15)));
            let mut node = Coordinator::new(gossip, options, seed, bus.now);
            node.support_voters(None, seed).unwrap();
            node.support_sync_replication(SyncOptions::default());
            bus.nodes.push(node);
        }
        let slots = Command::AddSlots(&[Slot::of_key(b"foo")]);
        bus.nodes[VOTER].execute(bus.now, slots).unwrap();
        members.iter().for_each(|node| bus.meet(*node));
        let voter = bus.id(VOTER);
        bus.nodes[VOTER]
            .add_voters(bus.now, &[voter.as_str()])
            .unwrap();
        bus.run_for(1);
        bus
    }

    fn id(&self, node: usize) -> NodeId {
        self.nodes[node].gossip().my_id()
    }

    fn add_voters(&mut self, nodes: &[usize]) {
        let ids: Vec<NodeId> = nodes.iter().map(|node| self.id(*node)).collect();
        let ids: Vec<&str> = ids.iter().map(NodeId::as_str).collect();
        self.nodes[VOTER].add_voters(self.now, &ids).unwrap();
        self.run_for(5);
    }

    fn meet(&mut self, node: usize) {
        let command = Command::Meet {
            host: &ip(VOTER),
            port: 6379,
            bus_port: None,
        };
        self.nodes[node].execute(self.now, command).unwrap();
        self.run_for(10);
    }

    fn run_for(&mut self, secs: u32) {
        for _ in 0..10 * secs {
            self.now.instant += Duration::from_millis(100);
            self.now.unix_micros += 100_000;
            for node in 0..self.nodes.len() {
                self.handle(node, Input::DataTurned(self.now.instant));
                self.handle(node, Input::Timeout);
            }
            let mut outputs = VecDeque::new();
            loop {
                for (index, node) in self.nodes.iter_mut().enumerate() {
                    outputs.extend(core::iter::from_fn(|| Some((index, node.poll_output()?))));
                    let events = core::iter::from_fn(|| Some((index, node.poll_voter_event()?)));
                    self.events.extend(events);
                }
                let Some((node, output)) = outputs.pop_front() else {
                    break;
                };
                self.perform(node, output);
            }
        }
    }

    fn handle(&mut self, node: usize, input: Input<'_>) {
        self.nodes[node].handle(self.now, input).unwrap();
    }

    fn perform(&mut self, node: usize, output: Output) {
        match output {
            Output::Connect { ip: peer, .. }
                if self.cannot_dial_voter && node == WRITER && peer == ip(VOTER) => {}
            Output::Connect { link, ip: peer, .. } => {
                self.accepted += 1;
                let to = (0..4).find(|it| ip(*it) == peer).unwrap();
                let inbound = LinkId::inbound(self.accepted);
                self.ends.insert((node, link), (to, inbound));
                self.ends.insert((to, inbound), (node, link));
                let (peer_ip, local_ip) = (ip(node), ip(to));
                let change = LinkChange::Accepted { peer_ip, local_ip };
                self.handle(
                    to,
                    Input::Link {
                        link: inbound,
                        change,
                    },
                );
                let change = LinkChange::Connected { local_ip: ip(node) };
                self.handle(node, Input::Link { link, change });
            }
            Output::Transmit(transmit) => {
                let mut packet = Packet::parse(&transmit.packet, Dialect::default()).unwrap();
                if node == THIRD && self.is_third_older {
                    packet.header.abilities.remove(Capabilities::REGISTERS);
                    packet.header.mflags.remove(MessageFlags::READ_LEASES);
                }
                let (to, link) = self.ends[&(node, transmit.link)];
                if let Body::Record(bytes) = &packet.body {
                    let message = Message::decode(bytes);
                    let is_write = matches!(message, Ok(Message::Write(_)));
                    self.writes += usize::from(is_write);
                    let is_copy = matches!(message, Ok(Message::Store(_)));
                    self.copies_to_third += usize::from(is_copy && to == THIRD);
                    self.proposals += usize::from(matches!(message, Ok(Message::Propose(..))));
                    if self.loses_record_messages
                        || self.loses_writes && is_write
                        || self.is_third_deaf && to == THIRD
                        || self.loses_replies && to == WRITER
                    {
                        self.last_lost = Some((to, link, packet.encode().to_vec()));
                        return;
                    }
                }
                let packet = &packet.encode();
                self.handle(to, Input::Packet { link, packet });
            }
            _ => {}
        }
    }

    fn begin(&mut self, value: Option<&[u8]>) -> Result<RequestId, RequestError> {
        let version = self.nodes[WRITER].register("lock").unwrap().version;
        self.nodes[WRITER].compare_and_set(self.now, "lock", version, value)
    }

    fn outcome(&self, request: RequestId) -> Option<Outcome> {
        self.events.iter().find_map(|event| match event {
            (WRITER, VoterEvent::Written(id, outcome)) if *id == request => Some(*outcome),
            _ => None,
        })
    }

    fn commit(&mut self, value: Option<&[u8]>) {
        let request = self.begin(value).unwrap();
        self.run_for(1);
        assert!(matches!(self.outcome(request), Some(Outcome::Applied(_))));
    }

    fn submit(&mut self, node: usize, command: Command<'_>) -> RequestId {
        match self.nodes[node].submit(self.now, command) {
            Ok(Submitted::Pending(request)) => request,
            other => panic!("the command ended with {other:?}"),
        }
    }

    fn result(&self, node: usize, request: RequestId) -> Option<Result<(), RequestError>> {
        self.events.iter().find_map(|(at, event)| match event {
            VoterEvent::Completed(id, result) if (*at, *id) == (node, request) => {
                Some(result.clone())
            }
            _ => None,
        })
    }

    fn is_third_a_member(&self) -> bool {
        self.nodes[VOTER].gossip().node(&self.id(THIRD)).is_some()
    }
}

fn ip(node: usize) -> String {
    format!("10.0.0.{}", node + 1)
}

#[test]
fn first_register_is_refused_until_every_member_supports_registers() {
    let mut bus = Bus::start(&[WRITER, THIRD], true);
    let error = bus.begin(Some(b"a")).unwrap_err();
    assert_eq!(
        error,
        RequestError::MemberLacksRegisterSupport(bus.id(THIRD))
    );
    assert!(error.to_string().contains("Upgrade"));
    bus.is_third_older = false;
    bus.run_for(10);
    bus.commit(Some(b"a"));
    assert_eq!(
        bus.nodes[THIRD].register("lock").unwrap().value.unwrap(),
        "a"
    );
}

#[test]
fn older_node_joins_only_while_there_is_no_register() {
    let mut bus = Bus::start(&[WRITER], true);
    bus.commit(Some(b"a"));
    bus.meet(THIRD);
    assert!(!bus.is_third_a_member());
    bus.commit(None);
    bus.run_for(10);
    bus.meet(THIRD);
    assert!(bus.is_third_a_member() && bus.nodes[THIRD].register("lock").is_some());
}

#[test]
fn write_waits_for_the_promotion_of_its_node() {
    let mut bus = Bus::start(&[WRITER], false);
    bus.commit(Some(b"first"));
    bus.writes = 0;
    let primary = bus.id(VOTER);
    let (node, has_keys) = (primary.as_str(), false);
    let replicate = Command::Replicate { node, has_keys };
    bus.nodes[WRITER].submit(bus.now, replicate).unwrap();
    bus.run_for(1);
    bus.loses_record_messages = true;
    bus.nodes[WRITER]
        .handle(
            bus.now,
            Input::Data(DataStatus {
                primary: Some(primary),
                offset: ReplOffset(0),
                link: PrimaryLink::Up {
                    last_io: bus.now.instant,
                },
            }),
        )
        .unwrap();
    let failover = Command::Failover(ManualKind::Force);
    bus.nodes[WRITER].submit(bus.now, failover).unwrap();
    bus.run_for(1);
    let held = bus.begin(Some(b"a")).unwrap();
    bus.run_for(1);
    assert_eq!(bus.writes, 0);
    bus.loses_record_messages = false;
    bus.run_for(2);
    assert!(bus.nodes[WRITER].gossip().myself().is_primary());
    assert!(matches!(bus.outcome(held), Some(Outcome::Applied(_))));
}

#[test]
fn proposal_is_repeated_once_per_node_timeout_while_no_probe_is_answered() {
    let mut bus = Bus::start(&[WRITER], false);
    bus.loses_record_messages = true;
    let slots = Command::AddSlots(&[Slot::of_key(b"bar")]);
    bus.nodes[WRITER].submit(bus.now, slots).unwrap();
    // By now, the request has expired, and the node proposes its cancellation.
    bus.run_for(60);
    bus.proposals = 0;
    bus.run_for(60);
    assert!((3..=4).contains(&bus.proposals), "{}", bus.proposals);
}

#[test]
fn answers_of_a_voter_that_is_being_removed_cause_no_retry() {
    let mut bus = Bus::start(&[WRITER, THIRD], false);
    bus.add_voters(&[WRITER, THIRD]);
    let removed = bus.id(WRITER);
    (bus.is_third_deaf, bus.copies_to_third) = (true, 0);
    let removal = bus.nodes[VOTER]
        .remove_voter(bus.now, removed.as_str())
        .unwrap();
    bus.run_for(3);
    assert_eq!(bus.copies_to_third, 1);
    bus.is_third_deaf = false;
    bus.run_for(1);
    assert_eq!(bus.result(VOTER, removal), Some(Ok(())));
}

#[test]
fn lost_removal_of_a_fourth_voter_is_repeated_once_two_others_answer() {
    let mut bus = Bus::start(&[WRITER, THIRD, FOURTH], false);
    bus.add_voters(&[WRITER, THIRD, FOURTH]);
    let removed = bus.id(WRITER);
    (bus.is_third_deaf, bus.loses_record_messages) = (true, true);
    let removal = bus.nodes[VOTER]
        .remove_voter(bus.now, removed.as_str())
        .unwrap();
    bus.run_for(1);
    assert_eq!(bus.result(VOTER, removal), None);
    bus.loses_record_messages = false;
    bus.run_for(2);
    assert_eq!(bus.result(VOTER, removal), Some(Ok(())));
}

#[test]
fn write_waits_for_a_sync_set_change_and_is_rejected_if_it_was_never_sent() {
    let mut bus = Bus::start(&[WRITER], false);
    let slots = Command::AddSlots(&[Slot::of_key(b"bar")]);
    bus.nodes[WRITER].submit(bus.now, slots).unwrap();
    let option = ClusterOption::SyncReplication(SyncMode::Yes);
    bus.nodes[WRITER]
        .set_cluster_option(bus.now, option)
        .unwrap();
    bus.run_for(1);
    bus.loses_record_messages = true;
    let revision = bus.nodes[WRITER]
        .sync_view()
        .unwrap()
        .shard
        .as_ref()
        .unwrap()
        .revision;
    let members = SyncRequest::SetMembers([(bus.id(WRITER), Incarnation(1))].into());
    bus.nodes[WRITER].handle_sync_request(bus.now, revision, members);
    let held = bus.begin(Some(b"a")).unwrap();
    bus.run_for(5);
    assert_eq!(
        (bus.writes, bus.outcome(held)),
        (0, Some(Outcome::Rejected))
    );
}

#[test]
fn write_is_not_repeated_while_the_voters_answer_no_probe() {
    let mut bus = Bus::start(&[WRITER], false);
    bus.loses_record_messages = true;
    let request = bus.begin(Some(b"a")).unwrap();
    bus.run_for(3);
    assert_eq!(bus.writes, 1);
    bus.loses_record_messages = false;
    bus.run_for(1);
    assert!(matches!(bus.outcome(request), Some(Outcome::Applied(_))));
}

#[test]
fn write_goes_to_another_voter_if_the_first_is_not_connected() {
    let mut bus = Bus::start(&[WRITER, THIRD], false);
    bus.add_voters(&[THIRD]);
    bus.cannot_dial_voter = true;
    let to_voter = |(from, to): (&(usize, LinkId), &(usize, LinkId))| {
        (from.0 == WRITER && to.0 == VOTER).then_some(from.1)
    };
    for link in bus.ends.iter().filter_map(to_voter).collect::<Vec<_>>() {
        let change = LinkChange::Closed;
        bus.handle(WRITER, Input::Link { link, change });
    }
    bus.commit(Some(b"a"));
}

#[test]
fn unanswered_write_is_repeated_and_ends_as_unknown() {
    let mut bus = Bus::start(&[WRITER], false);
    bus.loses_writes = true;
    let request = bus.begin(Some(b"a")).unwrap();
    bus.run_for(4);
    assert!(bus.writes > 2 && bus.outcome(request).is_none());
    assert!(!bus.nodes[WRITER].may_receive_slots());
    bus.run_for(1);
    assert_eq!(bus.outcome(request), Some(Outcome::Unknown));
}

#[test]
fn pending_writes_are_bounded_and_end_as_unknown_when_the_voters_are_reset() {
    let mut bus = Bus::start(&[WRITER], false);
    let version = bus.nodes[WRITER].register("lock").unwrap().version;
    bus.loses_record_messages = true;
    let requests = [(); Register::MAX_COUNT].map(|()| bus.begin(Some(b"a")).unwrap());
    assert_eq!(bus.begin(Some(b"a")), Err(WriteError::Busy.into()));
    bus.run_for(1);
    bus.nodes[WRITER].abandon_voters(bus.now);
    bus.run_for(1);
    assert!(
        requests
            .iter()
            .all(|it| bus.outcome(*it) == Some(Outcome::Unknown))
    );
    assert_eq!(bus.nodes[WRITER].register("lock"), None);
    let refused = bus.nodes[WRITER].compare_and_set(bus.now, "lock", version, Some(b"a"));
    assert_eq!(refused, Err(WriteError::NotEnabled.into()));
}

#[test]
fn last_voter_is_removed_only_without_registers() {
    let mut bus = Bus::start(&[WRITER], false);
    let voter = bus.id(VOTER);
    for (value, result) in [
        (Some(&b"a"[..]), Err(RequestError::RegistersNeedVoters)),
        (None, Ok(())),
    ] {
        bus.commit(value);
        let request = bus.nodes[WRITER]
            .remove_voter(bus.now, voter.as_str())
            .unwrap();
        bus.run_for(1);
        assert_eq!(bus.result(WRITER, request), Some(result));
    }
}

#[test]
fn concurrent_writes_are_sent_once_each() {
    let mut bus = Bus::start(&[WRITER], false);
    let version = bus.nodes[WRITER].register("any").unwrap().version;
    let requests: [_; Register::MAX_COUNT] = core::array::from_fn(|name| {
        bus.nodes[WRITER]
            .compare_and_set(bus.now, &name.to_string(), version, Some(b""))
            .unwrap()
    });
    bus.run_for(1);
    let is_applied = |it: &RequestId| matches!(bus.outcome(*it), Some(Outcome::Applied(_)));
    assert!(requests.iter().all(is_applied));
    assert_eq!(bus.writes, requests.len());
}

#[test]
fn delayed_first_write_is_ignored_once_an_older_node_has_joined() {
    let mut bus = Bus::start(&[WRITER], true);
    bus.loses_writes = true;
    bus.begin(Some(b"a")).unwrap();
    bus.run_for(5);
    let (to, link, packet) = &bus.last_lost.take().unwrap();
    bus.loses_writes = false;
    bus.meet(THIRD);
    let mut deliver = |is_third_older| {
        bus.is_third_older = is_third_older;
        bus.run_for(10);
        let link = *link;
        bus.handle(*to, Input::Packet { link, packet });
        bus.run_for(1);
        bus.nodes[VOTER].register("lock").unwrap().value
    };
    assert_eq!(deliver(true), None);
    assert_eq!(deliver(false).unwrap(), "a");
}

/// Returns a cluster with a register, and a member that does not announce support for it.
fn with_older_member() -> Bus {
    let mut bus = Bus::start(&[WRITER, THIRD], false);
    bus.commit(Some(b"a"));
    bus.is_third_older = true;
    bus.run_for(10);
    bus
}

#[test]
fn older_member_becomes_no_voter_while_there_is_a_register() {
    let mut bus = with_older_member();
    let third = bus.id(THIRD);
    let request = bus.nodes[WRITER].add_voters(bus.now, &[third.as_str()]);
    bus.run_for(1);
    let error = RequestError::MemberLacksRegisterSupport(third);
    assert_eq!(bus.result(WRITER, request.unwrap()), Some(Err(error)));
}

#[test]
fn older_member_gets_no_slots_while_there_is_a_register() {
    let mut bus = with_older_member();
    let slot = Slot::of_key(b"bar");
    let request = bus.submit(THIRD, Command::AddSlots(&[slot]));
    bus.run_for(1);
    assert_eq!(bus.nodes[VOTER].gossip().slot_owner(slot), None);
    bus.commit(None);
    bus.run_for(2);
    assert_eq!(bus.result(THIRD, request), Some(Ok(())));
}

#[test]
fn import_succeeds_if_only_the_disabled_record_shows_its_commit() {
    let mut bus = Bus::start(&[WRITER], false);
    let (slot, source) = (Slot::of_key(b"foo"), bus.id(VOTER));
    let slots = &[slot].into_iter().collect();
    bus.loses_replies = true;
    let import = bus.submit(WRITER, Command::TakeImport { slots, source });
    bus.run_for(1);
    bus.nodes[VOTER]
        .remove_voter(bus.now, source.as_str())
        .unwrap();
    bus.run_for(1);
    bus.loses_replies = false;
    bus.run_for(2);
    let owner = bus.nodes[WRITER].gossip().slot_owner(slot);
    assert_eq!(owner, Some(bus.id(WRITER)));
    assert_eq!(bus.result(WRITER, import), Some(Ok(())));
}

#[test]
fn request_that_ends_with_voter_mode_may_have_taken_effect() {
    let mut bus = Bus::start(&[WRITER], false);
    let slot = Slot::of_key(b"bar");
    bus.loses_replies = true;
    let request = bus.submit(WRITER, Command::AddSlots(&[slot]));
    bus.run_for(1);
    bus.nodes[WRITER].abandon_voters(bus.now);
    bus.run_for(1);
    let owner = bus.nodes[VOTER].gossip().slot_owner(slot);
    assert_eq!(owner, Some(bus.id(WRITER)));
    let error = bus.result(WRITER, request).unwrap().unwrap_err();
    assert_eq!(error, RequestError::ModeEnded);
    assert!(error.to_string().contains("may have taken effect"));
}

#[test]
fn read_leases_exclude_a_node_without_support_for_them() {
    for members in [&[WRITER, THIRD][..], &[WRITER]] {
        let mut bus = Bus::start(members, true);
        let option = crate::ClusterOption::SyncReadLease(5);
        let id = bus.nodes[WRITER]
            .set_cluster_option(bus.now, option)
            .unwrap();
        bus.run_for(1);
        let mut result = Err(RequestError::MemberLacksLeaseSupport(bus.id(THIRD)));
        if !members.contains(&THIRD) {
            bus.meet(THIRD);
            assert!(!bus.is_third_a_member());
            result = Ok(());
        }
        assert!(
            bus.events
                .contains(&(WRITER, VoterEvent::Completed(id, result)))
        );
    }
}

/// Returns a cluster of `VOTER` and `WRITER`. `THIRD` has the database layout of another cluster.
fn bus_with_foreign_layout() -> Bus {
    let mut bus = Bus::start(&[WRITER], false);
    let layout = "6/2/".parse().unwrap();
    bus.nodes[THIRD].gossip.set_database_layout(layout);
    bus
}

#[test]
fn joining_node_takes_the_database_layout_even_without_the_record() {
    let mut bus = bus_with_foreign_layout();
    bus.loses_record_messages = true;
    bus.meet(THIRD);
    assert!(bus.is_third_a_member());
    for node in &bus.nodes {
        assert!(!node.gossip().database_layout().is_used());
    }
}

#[test]
fn joining_node_drops_its_database_layout_before_it_hears_from_an_owner() {
    let mut bus = bus_with_foreign_layout();
    let record = bus.nodes[VOTER].voters().unwrap().agreement().record();
    let commit = Message::Commit(record.unwrap().clone()).encode();
    let (now, from) = (bus.now, bus.id(WRITER));
    let Coordinator { gossip, voters, .. } = &mut bus.nodes[THIRD];
    let voters = voters.as_mut().unwrap();
    voters.handle_message(now.instant, gossip, from, &commit);
    voters.advance(now, gossip, None, false);
    assert!(voters.agreement().is_bound());
    assert!(!gossip.database_layout().is_used());
}
