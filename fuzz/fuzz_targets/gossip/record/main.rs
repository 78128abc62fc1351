//! Fuzzes the agreement on the cluster record among five nodes.
//!
//! At first, nodes 0 to 2 are the voters, and node 0 is their leader and owns all four slots.
//! `record_history` has the rules that must hold after every input of a node. Once a corrupted
//! message has been delivered, the nodes must only not panic and keep a readable state.
//!
//! The input is a script (`shared/script.rs`). For example, `p110 p220 t` makes nodes 1 and 2
//! compete to replace the owner of slot 0.
//!
//! | Step | Effect |
//! | --- | --- |
//! | `t` | Delivers all messages that are not held |
//! | `hAB`, `iA` | Holds the messages from A to B, or all messages from and to A |
//! | `U` | Stops holding any messages |
//! | `dAB`, `nAB` | Delivers the oldest or the newest message from A to B, even if it is held |
//! | `eAB` | Delivers all messages from A to B, and then all from B to A |
//! | `cAB` | Duplicates the messages in flight from A to B |
//! | `xAB`, `X` | Drops the messages in flight from A to B, or all of them |
//! | `zABHLM` | Delivers the oldest message from A to B, with the byte at 256 H + L XORed with M |
//! | `bAB`, `BAB` | Delivers a heartbeat from A to B, or makes A probe B |
//! | `yA` | Makes A retry its election or its uncommitted copy |
//! | `rA`, `lA` | Restarts A with its stored state, or without any |
//! | `LA` | Makes A abandon its record |
//! | `IA` | Gives A a new incarnation |
//! | `Z` | Starts over with five nodes that have no record |
//! | `FAN` | Makes A found a record whose voters are the nodes 0 to N |
//! | `oA` | Makes A refuse new records, as it does after taking slots on its own |
//!
//! In the following steps, A sends a proposal to the voter V. S is a slot.
//!
//! | Step | Proposal |
//! | --- | --- |
//! | `EAV`, `DAV` | Enable or disable the record |
//! | `aAVB`, `vAVB` | Add or remove the voter B |
//! | `qAV` | Decide the undecided proposal of A |
//! | `mAVS`, `MAVSB` | Give S to A, or to a new shard whose sync set is A and B |
//! | `wAVS`, `fAVS` | Unassign S, or fence its owner |
//! | `pAVS`, `PAVS`, `NAVS` | Promote A over the owner of S: as a replica, a member, or uncleanly |
//! | `OAVN` | Set `sync-replication` to the mode N mod 3, and the minimum to N / 3 |
//! | `sAVB`, `gAV` | Make A and B the sync set of A, or let A resign |
//!
//! In the following steps, A sends a write to the voter V. R is one of two registers. `writes` has
//! the rules for their outcomes.
//!
//! | Step | Write |
//! | --- | --- |
//! | `SAVR`, `RAVR` | Set R to a new value, or remove it |
//! | `TAV` | Repeat the last write of A |
#![no_main]

mod cluster;
mod network;
#[allow(dead_code, reason = "other targets use the rest")]
#[path = "../../shared/record_history.rs"]
mod record_history;
#[path = "../../shared/script.rs"]
mod script;
mod writes;

use libfuzzer_sys::fuzz_target;
use shoal_record::shoal_slots::{SyncMode, SyncOptions};
use shoal_record::{Change, Slot, SlotSet};

use cluster::{Cluster, id, shard_id};
use script::Script;

/// The number of nodes.
const SIZE: usize = 5;
const SLOTS: u16 = 4;

thread_local! {
    /// A cluster with an enabled record.
    static ENABLED: Cluster = {
        let mut cluster = Cluster::new();
        Script::run(b"F02 t E00 t", |letter, script| step(&mut cluster, letter, script));
        assert!(cluster.agreement(SIZE - 1).is_bound());
        cluster
    };
}

fn step(cluster: &mut Cluster, letter: u8, script: &mut Script<'_>) -> bool {
    let mut node = || script.index(SIZE);
    match letter {
        b't' => cluster.deliver_all(),
        b'h' => cluster.network.hold((node(), node())),
        b'i' => cluster.network.isolate(node()),
        b'U' => cluster.network.release_all(),
        b'd' | b'n' => _ = cluster.deliver_one((node(), node()), letter == b'n'),
        b'e' => cluster.exchange((node(), node())),
        b'c' => cluster.network.duplicate((node(), node())),
        b'x' => cluster.network.drop_messages((node(), node())),
        b'X' => cluster.network.drop_all(),
        b'z' => {
            let pair = (node(), node());
            let offset = u16::from_be_bytes([script.byte(), script.byte()]);
            cluster.corrupt(pair, offset.into(), script.byte());
        }
        b'b' => cluster.send_heartbeat((node(), node())),
        b'B' => cluster.probe((node(), node())),
        b'y' => cluster.retry(node()),
        b'r' => cluster.restart(node()),
        b'l' => cluster.lose_state(node()),
        b'L' => cluster.abandon(node()),
        b'I' => cluster.renew(node()),
        b'Z' => *cluster = Cluster::new(),
        b'F' => cluster.found(node(), node()),
        b'o' => cluster.refuse_records(node()),
        b'S' | b'R' => cluster.write(node(), node(), ["a", "b"][node() % 2], letter == b'R'),
        b'T' => cluster.repeat_write(node(), node()),
        _ if b"EDavqmMwfpPNOsg".contains(&letter) => {
            let (proposer, voter) = (node(), node());
            if let Some(change) = change(cluster, proposer, letter, script) {
                cluster.propose(proposer, voter, change);
            }
        }
        _ => return false,
    }
    true
}

/// Reads the remaining operands of a proposal. Returns `None` if `node` cannot make the proposal.
fn change(cluster: &Cluster, node: usize, letter: u8, script: &mut Script<'_>) -> Option<Change> {
    let agreement = cluster.agreement(node);
    let (to, shard, incarnation) = (id(node), shard_id(node), cluster.incarnation(node));
    let set_with = |other| [(id(other), cluster.incarnation(other)), (to, incarnation)].into();
    Some(match letter {
        b'E' => Change::Enable,
        b'D' => Change::Disable,
        b'a' => {
            let voter = script.index(SIZE);
            Change::AddVoter(id(voter), cluster.agreement(voter).status().token)
        }
        b'v' => Change::RemoveVoter(id(script.index(SIZE))),
        b'q' => Change::Touch(agreement.undecided()?),
        b'O' => {
            let number = script.digit();
            let mode = [SyncMode::No, SyncMode::Yes, SyncMode::OptIn][number % 3];
            Change::SetSyncOptions(SyncOptions::new(mode, number as u8 / 3))
        }
        b's' => Change::SetSyncSet {
            primary: to,
            members: set_with(script.index(SIZE)),
        },
        b'g' => Change::Resign(to),
        _ => {
            let slot = Slot::new(script.index(SLOTS.into()) as u16)?;
            let slots = Box::new(SlotSet::from_iter([slot]));
            match (letter, agreement.record().and_then(|it| it.owner(slot))) {
                (b'M', from) => Change::CreateShard {
                    from,
                    to,
                    shard,
                    slots,
                    members: set_with(script.index(SIZE)),
                },
                (b'm', None) => Change::Assign { to, shard, slots },
                (b'm', Some(from)) => Change::Move {
                    from,
                    to,
                    shard,
                    slots,
                },
                (b'w', Some(from)) => Change::Unassign { from, slots },
                (b'f', Some(primary)) => Change::Fence { primary, nonce: 1 },
                (b'p', Some(from)) => Change::Promote { from, to },
                (b'P', Some(from)) => Change::PromoteMember {
                    from,
                    to,
                    incarnation,
                },
                (b'N', Some(from)) => Change::PromoteUnclean {
                    from,
                    to,
                    incarnation,
                },
                _ => return None,
            }
        }
    })
}

fuzz_target!(|data: &[u8]| {
    let mut cluster = ENABLED.with(Cluster::clone);
    Script::run(data, |letter, script| step(&mut cluster, letter, script));
    (0..SIZE).for_each(|node| cluster.restart(node));
});
