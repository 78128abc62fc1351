//! Searches all interleavings of the topology lock, with the [`Grantor`] and the token check that
//! ship.
//!
//! The voters are a list of the register's committed values, whose indices are the versions. Each
//! node learns that list at its own pace. A client's commands can be delayed without limit: once it
//! has a token, any node may receive one at any time.

use shoal_core::management::TokenState;
use shoal_search::Search;

use crate::grantor::{Grant, Grantor, Input, Output, Refusal, View};

/// A client: the node that it connects to, and whether it is an autopilot.
type Role = (usize, bool);

const TOOL: bool = false;
const AUTOPILOT: bool = true;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct State {
    register: Vec<Option<Grant<usize>>>,
    nodes: [Node; 2],
    clients: Vec<Client>,
    /// The writes whose nodes no longer await them, but that can still apply.
    orphans: Vec<Write>,
    faults_left: u8,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Node {
    grantor: Grantor<usize, usize>,
    /// The version in the node's nodes.conf.
    version: usize,
    is_running: bool,
    /// Whether the node takes the other one for failed.
    suspects: bool,
    has_majority: bool,
    write: Option<Write>,
    question: Option<Grant<usize>>,
    is_paused: bool,
    /// The greatest token for which the node would have answered `USE` with `OK`.
    accepted: u64,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Write {
    version: usize,
    value: Option<Grant<usize>>,
    /// Whether the writer took the node of the old grant for failed.
    is_node_gone: bool,
}

/// A client's connection to its node. The serial of its grant is the client's index.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Client {
    grant: Grant<usize>,
    stage: Stage,
    token: Option<u64>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Stage {
    New,
    Acquiring,
    Holding,
    Releasing,
    Ended,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Acquire(usize),
    Release(usize),
    Close(usize),
    Commit(Write),
    /// A node learns a version.
    Learn(usize, usize),
    EndWrite(usize),
    Answer(usize),
    Resume(usize),
    /// A node's opinions of its peer and of the voters become correct.
    Recover(usize),
    Fault(usize, Fault),
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Restart,
    Crash,
    Suspicion,
    NoMajority,
    RejectedWrite,
    UnknownOutcome,
    NoAnswer,
}

type Check = Result<(), &'static str>;

fn ensure(holds: bool, violation: &'static str) -> Check {
    holds.then_some(()).ok_or(violation)
}

impl State {
    fn new(roles: &[Role], faults: u8) -> Self {
        let client = |(&(node, is_autopilot), serial): (&Role, u64)| Client {
            grant: Grant {
                node,
                serial,
                is_autopilot,
            },
            stage: Stage::New,
            token: None,
        };
        let node = |id| Node {
            grantor: Grantor::new(id),
            version: 0,
            is_running: true,
            suspects: false,
            has_majority: true,
            write: None,
            question: None,
            is_paused: false,
            accepted: 0,
        };
        Self {
            register: vec![None],
            nodes: [0, 1].map(node),
            clients: roles.iter().zip(0..).map(client).collect(),
            orphans: Vec::new(),
            faults_left: faults,
        }
    }

    fn running(&self) -> impl Iterator<Item = (usize, &Node)> {
        self.nodes.iter().enumerate().filter(|it| it.1.is_running)
    }

    /// Returns the actions that must happen sooner or later.
    fn due_actions(&self) -> Vec<Action> {
        let (latest, mut actions) = (self.register.len() - 1, Vec::new());
        for (id, node) in self.running() {
            actions.extend((node.version + 1..=latest).map(|it| Action::Learn(id, it)));
            actions.extend(node.write.and_then(|write| match write.version {
                version if version == latest => Some(Action::Commit(write)),
                version => (version < node.version).then_some(Action::EndWrite(id)),
            }));
            actions.extend(node.question.map(|_| Action::Answer(id)));
            actions.extend(node.is_paused.then_some(Action::Resume(id)));
            let is_wrong = !node.has_majority || node.suspects == self.nodes[1 - id].is_running;
            actions.extend(is_wrong.then_some(Action::Recover(id)));
        }
        actions
    }

    fn optional_actions(&self) -> Vec<Action> {
        let mut actions = Vec::from_iter(self.orphans.iter().copied().map(Action::Commit));
        for (id, client) in self.clients.iter().enumerate() {
            match client.stage {
                Stage::New if self.nodes[client.grant.node].is_running => {
                    actions.push(Action::Acquire(id));
                }
                Stage::Holding => actions.extend([Action::Release(id), Action::Close(id)]),
                Stage::Acquiring | Stage::Releasing => actions.push(Action::Close(id)),
                Stage::New | Stage::Ended => {}
            }
        }
        for (id, node) in self.running().filter(|_| self.faults_left > 0) {
            let is_uncommitted = |it: Write| it.version + 1 == self.register.len();
            let faults = [
                (Fault::Restart, true),
                (Fault::Crash, true),
                (Fault::Suspicion, !node.suspects),
                (Fault::NoMajority, node.has_majority),
                (Fault::RejectedWrite, node.write.is_some_and(is_uncommitted)),
                (Fault::UnknownOutcome, node.write.is_some()),
                (Fault::NoAnswer, node.question.is_some()),
            ];
            let possible = faults.into_iter().filter(|it| it.1);
            actions.extend(possible.map(|it| Action::Fault(id, it.0)));
        }
        actions
    }

    fn apply(&mut self, action: Action) -> Check {
        match action {
            Action::Acquire(id) => {
                let input = Input::Acquire(id, self.clients[id].grant);
                self.send(id, Stage::Acquiring, input)?;
            }
            Action::Release(id) => self.send(id, Stage::Releasing, Input::Release(id))?,
            Action::Close(id) => self.send(id, Stage::Ended, Input::Closed(id))?,
            Action::Commit(write) => self.commit(write)?,
            Action::Learn(id, version) => {
                self.nodes[id].version = version;
                self.handle(id, Input::Changed)?;
            }
            Action::EndWrite(id) => self.end_write(id, true)?,
            Action::Answer(id) => {
                let (other, question) = (&self.nodes[1 - id], self.nodes[id].question);
                let is_live = question.is_some_and(|it| other.grantor.is_live(it.serial));
                self.answer(id, is_live || !other.is_running)?;
            }
            Action::Resume(id) => {
                self.nodes[id].is_paused = false;
                self.handle(id, Input::Resume)?;
            }
            Action::Recover(id) => {
                self.nodes[id].suspects = !self.nodes[1 - id].is_running;
                self.nodes[id].has_majority = true;
                self.handle(id, Input::Changed)?;
            }
            Action::Fault(id, fault) => self.inject(id, fault)?,
        }
        (self.orphans).retain(|it| it.version + 1 == self.register.len());
        self.check_fences()
    }

    fn inject(&mut self, id: usize, fault: Fault) -> Check {
        self.faults_left -= 1;
        let node = &mut self.nodes[id];
        match fault {
            Fault::Restart | Fault::Crash => {
                self.orphans.extend(node.write.take());
                (node.grantor, node.question, node.is_paused) = (Grantor::new(id), None, false);
                let clients = self.clients.iter_mut().filter(|it| it.grant.node == id);
                for client in clients.filter(|it| it.stage != Stage::New) {
                    client.stage = Stage::Ended;
                }
                if let Fault::Crash = fault {
                    node.is_running = false;
                    return Ok(());
                }
            }
            Fault::Suspicion => node.suspects = true,
            Fault::NoMajority => node.has_majority = false,
            Fault::RejectedWrite => return self.end_write(id, true),
            Fault::UnknownOutcome => {
                self.orphans.extend(node.write);
                return self.end_write(id, false);
            }
            Fault::NoAnswer => return self.answer(id, true),
        }
        self.handle(id, Input::Changed)
    }

    fn send(&mut self, client: usize, stage: Stage, input: Input<usize, usize>) -> Check {
        self.clients[client].stage = stage;
        self.handle(self.clients[client].grant.node, input)
    }

    fn end_write(&mut self, id: usize, is_decided: bool) -> Check {
        self.nodes[id].write = None;
        self.handle(id, Input::Written { is_decided })
    }

    fn answer(&mut self, id: usize, is_live: bool) -> Check {
        let grant = self.nodes[id].question.take().ok_or("no question")?;
        self.handle(id, Input::Answered { grant, is_live })
    }

    fn commit(&mut self, write: Write) -> Check {
        if let Some(old) = self.register[write.version] {
            let is_wanted = |it: &Client| matches!(it.stage, Stage::Acquiring | Stage::Holding);
            let has_left = !self
                .clients
                .iter()
                .any(|it| it.grant == old && is_wanted(it));
            let is_displaced = old.is_autopilot && write.value.is_some_and(|it| !it.is_autopilot);
            ensure(
                has_left || is_displaced || write.is_node_gone,
                "a holder has lost the lock without a reason",
            )?;
        }
        self.register.push(write.value);
        Ok(())
    }

    fn handle(&mut self, id: usize, input: Input<usize, usize>) -> Check {
        let node = &mut self.nodes[id];
        let grant = self.register[node.version];
        let view = View {
            version: node.version as u64,
            grant,
            is_node_gone: node.suspects && grant.is_some_and(|it| it.node != id),
            has_majority: node.has_majority,
        };
        for output in node.grantor.handle(&view, input) {
            match output {
                Output::Write(value) => {
                    let old = node.write.replace(Write {
                        version: node.version,
                        value,
                        is_node_gone: view.is_node_gone,
                    });
                    ensure(old.is_none(), "a node has two writes")?;
                }
                Output::Ask(grant) => node.question = Some(grant),
                Output::Pause => node.is_paused = true,
                Output::Granted(client, token) => {
                    let client = &mut self.clients[client];
                    ensure(client.stage == Stage::Acquiring, "a reply has no command")?;
                    let is_own = token == view.version && grant == Some(client.grant);
                    ensure(is_own, "a token is not the version of its grant")?;
                    (client.stage, client.token) = (Stage::Holding, Some(token));
                }
                Output::Released(client) => {
                    let stage = core::mem::replace(&mut self.clients[client].stage, Stage::Ended);
                    ensure(stage == Stage::Releasing, "a reply has no command")?;
                }
                Output::Refused(client, refusal) => {
                    let is_tool = !self.clients[client].grant.is_autopilot;
                    let other = match refusal {
                        Refusal::Held => grant,
                        Refusal::Requested(serial) => {
                            (self.clients.iter().map(|it| it.grant)).find(|it| it.serial == serial)
                        }
                        _ => None,
                    };
                    let yields = is_tool && other.is_some_and(|it| it.is_autopilot);
                    ensure(!yields, "the autopilot keeps a tool from the lock")?;
                    let is_gone = refusal == Refusal::Held && view.is_node_gone;
                    ensure(!is_gone, "a failed node keeps the lock")?;
                    let stage = core::mem::replace(&mut self.clients[client].stage, Stage::Ended);
                    let awaits = matches!(stage, Stage::Acquiring | Stage::Releasing);
                    ensure(awaits, "a reply has no command")?;
                }
            }
        }
        Ok(())
    }

    /// Checks that a node that has answered a holder's `USE` executes no command of an earlier one,
    /// even after a restart. A holder's round of `USE` therefore stops all earlier holders on all
    /// running members. The worst case is a `USE` that arrives as early as it can succeed.
    fn check_fences(&mut self) -> Check {
        let tokens = self.clients.iter().filter_map(|it| it.token);
        for node in &mut self.nodes {
            let (version, is_held) = (node.version as u64, self.register[node.version].is_some());
            let passes = |token: &u64| TokenState::new(*token, version, is_held).error().is_none();
            let mut passing = tokens.clone().filter(passes);
            node.accepted = passing.clone().fold(node.accepted, u64::max);
            let is_fenced = passing.all(|token| token == node.accepted);
            ensure(is_fenced, "a node executes a command of an earlier holder")?;
        }
        Ok(())
    }

    /// Checks a state in which nothing more has to happen.
    fn check_rest(&self) -> Check {
        let awaits = |it: &Client| matches!(it.stage, Stage::Acquiring | Stage::Releasing);
        ensure(!self.clients.iter().any(awaits), "a command has no reply")?;
        let grant = self.register.last().copied().flatten();
        let has_holder = |grant| {
            let holds = |it: &Client| it.grant == grant && it.stage == Stage::Holding;
            self.clients.iter().any(holds) || !self.nodes[grant.node].is_running
        };
        ensure(grant.is_none_or(has_holder), "the lock outlives its holder")
    }
}

/// Searches every state, and asserts that in some of them all clients have had the lock.
fn search(roles: &[Role], faults: u8) {
    let mut search = Search::with_hash_compaction([State::new(roles, faults)]);
    let mut have_all_held = false;
    while let Some(state) = search.pop() {
        have_all_held |= state.clients.iter().all(|it| it.token.is_some());
        let due = state.due_actions();
        if due.is_empty() {
            assert_eq!(state.check_rest(), Ok(()), "{:#?}", search.trace());
        }
        for action in due.into_iter().chain(state.optional_actions()) {
            let mut next = state.clone();
            let result = next.apply(action);
            assert_eq!(result, Ok(()), "{:?}, {action:?}", search.trace());
            search.push(action, next);
        }
    }
    assert!(search.is_complete() && have_all_held);
}

#[test]
fn two_tools_and_an_autopilot_never_act_together() {
    search(&[(0, TOOL), (1, TOOL), (0, AUTOPILOT)], 0);
}

#[test]
fn two_clients_with_one_fault_never_act_together() {
    for second in [(0, TOOL), (1, TOOL), (0, AUTOPILOT), (1, AUTOPILOT)] {
        search(&[(0, TOOL), second], 1);
    }
    search(&[(0, AUTOPILOT), (1, AUTOPILOT)], 1);
}

#[test]
#[ignore = "slow"]
fn two_tools_and_an_autopilot_with_one_fault_never_act_together() {
    search(&[(0, TOOL), (1, TOOL), (0, AUTOPILOT)], 1);
}

#[test]
#[ignore = "slow"]
fn tool_and_autopilot_with_two_faults_never_act_together() {
    search(&[(0, TOOL), (1, AUTOPILOT)], 2);
}
