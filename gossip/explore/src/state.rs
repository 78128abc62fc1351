//! The cluster as a whole, and what can happen to it next.

use crate::nodes::{SIZE, Who};
use crate::member::Member;
use crate::scenario::Scenario;
use crate::invariants::Standing;
use crate::world::{Key, MailId, MemberId, PacketId, World};

/// One state of the cluster.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct State {
    pub(crate) members: [MemberId; SIZE],
    /// Every packet that was sent. It may arrive at any time, often, or never: that is delay, repetition, loss, and any
    /// other order.
    pub(crate) mail: MailId,
    pub(crate) orders: u8,
    pub(crate) tries: u8,
    pub(crate) crashes: u8,
}

/// One thing that happens.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Action {
    /// A packet arrives.
    Arrive(PacketId),
    /// A node hears what another has to say of itself now.
    Hear { from: Who, to: Who },
    /// A node waits too long for another one.
    Silence { who: Who, about: Who },
    /// A replica stands for election.
    Stand(Who),
    /// The operator says the next word.
    Order,
    /// A process ends.
    Crash(Who),
    /// It starts again.
    Start { who: Who, newest: bool },
}

impl State {
    /// The cluster at the beginning: all nodes have heard each other.
    pub(crate) fn first(world: &mut World, scenario: &Scenario) -> Self {
        let members = Who::all().map(|who| {
            let conf = crate::nodes::first_conf(who);
            world.know(Member::new(who, &conf))
        });
        let members: Vec<MemberId> = members.collect();
        let mut state = Self {
            members: members.try_into().unwrap_or_default(),
            mail: 0,
            orders: 0,
            tries: 0,
            crashes: 0,
        };
        state.members = crate::convergence::settled(world, state.members);
        for who in &scenario.dead {
            // A crash breaks no promise.
            let _ = state.take(world, *who, Key::Crash);
        }
        if scenario.known {
            state.spread_the_news(world, scenario);
        }
        state.mail = 0;
        state
    }

    fn spread_the_news(&mut self, world: &mut World, scenario: &Scenario) {
        for about in &scenario.dead {
            for who in world.living(&self.members) {
                // No node has an epoch or a vote to give away yet.
                let _ = self.take(world, who, Key::Silence(*about));
            }
        }
        self.members = crate::convergence::settled(world, self.members);
    }

    /// Everything that can happen now.
    pub(crate) fn actions(&self, world: &World, scenario: &Scenario) -> Vec<Action> {
        let living = world.living(&self.members);
        let lives = |who: &Who| living.contains(who);
        let mut actions = Vec::new();
        let letters = world.mail(self.mail).iter().copied();
        actions.extend(letters.map(Action::Arrive));
        for to in &living {
            let others = living.iter().filter(|from| *from != to);
            actions.extend(others.map(|from| Action::Hear {
                from: *from,
                to: *to,
            }));
            let doubted = scenario.doubted.iter().filter(|about| *about != to);
            actions.extend(doubted.map(|about| Action::Silence {
                who: *to,
                about: *about,
            }));
        }
        if self.tries < scenario.limits.tries {
            actions.extend(living.iter().copied().map(Action::Stand));
        }
        let next = world.orders().get(usize::from(self.orders));
        if next.is_some_and(|(who, _)| lives(who)) {
            actions.push(Action::Order);
        }
        for who in &scenario.mortal {
            if !lives(who) {
                actions.extend([true, false].map(|newest| Action::Start { who: *who, newest }));
            } else if self.crashes < scenario.limits.crashes {
                actions.push(Action::Crash(*who));
            }
        }
        actions
    }

    /// What comes of it; `None` if nothing does.
    pub(crate) fn after(
        mut self,
        world: &mut World,
        action: Action,
    ) -> Option<(Self, Result<(), String>)> {
        let before = self;
        let wrong = match action {
            Action::Arrive(packet) => {
                let to = world.letter(packet).to;
                self.take(world, to, Key::Packet(packet))
            }
            Action::Hear { from, to } => {
                self.take(world, to, Key::Hear(self.members[from.place()]))
            }
            Action::Silence { who, about } => self.take(world, who, Key::Silence(about)),
            Action::Stand(who) => {
                let wrong = self.take(world, who, Key::Delay);
                self.tries += u8::from(self != before);
                wrong
            }
            Action::Order => self.obey(world),
            Action::Crash(who) => {
                self.crashes += 1;
                self.lose_mail(world, who);
                self.take(world, who, Key::Crash)
            }
            Action::Start { who, newest } => self.start(world, who, newest),
        };
        let changed = |who: &Who| self.members[who.place()] != before.members[who.place()];
        let living = world.living(&self.members).into_iter();
        let changed: Vec<Who> = living.filter(changed).collect();
        let answers = |()| changed.iter().try_for_each(|who| self.answer(world, *who));
        let wrong = wrong.and_then(answers);
        (self != before).then_some((self, wrong))
    }

    /// Sends what can be sent without any node changing: a node that hears a stale claim corrects it, and so on. A packet more takes
    /// nothing away from what can happen, so there is no need to look at the cluster without it.
    fn answer(&mut self, world: &mut World, changed: Who) -> Result<(), String> {
        let mut due = Vec::new();
        for other in world.living(&self.members) {
            if other != changed {
                due.push((changed, Key::Hear(self.members[other.place()])));
                due.push((other, Key::Hear(self.members[changed.place()])));
            }
        }
        let letters = world.mail(self.mail).clone();
        let letters = letters
            .iter()
            .filter(|packet| world.letter(**packet).to == changed);
        due.extend(letters.map(|packet| (changed, Key::Packet(*packet))));
        while let Some((who, key)) = due.pop() {
            let member = self.members[who.place()];
            let step = world.step(member, key);
            if step.next != member || step.sent.is_empty() {
                continue;
            }
            let before = self.mail;
            self.take(world, who, key)?;
            if self.mail != before {
                let sent = step.sent.iter();
                due.extend(sent.map(|packet| (world.letter(*packet).to, Key::Packet(*packet))));
            }
        }
        Ok(())
    }

    /// Something happens to one node.
    fn take(&mut self, world: &mut World, who: Who, key: Key) -> Result<(), String> {
        let member = &mut self.members[who.place()];
        let step = world.step(*member, key);
        *member = step.next;
        let reaches = |packet: &PacketId| {
            let to = world.letter(*packet).to;
            world.standing(self.members[to.place()]).alive
        };
        let sent: Vec<PacketId> = step.sent.iter().copied().filter(reaches).collect();
        self.mail = world.post(self.mail, &sent);
        step.wrong.map_or(Ok(()), |wrong| Err(wrong.to_string()))
    }

    /// A primary's replicas know what it is about to do before it does it.
    fn obey(&mut self, world: &mut World) -> Result<(), String> {
        let number = self.orders;
        let Some((who, _)) = world.orders().get(usize::from(number)).copied() else {
            return Ok(());
        };
        let untold = *self;
        for replica in world.replicas_of(&self.members, who) {
            self.take(world, replica, Key::Told(number))?;
        }
        let refused = world
            .step(self.members[who.place()], Key::Order(number))
            .refused;
        if refused {
            *self = untold;
        }
        self.orders += 1;
        self.take(world, who, Key::Order(number))
    }

    /// A process that ends takes with it what was on the way to it.
    fn lose_mail(&mut self, world: &mut World, to: Who) {
        let mail = world.mail(self.mail).clone();
        let left = mail
            .iter()
            .copied()
            .filter(|packet| world.letter(*packet).to != to);
        let left: Vec<PacketId> = left.collect();
        self.mail = world.post(0, &left);
    }

    fn start(&mut self, world: &mut World, who: Who, newest: bool) -> Result<(), String> {
        self.take(world, who, Key::Start(newest))?;
        for other in world.living(&self.members) {
            if other != who {
                self.take(world, other, Key::Back(who))?;
            }
        }
        Ok(())
    }

    /// The same when every node that can has started again.
    pub(crate) fn all_back(mut self, world: &mut World, mortal: &[Who]) -> Result<Self, String> {
        for who in mortal {
            if !world.standing(self.members[who.place()]).alive {
                self.start(world, *who, false)?;
            }
        }
        Ok(self)
    }

    pub(crate) fn standings<'a>(&self, world: &'a World) -> [&'a Standing; SIZE] {
        self.members.map(|member| world.standing(member))
    }
}
