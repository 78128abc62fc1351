//! Who is asked what next, and what follows from the answers.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_gossip::nodes_conf::{NodeLine, parse_nodes};
use shoal_gossip::wire::NodeFlags;
use shoal_resp::Frame;
use shoal_slots::{Instant, NodeId, Now};

use crate::schedule::Agenda;
use crate::costs::{Costs, List};
use crate::doctor;
use crate::events;
use crate::facts::Facts;
use crate::heat::Heat;
use crate::info::Info;
use crate::member::{Contact, Opinion, is};
use crate::message::{Cluster, Findings, Message, Nodes};
use crate::picture::Picture;
use crate::question::{Answer, Question, Topic};
use crate::timeline::Timeline;

/// For so long it is looked closely after something happened: longer than a failover takes.
const ATTENTION: Duration = Duration::from_secs(30);
/// Who was chosen to speak for the cluster does so for this time.
const TURN: Duration = Duration::from_secs(5);
/// Changes are collected for so long.
const COLLECT: Duration = Duration::from_millis(200);
/// How often it is thought about what is wrong.
const CHECKUP: Duration = Duration::from_secs(2);
/// How often slots and commands are shown anew.
const REVIEW: Duration = Duration::from_secs(5);

/// Watches a cluster through the answers of its nodes. See the crate for how to drive it.
#[derive(Debug)]
pub struct Observer {
    /// Addresses that were given; the cluster tells the others.
    seeds: Vec<String>,
    next_seed: usize,
    seed_agenda: Agenda,
    /// Why the last seed gave no picture, and how many in a row did not.
    refusal: Option<String>,
    refusals: usize,
    picture: Picture,
    agendas: BTreeMap<NodeId, Agenda>,
    /// Through whose eyes the cluster is seen.
    speaker: Option<NodeId>,
    /// Before that there is no better one: nodes that all doubt each other would take turns.
    keep_speaker: Instant,
    /// Until when it is looked closely.
    attentive: Instant,
    timeline: Timeline,
    heat: Heat,
    costs: Costs,
    cluster: Option<Cluster>,
    findings: Findings,
    /// Of these nodes something has changed.
    changed: BTreeSet<NodeId>,
    gone: Vec<NodeId>,
    collect: Instant,
    checkup: Instant,
    review: Instant,
    messages: VecDeque<Message>,
}

impl Observer {
    /// An observer who knows some nodes of a cluster by their addresses.
    #[must_use]
    pub fn new(seeds: Vec<String>, now: Now) -> Self {
        let now = now.instant;
        Self {
            seeds,
            next_seed: 0,
            seed_agenda: Agenda::new(now),
            refusal: None,
            refusals: 0,
            picture: Picture::default(),
            agendas: BTreeMap::new(),
            speaker: None,
            keep_speaker: now,
            attentive: now,
            timeline: Timeline::default(),
            heat: Heat::new(now),
            costs: Costs::default(),
            cluster: None,
            findings: Findings::default(),
            changed: BTreeSet::new(),
            gone: Vec::new(),
            collect: now,
            checkup: now,
            review: now,
            messages: VecDeque::new(),
        }
    }

    /// What to ask now. Every question wants an answer, and no node has two at a time.
    #[must_use]
    pub fn poll_question(&mut self, now: Now) -> Option<Question> {
        let now = now.instant;
        if self.speaker.is_none() && !self.seed_agenda.begin(now, None).is_empty() {
            let address = self.seeds.get(self.next_seed % self.seeds.len().max(1))?;
            self.next_seed += 1;
            return Some(Question {
                address: address.clone(),
                node: None,
                topics: vec![Topic::Nodes],
            });
        }
        if now >= self.heat.due
            && let Some((node, topics)) = self.heat.step(now, &self.picture)
            && let Some(agenda) = self.agendas.get_mut(&node)
        {
            agenda.extra = topics;
        }
        for (id, agenda) in &mut self.agendas {
            let Some(member) = self.picture.members.get(id) else {
                continue;
            };
            // No node can be asked at port 0.
            if member.address.ends_with(":0") {
                continue;
            }
            let topics = agenda.begin(now, member.server());
            if !topics.is_empty() {
                return Some(Question {
                    address: member.address.clone(),
                    node: Some(*id),
                    topics,
                });
            }
        }
        None
    }

    /// When [`Self::poll_question`] or [`Self::poll_message`] may have something new, if nothing comes in before.
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        let mut next = self.checkup.min(self.review).min(self.heat.due);
        if self.speaker.is_none() {
            next = next.min(self.seed_agenda.next());
        }
        if !self.changed.is_empty() {
            next = next.min(self.collect);
        }
        let agendas = self.agendas.values().map(Agenda::next);
        agendas.fold(next, Instant::min)
    }

    /// A question was answered, or will not be.
    pub fn handle_answer(&mut self, now: Now, question: &Question, answer: Answer) {
        match answer {
            Answer::Silence(why) => self.miss(now, question, why),
            Answer::Replies { frames, took } => self.hear(now, question, &frames, took),
        }
    }

    /// A node has closed its connection: it may be gone.
    pub fn handle_closed(&mut self, now: Now, address: &str) {
        for (id, member) in &self.picture.members {
            if member.address == address
                && let Some(agenda) = self.agendas.get_mut(id)
            {
                agenda.hurry(now.instant);
            }
        }
    }

    /// An operator is doing something to the cluster: what changes is seen sooner.
    pub fn look_closely(&mut self, now: Now) {
        let already = self.is_attentive(now.instant);
        self.attentive = now.instant + ATTENTION;
        for agenda in self.agendas.values_mut().filter(|_| !already) {
            agenda.hurry(now.instant);
        }
    }

    /// What is new.
    #[must_use]
    pub fn poll_message(&mut self, now: Now) -> Option<Message> {
        if self.messages.is_empty() {
            self.collect_messages(now);
        }
        self.messages.pop_front()
    }

    /// Everything as it is now, for a reader who has just come.
    #[must_use]
    pub fn picture(&self, now: Now) -> Vec<Message> {
        let at = millis(now);
        let nodes = self.picture.lines.keys();
        let nodes = nodes.filter_map(|id| self.picture.node(*id)).collect();
        let gone = Vec::new();
        let mut messages: Vec<Message> = self
            .cluster
            .clone()
            .map(Message::Cluster)
            .into_iter()
            .collect();
        messages.extend([
            Message::Nodes(Nodes { at, nodes, gone }),
            Message::Commands(self.costs.message(at)),
            Message::Findings(self.findings.clone()),
        ]);
        messages.extend(self.heat.message(at).map(Message::Heat));
        messages
    }

    /// What is wrong now.
    #[must_use]
    pub fn findings(&self, now: Now) -> Findings {
        Findings {
            at: millis(now),
            findings: doctor::examine(&self.picture, now.instant),
        }
    }

    /// Whether every node has answered all that findings need, or does not answer.
    #[must_use]
    pub fn knows_all(&self) -> bool {
        let mut members = self.picture.members.values();
        !self.picture.members.is_empty()
            && members.all(|member| {
                let asked =
                    member.opinion.is_some() && member.facts.is_some() && member.told_settings;
                asked || member.is_silent() || member.address.ends_with(":0")
            })
    }

    /// Why there is no picture, if none of the given nodes has one.
    #[must_use]
    pub fn refusal(&self) -> Option<&str> {
        let refused = self.picture.members.is_empty() && self.refusals >= self.seeds.len();
        self.refusal.as_deref().filter(|_| refused)
    }

    /// One of the given nodes was asked: the next one is asked at once, and all of them again after a pause.
    fn end_seed(&mut self, now: Now) {
        match self.speaker {
            Some(_) => self.refusals = 0,
            None => self.refusals += 1,
        }
        match self.next_seed.is_multiple_of(self.seeds.len().max(1)) {
            true => self.seed_agenda.fail(now.instant, false),
            false => self.seed_agenda = Agenda::new(now.instant),
        }
    }

    fn miss(&mut self, now: Now, question: &Question, why: String) {
        let Some(id) = question.node else {
            self.refusal = Some(format!("{}: {why}", question.address));
            self.end_seed(now);
            return;
        };
        let attentive = self.is_attentive(now.instant);
        if let Some(agenda) = self.agendas.get_mut(&id) {
            agenda.fail(now.instant, attentive);
        }
        let Some(member) = self.picture.members.get_mut(&id) else {
            return;
        };
        let is_news = !member.is_silent();
        member.contact = Contact::Silent(why);
        member.opinion = None;
        if is_news {
            self.look_closely(now);
        }
        if self.speaker == Some(id) {
            self.change_speaker(now, None);
        }
        self.note_change(now, id);
        self.count_served(now);
    }

    fn hear(&mut self, now: Now, question: &Question, frames: &[Frame], took: Duration) {
        let attentive = self.is_attentive(now.instant);
        let serves = |observer: &Self| {
            let member = question
                .node
                .and_then(|id| observer.picture.members.get(&id));
            member.is_some_and(|member| !member.is_silent() && !member.is_loading())
        };
        let served = serves(self);
        let mut refused = Vec::new();
        for (topic, frame) in question.topics.iter().zip(frames) {
            match (frame.as_error(), question.node) {
                (Some(error), node) => {
                    // It will know more when it has its data.
                    if !error.starts_with(b"LOADING") {
                        refused.push(*topic);
                    }
                    if node.is_none() {
                        let error = String::from_utf8_lossy(error);
                        self.refusal = Some(format!("{}: {error}", question.address));
                    }
                    // A server that does not know the command is asked for single slots.
                    if let (Topic::SlotStats(first, _), Some(node)) = (topic, node) {
                        self.heat.refuse_stats(node, *first);
                    }
                    if let (Topic::Settings, Some(node)) = (topic, node) {
                        self.take_settings(node, frame);
                    }
                }
                (None, None) => self.take_first_view(now, &question.address, frame),
                (None, Some(node)) => self.take(now, node, *topic, frame, took),
            }
        }
        match question.node {
            None => self.end_seed(now),
            Some(id) => {
                let speaks = self.speaker == Some(id);
                if let Some(agenda) = self.agendas.get_mut(&id) {
                    agenda.speaks = speaks;
                    agenda.end(now.instant, &question.topics, &refused, attentive);
                }
                if let Some(member) = self.picture.members.get_mut(&id) {
                    let is_news = member.is_silent();
                    member.contact = Contact::Answers;
                    member.reached = true;
                    if question.topics.iter().all(|topic| topic.is_light()) {
                        member.latency = Some(took);
                    }
                    if is_news {
                        self.look_closely(now);
                    }
                }
                self.note_change(now, id);
            }
        }
        // With many nodes it takes its time.
        if self.speaker == question.node || serves(self) != served {
            self.count_served(now);
        }
    }

    fn take(&mut self, now: Now, node: NodeId, topic: Topic, frame: &Frame, took: Duration) {
        let text = || String::from_utf8_lossy(frame.as_bytes().unwrap_or_default());
        match topic {
            Topic::Nodes => match parse_nodes(&text()) {
                Ok(nodes) => self.take_view(now, node, nodes),
                Err(error) => self.refusal = Some(format!("CLUSTER NODES: {error}")),
            },
            Topic::State => {
                if self.speaker == Some(node) {
                    self.picture.refuses = Info::from(frame).get("cluster_state") == Some("fail");
                }
            }
            Topic::Info => {
                if let Some(member) = self.picture.members.get_mut(&node) {
                    member.take_facts(now, took, Facts::read(&frame.into()));
                }
            }
            Topic::Events(_) => {
                let member = self.picture.members.get(&node);
                let ahead = member.and_then(|member| member.clock_ahead).unwrap_or(0);
                let last = events::take(&mut self.timeline, (node, ahead), millis(now), frame);
                if let Some((agenda, last)) = self.agendas.get_mut(&node).zip(last) {
                    agenda.last_event = last;
                }
            }
            Topic::Settings => self.take_settings(node, frame),
            Topic::Slow => self.costs.take_commands(node, List::Slow, frame),
            Topic::LargeRequests => self.costs.take_commands(node, List::LargeRequests, frame),
            Topic::LargeReplies => self.costs.take_commands(node, List::LargeReplies, frame),
            Topic::HotKeys => self.costs.take_hot_keys(node, frame),
            Topic::SlotStats(..) => self.heat.take_stats(now.instant, frame),
            Topic::KeysInSlot(slot) => self.heat.take_count(slot, frame),
        }
    }

    fn take_settings(&mut self, node: NodeId, frame: &Frame) {
        let Some(member) = self.picture.members.get_mut(&node) else {
            return;
        };
        // Who may not read them has none to compare.
        member.told_settings = true;
        let text = |frame: &Frame| {
            frame
                .as_bytes()
                .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        };
        let pairs = frame.as_pairs().into_iter().flatten();
        member.settings = pairs
            .filter_map(|(name, value)| Some((text(name)?, text(value)?)))
            .collect();
    }

    /// A node that answers at a given address speaks for the cluster.
    fn take_first_view(&mut self, now: Now, address: &str, frame: &Frame) {
        let text = String::from_utf8_lossy(frame.as_bytes().unwrap_or_default());
        let nodes = match parse_nodes(&text) {
            Ok(nodes) => nodes,
            Err(error) => {
                self.refusal = Some(format!("{address}: CLUSTER NODES: {error}"));
                return;
            }
        };
        let Some(myself) = nodes.iter().find(|line| is(line, NodeFlags::MYSELF)) else {
            self.refusal = Some(format!("{address} does not say who it is"));
            return;
        };
        let id = myself.id;
        let member = self.picture.members.entry(id).or_default();
        // It may be known to the others by an address that leads nowhere from here.
        member.address = address.into();
        member.given = true;
        self.speaker = Some(id);
        self.take_view(now, id, nodes);
    }

    fn take_view(&mut self, now: Now, by: NodeId, mut nodes: Vec<NodeLine>) {
        // Ids of nodes that are not members yet are made up.
        nodes.retain(|line| !is(line, NodeFlags::HANDSHAKE));
        if let Some(member) = self.picture.members.get_mut(&by) {
            member.opinion = Some(Opinion::of(now.instant, &nodes));
        }
        if self.speaker != Some(by) {
            return;
        }
        if now.instant >= self.keep_speaker
            && let Some(other) = self.better_speaker(&nodes)
        {
            self.keep_speaker = now.instant + TURN;
            self.change_speaker(now, Some(other));
            return;
        }
        let lines: BTreeMap<NodeId, NodeLine> =
            nodes.into_iter().map(|line| (line.id, line)).collect();
        let at = millis(now);
        let before = core::mem::take(&mut self.picture.lines);
        match before.is_empty() {
            true => self.timeline.begin(at, &lines),
            false => self.timeline.compare(at, by, &before, &lines),
        }
        for (id, line) in &lines {
            let old = before.get(id);
            if old.is_some_and(|old| old.slots != line.slots) {
                self.picture.changed = Some(now.instant);
            }
            let unlike = |old: &NodeLine| (old.flags, &old.slots) != (line.flags, &line.slots);
            if old.is_some_and(unlike) {
                self.look_closely(now);
            }
            let member = self.picture.members.entry(*id).or_default();
            if !member.given {
                member.address = address_of(line);
            }
            let agenda = self.agendas.entry(*id);
            let agenda = agenda.or_insert_with(|| Agenda::new(now.instant));
            agenda.follow(line.primary.unwrap_or(*id));
            let differs = |old: &NodeLine| {
                (old.flags, old.primary, &old.slots) != (line.flags, line.primary, &line.slots)
            };
            if old.is_none_or(differs) {
                self.changed.insert(*id);
            }
        }
        for id in before.keys().filter(|id| !lines.contains_key(id)) {
            self.gone.push(*id);
            self.picture.members.remove(id);
            self.agendas.remove(id);
            self.changed.remove(id);
            self.costs.forget(*id);
            self.timeline.forget(*id);
        }
        self.picture.lines = lines;
        self.count_served(now);
    }

    /// Another node, if the speaker is on the smaller side of a divided cluster, or has left it.
    fn better_speaker(&self, nodes: &[NodeLine]) -> Option<NodeId> {
        let answers = |id: &NodeId| {
            let member = self.picture.members.get(id);
            member.is_some_and(|member| member.contact == Contact::Answers)
        };
        let owners = nodes.iter().filter(|line| !line.slots.is_empty());
        let doubted = owners.clone().filter(|line| {
            line.flags.intersects(NodeFlags::FAIL | NodeFlags::PFAIL) && answers(&line.id)
        });
        let lonely = nodes.len() * 2 < self.picture.lines.len();
        let missing = self
            .picture
            .lines
            .keys()
            .filter(|id| lonely && answers(id) && !nodes.iter().any(|line| line.id == **id));
        let divided = doubted.clone().count() * 2 > owners.count();
        let doubted = doubted.map(|line| &line.id).filter(|_| divided);
        doubted.chain(missing).next().copied()
    }

    /// From now on the cluster is seen through other eyes.
    fn change_speaker(&mut self, now: Now, other: Option<NodeId>) {
        if let Some(old) = self.speaker.take() {
            self.timeline.disregard(old);
            if let Some(agenda) = self.agendas.get_mut(&old) {
                agenda.speaks = false;
            }
        }
        let answers = |id: &&NodeId| {
            let member = self.picture.members.get(id);
            member.is_some_and(|member| member.contact == Contact::Answers)
        };
        let owners = self.picture.owners().map(|line| &line.id);
        let mut others = owners.chain(self.picture.lines.keys());
        self.speaker = other.or_else(|| others.find(answers).copied());
        let agenda = self.speaker.and_then(|id| self.agendas.get_mut(&id));
        if let Some(agenda) = agenda {
            agenda.speaks = true;
            agenda.hurry(now.instant);
        }
    }

    fn is_attentive(&self, now: Instant) -> bool {
        now < self.attentive
    }

    fn note_change(&mut self, now: Now, node: NodeId) {
        if self.changed.is_empty() {
            self.collect = now.instant + COLLECT;
        }
        self.changed.insert(node);
    }

    fn count_served(&mut self, now: Now) {
        if self.picture.lines.is_empty() {
            return;
        }
        let served = self.picture.served();
        self.timeline.served(millis(now), &served);
        let cluster = Cluster {
            at: millis(now),
            name: self.seeds.first().cloned().unwrap_or_default(),
            simulated: false,
            served: served.len(),
            writes: None,
        };
        let same = |old: &Cluster| old.served == cluster.served;
        if !self.cluster.as_ref().is_some_and(same) {
            self.cluster = Some(cluster.clone());
            self.messages.push_back(Message::Cluster(cluster));
            // This is news.
            self.collect = now.instant;
        }
    }

    fn collect_messages(&mut self, now: Now) {
        let at = millis(now);
        if self.timeline.is_troubled() {
            self.timeline.well(at, self.picture.is_well());
        }
        while let Some(event) = self.timeline.poll() {
            self.messages.push_back(Message::Event(event));
            self.look_closely(now);
            self.collect = now.instant;
        }
        if (!self.changed.is_empty() || !self.gone.is_empty()) && now.instant >= self.collect {
            let changed = core::mem::take(&mut self.changed).into_iter();
            let gone = core::mem::take(&mut self.gone).into_iter();
            self.messages.push_back(Message::Nodes(Nodes {
                at,
                nodes: changed.filter_map(|id| self.picture.node(id)).collect(),
                gone: gone.map(|id| id.to_string()).collect(),
            }));
        }
        if now.instant >= self.checkup {
            self.checkup = now.instant + CHECKUP;
            let findings = self.findings(now);
            if self.knows_all() && findings.findings != self.findings.findings {
                self.findings = findings.clone();
                self.messages.push_back(Message::Findings(findings));
            }
        }
        if now.instant >= self.review {
            self.review = now.instant + REVIEW;
            let heat = self.heat.take_changed(at).map(Message::Heat);
            let commands = self.costs.take_changed(at).map(Message::Commands);
            self.messages.extend(heat.into_iter().chain(commands));
        }
    }
}

fn millis(now: Now) -> u64 {
    now.unix_micros / 1000
}

/// As it is written where clients connect to.
fn address_of(line: &NodeLine) -> String {
    let (ip, port) = (line.ip.as_str(), line.port);
    match ip.contains(':') {
        true => format!("[{ip}]:{port}"),
        false => format!("{ip}:{port}"),
    }
}
