//! Events as lines that a person can follow.

use shoal_gossip::wire::{Body, Dialect, Packet};
use shoal_replication::ManualKind;

use crate::member::{Order, name};
use crate::state::{Action, State};
use crate::invariants::ranges;
use crate::world::{Key, Letter, World};

/// One line for each event: what happened, and what came of it.
pub(crate) fn tell(world: &mut World, first: State, actions: &[Action]) -> Vec<String> {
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
            let letter = world.letter(packet);
            format!(
                "{} gets from {}: {}",
                letter.to,
                letter.from,
                content(letter)
            )
        }
        Action::Hear { from, to } => {
            let speaker = world.standing(state.members[from.place()]);
            format!("{to} hears a heartbeat of {from} (epoch {})", speaker.epoch)
        }
        Action::Silence { who, about } => format!("{who} has not heard of {about} for too long"),
        Action::Stand(who) => format!("{who} may stand for election now"),
        Action::Order => match world.orders().get(usize::from(state.orders)) {
            Some((who, order)) => format!("the operator tells {who}: {}", words(*order)),
            None => "the operator says nothing".into(),
        },
        Action::Crash(who) => format!("{who} crashes"),
        Action::Start { who, newest: true } => format!("{who} starts again"),
        Action::Start { who, .. } => {
            format!("{who} starts again, with the last nodes.conf that was synced")
        }
    }
}

/// What the node itself has to say about it.
fn notes(world: &mut World, state: &State, action: Action) -> Vec<String> {
    let (who, key) = match action {
        Action::Arrive(packet) => (world.letter(packet).to, Key::Packet(packet)),
        Action::Hear { from, to } => (to, Key::Hear(state.members[from.place()])),
        Action::Silence { who, about } => (who, Key::Silence(about)),
        Action::Stand(who) => (who, Key::Delay),
        Action::Order => match world.orders().get(usize::from(state.orders)) {
            Some((who, _)) => (*who, Key::Order(state.orders)),
            None => return Vec::new(),
        },
        Action::Crash(_) | Action::Start { .. } => return Vec::new(),
    };
    let before = world.standing(state.members[who.place()]).owners.clone();
    let (member, outcome) = world.play(state.members[who.place()], key);
    let mut notes = outcome.notes;
    let after = crate::invariants::Standing::of(&member).owners;
    if after != before {
        notes.push(format!("{who} now says: {after}"));
    }
    notes
}

fn words(order: Order) -> String {
    match order {
        Order::Failover(ManualKind::Plain) => "CLUSTER FAILOVER".into(),
        Order::Failover(ManualKind::Force) => "CLUSTER FAILOVER FORCE".into(),
        Order::Failover(ManualKind::Takeover) => "CLUSTER FAILOVER TAKEOVER".into(),
        Order::Importing(slot, node) => format!("CLUSTER SETSLOT {slot} IMPORTING {node}"),
        Order::Migrating(slot, node) => format!("CLUSTER SETSLOT {slot} MIGRATING {node}"),
        Order::Owner(slot, node) => format!("CLUSTER SETSLOT {slot} NODE {node}"),
    }
}

fn content(letter: &Letter) -> String {
    let Ok(packet) = Packet::parse(&letter.bytes, Dialect::Redis72) else {
        return "nonsense".into();
    };
    let epoch = packet.header.current_epoch;
    match packet.body {
        Body::Fail(node) => format!("{} has failed (epoch {epoch})", name(&node)),
        Body::AuthRequest => format!("vote for me in epoch {epoch}"),
        Body::AuthAck => format!("my vote of epoch {epoch}"),
        Body::MfStart => "help me to take over".into(),
        Body::Update(update) => format!(
            "{} has {} since epoch {}",
            name(&update.node),
            ranges(&update.slots),
            update.config_epoch
        ),
        _ => "something else".into(),
    }
}
