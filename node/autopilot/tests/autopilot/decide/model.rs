//! A cluster without I/O, which applies goals and checks each change against the safety rules.

use std::time::Duration;

use shoal_autopilot::{
    Address, Balance, Change, Decision, Health, Instant, Layout, Member, NodeId, Policy, Timers,
    Vote, decide,
};

pub(crate) const SLOTS: usize = 16384;
/// The layouts from which scripts start.
pub(crate) const STARTS: &[&str] = &["Ab Bc Ca", "ABC", "Abc Bca Cab", "Aa Aa Ab", "A B C"];
/// The number of goals within which every layout of the tests must come to rest.
const GOALS_MAX: usize = 2000;
const MEMBERS_MAX: usize = 24;

pub(crate) struct Model {
    pub(crate) layout: Layout,
    pub(crate) policy: Policy,
    pub(crate) timers: Timers,
    pub(crate) now: Instant,
    /// The changes of each goal so far.
    pub(crate) goals: Vec<Vec<Change>>,
    /// The number of slots that have migrated.
    pub(crate) moved: usize,
    /// The number of slots that new replicas have copied.
    pub(crate) copied: usize,
    created: usize,
}

pub(crate) fn id(number: usize) -> NodeId {
    NodeId::parse(format!("{number:040}").as_bytes()).expect("40 digits")
}

impl Model {
    /// Creates even shards, separated by spaces. Each letter is the zone of a node, and the first of
    /// a shard is its primary. Capitals are voters. The nodes are numbered from 0.
    pub(crate) fn new(shards: &str) -> Self {
        let mut model = Self {
            layout: Layout::default(),
            policy: Policy::default(),
            timers: Timers::new(Instant::ORIGIN),
            now: Instant::ORIGIN,
            goals: Vec::new(),
            moved: 0,
            copied: 0,
            created: 0,
        };
        let count = shards.split(' ').count();
        for (index, shard) in shards.split(' ').enumerate() {
            let first = model.created;
            model.add(shard);
            model.node(first).slots = SLOTS / count + usize::from(index < SLOTS % count);
            for number in first + 1..model.created {
                let replica = model.node(number);
                (replica.primary, replica.is_synced) = (Some(id(first)), true);
            }
        }
        model.observe();
        model
    }

    /// Adds an empty node for each letter.
    pub(crate) fn add(&mut self, zones: &str) {
        for zone in zones.chars() {
            let address = Address::new(format!("n{}", self.created), 6379);
            let mut member = Member::new(id(self.created), address);
            member.domain = zone.to_ascii_lowercase().into();
            if zone.is_uppercase() {
                member.vote = Vote::Held;
            }
            self.layout.members.push(member);
            self.created += 1;
        }
    }

    pub(crate) fn node(&mut self, number: usize) -> &mut Member {
        let mut members = self.layout.members.iter_mut();
        members.find(|it| it.id == id(number)).expect("a member")
    }

    pub(crate) fn kill(&mut self, number: usize) {
        let node = self.node(number);
        (node.health, node.is_synced) = (Health::Down, false);
        self.observe();
    }

    /// Kills a node, and adds an empty one with its address.
    pub(crate) fn wipe(&mut self, number: usize) {
        self.kill(number);
        let old = self.node(number).clone();
        self.add(&old.domain);
        self.node(self.created - 1).address = old.address;
    }

    pub(crate) fn wait(&mut self, seconds: u64) {
        self.observe();
        self.now += Duration::from_secs(seconds);
    }

    fn observe(&mut self) {
        self.timers.observe(self.now, &self.layout, &self.policy);
    }

    pub(crate) fn decide(&mut self) -> Decision {
        self.observe();
        decide(&self.layout, &self.policy, &self.timers)
    }

    /// Decides, and applies the goal if there is one.
    pub(crate) fn step(&mut self) -> Decision {
        let decision = self.decide();
        if let Decision::Goal(goal) = &decision {
            goal.changes().iter().for_each(|it| self.apply(it));
            self.goals.push(goal.changes().to_vec());
        }
        decision
    }

    /// Applies goals until there is none, without letting time pass.
    pub(crate) fn run(&mut self) -> Decision {
        for _ in 0..GOALS_MAX {
            self.react();
            if !matches!(self.step(), Decision::Goal(_)) && !self.react() {
                return self.decide();
            }
        }
        unreachable!("the goals never end: {:?}", self.goals.last())
    }

    /// Applies goals until a day has passed without one.
    pub(crate) fn settle(&mut self) -> Decision {
        for _ in 0..20 {
            self.run();
            let goals = self.goals.len();
            self.wait(86_400);
            let decision = self.run();
            if self.goals.len() == goals {
                return decision;
            }
        }
        unreachable!("the goals never end: {:?}", self.goals.last())
    }

    /// Does what the nodes do by themselves: fail over, follow primaries and synchronize. Returns
    /// whether anything has changed.
    pub(crate) fn react(&mut self) -> bool {
        let before = self.layout.clone();
        for replica in before.members.iter().filter(|it| is_up(it) && it.is_synced) {
            let primary = replica.primary.and_then(|id| self.layout.member(id));
            let has_failed = |it: &&Member| !is_up(it) && it.slots > 0;
            if primary.filter(has_failed).is_some() && self.has_majority() {
                self.layout.apply(&Change::Promote(replica.id));
            }
        }
        let roles = self.layout.clone();
        for node in &mut self.layout.members {
            let primary = node.primary.and_then(|id| roles.member(id));
            match primary
                .and_then(|it| it.primary)
                .filter(|id| *id != node.id)
            {
                Some(next) => (node.primary, node.is_synced) = (Some(next), false),
                None => node.is_synced = is_up(node) && primary.is_some_and(is_up),
            }
        }
        self.layout != before
    }

    pub(crate) fn owners(&self) -> impl Iterator<Item = &Member> {
        self.layout.members.iter().filter(|it| it.slots > 0)
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = &Member> {
        (self.layout.members.iter()).filter(|it| it.vote != Vote::None)
    }

    pub(crate) fn copies(&self, primary: NodeId) -> usize {
        let is_copy =
            |it: &&Member| it.id == primary || it.primary == Some(primary) && it.is_synced;
        let up = self.layout.members.iter().filter(|it| is_up(it));
        up.filter(is_copy).count()
    }

    fn has_majority(&self) -> bool {
        let online = self
            .voters()
            .filter(|it| is_up(it) && it.vote == Vote::Held);
        online.count() * 2 > self.voters().count()
    }

    fn apply(&mut self, change: &Change) {
        let members = &self.layout.members;
        let has_namesake =
            |old: &&Member| members.iter().any(|it| is_up(it) && it.has_name_of(old));
        let down = members.iter().filter(|it| it.health == Health::Down);
        let (wiped, down): (Vec<_>, Vec<_>) = down.partition(has_namesake);
        let member = |id| self.layout.member(id).expect("a member");
        let touches_no_data = match *change {
            Change::Attach { node, .. } => member(node).primary.is_none() && !member(node).has_keys,
            Change::Forget(_) => self
                .owners()
                .all(|it| self.copies(it.id) >= self.policy.copies(&self.layout)),
            _ => matches!(change, Change::AddVoters(_) | Change::RemoveVoter(_)),
        };
        assert!(self.has_majority());
        assert!(touches_no_data || down.len() * 3 <= members.len() - wiped.len());
        if let Change::Attach { node, .. }
        | Change::Detach(node)
        | Change::Reset(node)
        | Change::Forget(node) = *change
        {
            let node = member(node);
            assert_eq!(node.slots, 0, "{change:?}");
            let primary = node.primary.and_then(|id| self.layout.member(id));
            if let Some(primary) = primary.filter(|it| it.slots > 0) {
                let kept = self.copies(primary.id) - usize::from(is_up(node) && node.is_synced);
                let has_replacement = members.iter().any(|it| is_up(it) && it.has_name_of(node));
                let is_replaced = !is_up(node) && has_replacement && kept >= 2;
                let is_enough = kept >= self.policy.copies(&self.layout);
                assert!(is_up(primary) && (is_enough || is_replaced), "{change:?}");
            }
        }
        match *change {
            Change::Attach { primary, .. } => self.copied += member(primary).slots,
            Change::MoveSlots { count, .. } => {
                assert!(count <= 256);
                self.moved += count;
            }
            _ => {}
        }
        let is_served = self.owners().all(is_up);
        assert!(is_served || matches!(change, Change::Attach { .. }));
        self.layout.apply(change);
        self.timers.record_success(self.now, change);
        assert!(self.has_majority(), "{change:?}");
    }

    /// Plays a script in which each step is a letter and an operand, and then ends all faults. The
    /// cluster must reach its target, and stay still.
    pub(crate) fn play(&mut self, script: &[u8]) {
        for [letter, operand] in script.as_chunks().0 {
            self.perform(*letter, usize::from(*operand & 15));
        }
        self.recover();
        assert_eq!(self.settle(), Decision::Idle, "{:#?}", self.layout);
        let (copies, shards) = (self.policy.copies(&self.layout), self.owners().count());
        assert!(self.owners().all(|it| self.copies(it.id) >= copies));
        assert!((self.layout.members.iter()).all(|it| is_up(it) && !it.is_draining));
        assert!(matches!(self.voters().count(), 3 | 5));
        assert!(self.policy.shards.is_none_or(|it| shards <= it));
        if self.policy.balance == Balance::Slots {
            let (mean, nodes) = (SLOTS / shards, self.layout.members.len());
            assert_eq!(shards, self.policy.shards.unwrap_or(nodes / copies));
            assert!(self.owners().all(|it| it.slots.abs_diff(mean) <= mean / 10));
        }
    }

    fn perform(&mut self, letter: u8, operand: usize) {
        let index = operand % self.layout.members.len();
        let member = self.layout.members[index].clone();
        let number = member.id.as_str().parse().expect("a number");
        let has_room = self.layout.members.len() < MEMBERS_MAX;
        match letter {
            b'a' if has_room => self.add(&"abcdeabc"[operand % 8..][..1]),
            b'k' if is_up(&member) => self.kill(number),
            b'u' => self.restart(index),
            b'w' if has_room && is_up(&member) => self.wipe(number),
            b'd' => self.node(number).is_draining ^= true,
            b'v' if member.vote == Vote::Held => self.node(number).vote = Vote::Lost,
            b'm' => self.node(number).manual_changes += 1,
            b's' => self.policy.shards = Some(operand % 6).filter(|it| *it > 0),
            b'r' => self.policy.replicas = operand % 3,
            b'b' => self.policy.balance = [Balance::Slots, Balance::No][operand % 2],
            b'y' => self.layout.min_sync_replicas = (operand % 3).checked_sub(1),
            b'l' => self.timers = Timers::new(self.now),
            b't' => self.wait(operand as u64 * 70),
            b'n' => drop(self.react()),
            b'g' => (0..=operand).for_each(|_| drop(self.step())),
            // A goal that is interrupted after some of its changes.
            b'f' => {
                if let Decision::Goal(goal) = self.decide() {
                    for (index, change) in goal.changes().iter().enumerate() {
                        match operand >> (index % 4) & 1 {
                            1 => self.apply(change),
                            _ => self.timers.record_failure(self.now, change, None, "failed"),
                        }
                    }
                }
            }
            _ => {}
        }
    }

    fn restart(&mut self, index: usize) {
        if self.layout.members[index].health == Health::Down {
            let node = &mut self.layout.members[index];
            node.health = Health::Up;
            node.address = Address::new(format!("restarted-{}", node.id), 6379);
        }
    }

    /// Ends all faults, and adds the nodes that the target needs.
    fn recover(&mut self) {
        (0..self.layout.members.len()).for_each(|index| self.restart(index));
        if !self.has_majority() {
            let lost = self.layout.members.iter_mut();
            (lost.filter(|it| it.vote == Vote::Lost)).for_each(|it| it.vote = Vote::Held);
        }
        let shards = self.policy.shards.unwrap_or(0).max(self.owners().count());
        let needed = (shards * self.policy.copies(&self.layout)).max(3);
        let stays = |it: &&Member| is_up(it) && !it.is_draining;
        let staying = self.layout.members.iter().filter(stays).count();
        self.add(&"a".repeat(needed.saturating_sub(staying)));
    }
}

fn is_up(member: &Member) -> bool {
    member.health == Health::Up
}
