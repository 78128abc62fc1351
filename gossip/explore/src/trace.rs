//! Human-readable counterexample traces.

use shoal_gossip::wire::{Body, Dialect, Packet};
use shoal_replication::ManualKind;

use crate::invariants::ranges;
use crate::member::{Command, name};
use crate::state::{Action, State};
use crate::world::{Envelope, Key, World};

/// Returns one line per action, describing the event and its effects.
pub(crate) fn format_trace(world: &mut World, first: State, actions: &[Action]) -> Vec<String> {
    let mut state = first;
    let mut lines = Vec::new();
    for action in actions {
        let mut line = event(world, &state, *action);
        for note in notes(world, &state, *action) {
            line.push_str("; ");
            line.push_str(&note);
        }
        lines.push(line);
        if let Some((next, _)) = state.after(world, *action) {
            state = next;
        }
    }
    lines
}

fn event(world: &World, state: &State, action: Action) -> String {
    match action {
        Action::Arrive(packet) => {
            let envelope = world.envelope(packet);
            format!(
                "{} receives from {}: {}",
                envelope.to,
                envelope.from,
                content(envelope)
            )
        }
        Action::Heartbeat { from, to } => {
            let sender = world.summary(state.members[from.index()]);
            format!(
                "{to} receives a heartbeat from {from} (epoch {})",
                sender.epoch
            )
        }
        Action::PeerTimeout { node, about } => {
            format!("{node} times out waiting for {about}")
        }
        Action::StartElection(node) => format!("{node}'s election delay expires"),
        Action::Command => match world.commands().get(usize::from(state.commands)) {
            Some((node, command)) => {
                format!("the operator sends to {node}: {}", command_text(*command))
            }
            None => "the operator has no commands left".into(),
        },
        Action::Crash(node) => format!("{node} crashes"),
        Action::Start { node, newest: true } => format!("{node} restarts"),
        Action::Start { node, .. } => {
            format!("{node} restarts from the last fsynced nodes.conf")
        }
    }
}

/// Returns the effects of `action` on the node that handles it.
fn notes(world: &mut World, state: &State, action: Action) -> Vec<String> {
    let (node, key) = match action {
        Action::Arrive(packet) => (world.envelope(packet).to, Key::Packet(packet)),
        Action::Heartbeat { from, to } => (to, Key::Heartbeat(state.members[from.index()])),
        Action::PeerTimeout { node, about } => (node, Key::PeerTimeout(about)),
        Action::StartElection(node) => (node, Key::Delay),
        Action::Command => match world.commands().get(usize::from(state.commands)) {
            Some((node, _)) => (*node, Key::Command(state.commands)),
            None => return Vec::new(),
        },
        Action::Crash(_) | Action::Start { .. } => return Vec::new(),
    };
    let before = world.summary(state.members[node.index()]).owners.clone();
    let (member, outcome) = world.execute(state.members[node.index()], key);
    let mut notes = outcome.notes;
    let after = crate::invariants::Summary::of(&member).owners;
    if after != before {
        notes.push(format!("{node} now sees: {after}"));
    }
    notes
}

fn command_text(command: Command) -> String {
    match command {
        Command::Failover(ManualKind::Plain) => "CLUSTER FAILOVER".into(),
        Command::Failover(ManualKind::Force) => "CLUSTER FAILOVER FORCE".into(),
        Command::Failover(ManualKind::Takeover) => "CLUSTER FAILOVER TAKEOVER".into(),
        Command::Importing(slot, node) => format!("CLUSTER SETSLOT {slot} IMPORTING {node}"),
        Command::Migrating(slot, node) => format!("CLUSTER SETSLOT {slot} MIGRATING {node}"),
        Command::Owner(slot, node) => format!("CLUSTER SETSLOT {slot} NODE {node}"),
    }
}

fn content(envelope: &Envelope) -> String {
    let Ok(packet) = Packet::parse(&envelope.bytes, Dialect::Redis72) else {
        return "a malformed packet".into();
    };
    let epoch = packet.header.current_epoch;
    match packet.body {
        Body::Fail(node) => format!("FAIL for {} (epoch {epoch})", name(&node)),
        Body::AuthRequest => format!("vote request for epoch {epoch}"),
        Body::AuthAck => format!("vote for epoch {epoch}"),
        Body::MfStart => "manual failover request (MFSTART)".into(),
        Body::Update(update) => format!(
            "UPDATE: {} owns {} with config epoch {}",
            name(&update.node),
            ranges(&update.slots),
            update.config_epoch
        ),
        _ => "a packet of another type".into(),
    }
}
