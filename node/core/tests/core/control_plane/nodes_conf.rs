//! Loading and saving nodes.conf.

#![allow(clippy::panic, reason = "a test may fail")]

use core::time::Duration;
use std::sync::Arc;

use shoal_core::{ControlEvent, ControlPlane, StartError, ToControl, ToData};
use shoal_slots::{ClusterState, ClusterView, Now, Slot};

use super::request;
use crate::support::{START, config};

const CONFIG: &str = "cluster-enabled yes\nport 21200\ncluster-announce-hostname node-a.example";
const NODES_CONF: &str = "\
    803e233873a5123f4288341de5c94e4d81d0fc29 127.0.0.1:21200@31200,node-a.example,tls-port=0,\
    shard-id=0ba5cdaa0ea6bc5c6f9af116daf82b2e2e404718 myself,master - 0 0 1 connected 0-5460\n\
    78e9c3e073440e1218a563fcb0520faaadc6446e 127.0.0.1:21201@31201,,tls-port=0,\
    shard-id=0000000000000000000000000000000000000001 master - 0 0 2 connected 5461-10921\n\
    b7c95ca79b47c99d28c746908bd840cf6f82a984 127.0.0.1:21202@31202,,tls-port=0,\
    shard-id=0000000000000000000000000000000000000002 master - 0 0 3 connected 10922-16383\n\
    ce44245be0d66b765a01860111e81cc5457cdb30 127.0.0.1:21203@31203,,tls-port=0,\
    shard-id=0ba5cdaa0ea6bc5c6f9af116daf82b2e2e404718 \
    slave 803e233873a5123f4288341de5c94e4d81d0fc29 0 0 1 connected\n\
    vars currentEpoch 4 lastVoteEpoch 0\n";

fn plane(text: &str) -> Result<ControlPlane, StartError> {
    ControlPlane::new(config(CONFIG), Some(text), 3, START)
}

fn saved_text(plane: &mut ControlPlane) -> String {
    let texts = std::iter::from_fn(|| plane.poll_event()).filter_map(|event| match event {
        ControlEvent::Save { text, .. } => Some(text),
        _ => None,
    });
    texts.last().expect("a save")
}

#[test]
fn new_node_keeps_node_and_shard_id_after_restart() {
    let mut plane = ControlPlane::new(config(CONFIG), None, 3, START).expect("starts");
    let text = saved_text(&mut plane);
    let again = self::plane(&text).expect("the saved nodes.conf should load");
    assert_eq!(plane.my_id(), again.my_id());
    assert_eq!(plane.gossip().my_shard(), again.gossip().my_shard());
}

/// This holds even when the save is shared with `CLUSTER SAVECONFIG`, whose failure is not fatal.
#[test]
fn node_exits_if_it_cannot_save_a_new_epoch_to_nodes_conf() {
    // `BUMPEPOCH` and `SAVECONFIG` each request a save of nodes.conf. The second request arrives
    // before the first is polled, so both become one save.
    let mut plane = plane(NODES_CONF).expect("starts");
    while plane.poll_event().is_some() {}
    plane.handle_data(START, request("bumpepoch", &[]));
    plane.handle_data(START, request("saveconfig", &[]));
    let mut last = None;
    while let Some(event) = plane.poll_event() {
        if let ControlEvent::Save { generation, .. } = event {
            last = Some(generation);
        }
    }
    plane.save_failed(START, last.expect("a save"), "broken");
    let fatal = std::iter::from_fn(|| plane.poll_event())
        .any(|event| matches!(event, ControlEvent::Fatal(_)));
    assert!(fatal, "failing to save a new epoch must be fatal");
}

#[test]
fn suspended_node_releases_no_reply_and_exits_once_too_many_messages_wait() {
    let config = config(&format!(
        "{CONFIG}\ncluster-config-save-behavior best-effort"
    ));
    let mut plane = ControlPlane::new(config, Some(NODES_CONF), 3, START).expect("starts");
    // Fails every requested save, and returns whether the node exits.
    let fail_saves = |plane: &mut ControlPlane| {
        while let Some(save) = plane.poll_save() {
            plane.save_failed(START, save.generation, "broken");
        }
        std::iter::from_fn(|| plane.poll_event()).any(|it| matches!(it, ControlEvent::Fatal(_)))
    };
    plane.handle_data(START, request("bumpepoch", &[]));
    let save = plane.poll_save().expect("a save");
    // The failure of the second save, which only a client needs, must not release the new epoch.
    plane.handle_data(START, request("saveconfig", &[]));
    plane.save_failed(START, save.generation, "broken");
    assert!(!fail_saves(&mut plane));
    let mut released = std::iter::from_fn(|| plane.poll_to_data());
    assert!(!released.any(|it| matches!(it, ToData::AdminReply { .. })));
    for _ in 0..100_000 {
        plane.handle_data(START, ToControl::SaveMoves);
    }
    assert!(fail_saves(&mut plane));
}

/// Advances the time by 20 seconds, during which the data plane is responsive.
fn advance(plane: &mut ControlPlane, now: &mut Now) {
    for _ in 0..200 {
        now.instant += Duration::from_millis(100);
        plane.record_data_heartbeat(now.instant);
        plane.handle_timeout(*now);
    }
}

/// Returns a node that serves all slots and has no pending output, and the current time.
fn serving_plane() -> (ControlPlane, Now) {
    let config = config(&format!("{CONFIG}\ncluster-require-full-coverage no"));
    let mut plane = ControlPlane::new(config, None, 3, START).expect("starts");
    let mut now = START;
    plane.handle_data(now, request("addslotsrange", &["0", "16383"]));
    let save = plane.poll_save().expect("a save");
    plane.saved(now, save.generation);
    advance(&mut plane, &mut now);
    while let Some(save) = plane.poll_save() {
        plane.saved(now, save.generation);
    }
    assert_eq!(states(&released(&mut plane)).last(), Some(ClusterState::Ok));
    (plane, now)
}

fn released(plane: &mut ControlPlane) -> Vec<ToData> {
    std::iter::from_fn(|| plane.poll_to_data()).collect()
}

fn views(messages: &[ToData]) -> impl Iterator<Item = &Arc<ClusterView>> {
    messages.iter().filter_map(|message| match message {
        ToData::View(view) => Some(view),
        _ => None,
    })
}

fn states(messages: &[ToData]) -> impl Iterator<Item = ClusterState> {
    views(messages).map(|view| view.state())
}

#[test]
fn resumed_node_never_serves_a_slot_that_a_withheld_change_takes_away() {
    let (mut plane, mut now) = serving_plane();
    for slot in ["2", "1", "0"] {
        plane.handle_data(now, request("delslots", &[slot]));
    }
    let save = plane.poll_save().expect("a save");
    advance(&mut plane, &mut now);
    let suspended = states(&released(&mut plane)).last();
    assert_eq!(suspended, Some(ClusterState::Fail));
    plane.saved(now, save.generation);
    let messages = released(&mut plane);
    assert_eq!(states(&messages).last(), Some(ClusterState::Ok));
    let outdated = views(&messages).filter(|view| view.is_mine(Slot::of_key(b"")));
    let mut outdated = Vec::from_iter(outdated.map(|view| view.state()));
    outdated.dedup();
    assert_eq!(outdated, [ClusterState::Fail]);
}

#[test]
fn saveconfig_that_hangs_and_then_fails_gets_an_error_and_the_node_resumes() {
    let (mut plane, mut now) = serving_plane();
    plane.handle_data(now, request("saveconfig", &[]));
    let save = plane.poll_save().expect("a save");
    advance(&mut plane, &mut now);
    assert!(states(&released(&mut plane)).eq([ClusterState::Fail]));
    plane.save_failed(now, save.generation, "broken");
    let mut events = std::iter::from_fn(|| plane.poll_event());
    assert!(!events.any(|it| matches!(it, ControlEvent::Fatal(_))));
    let messages = released(&mut plane);
    assert_eq!(states(&messages).last(), Some(ClusterState::Ok));
    assert!(messages.iter().any(
        |it| matches!(it, ToData::AdminReply { reply, .. } if reply.starts_with(b"-ERR error saving"))
    ));
}

#[test]
fn corrupt_nodes_conf_never_makes_the_node_start_with_a_different_id() {
    let valid = NODES_CONF;
    let whole = plane(valid).expect("sound").my_id();
    for end in 1..valid.len() {
        match plane(&valid[..end]) {
            Err(_) => {}
            Ok(plane) => assert_eq!(plane.my_id(), whole, "cut at {end}"),
        }
    }
    let line = valid.lines().next().expect("a line").to_owned() + "\n";
    let damaged = [
        format!("{line}{valid}"),
        valid.replace("myself,", ""),
        valid.replace("master - 0 0 2", "myself,master - 0 0 2"),
        valid.replace("currentEpoch 4", "currentEpoch x"),
        valid.replace("currentEpoch 4", "currentEpoch -4"),
        valid.replace("5461-10921", "5460-10921"),
        valid.replace("10922-16383", "10922-16384"),
        valid.replace("0-5460", "0-5460 [5->-x]"),
        valid.replace("0-5460", "5460-0"),
        valid.replace("shard-id=", "shard-id=zz"),
        "\0".repeat(512),
        "\n".into(),
        "  \n\n".into(),
    ];
    for text in damaged {
        let error = plane(&text).err();
        let error = error.unwrap_or_else(|| panic!("accepted: {text}"));
        assert!(!error.to_string().is_empty());
    }
}

#[test]
fn empty_nodes_conf_starts_node_and_logs_warning() {
    // redis-server leaves an empty file if it is killed during its first start.
    let mut plane = plane("").expect("starts");
    let warned = std::iter::from_fn(|| plane.poll_event())
        .any(|event| matches!(event, ControlEvent::Log { text, .. } if text.contains("is empty")));
    assert!(warned);
}
