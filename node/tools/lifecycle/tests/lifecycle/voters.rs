//! Operations on clusters with voters and arbiters.

use core::time::Duration;

use shoal_lifecycle::{Goal, Measure, SlotSet};
use shoal_sim::{HostId, Loss};

use crate::harness::*;

impl Harness {
    /// Returns a cluster in which `voters` decide.
    pub fn with_voters(seed: u64, voters: [HostId; 3]) -> Self {
        let mut harness = Self::new(seed);
        harness.add_voters(voters);
        harness
    }

    pub fn add_voters(&mut self, voters: [HostId; 3]) {
        let ids = voters.map(|host| self.world.id_of(host).unwrap().to_string());
        for _ in 0..100 {
            self.command(A, &format!("CLUSTER ADDVOTER {}", ids.join(" ")));
            self.advance(Duration::from_millis(300));
            if self.voters() == voters {
                return;
            }
        }
        panic!("{}", self.world.log());
    }

    /// Returns the voters according to `A`.
    fn voters(&mut self) -> Vec<HostId> {
        let reply = self.command(A, "CLUSTER VOTERS");
        let is_listed = |host: &HostId| {
            let id = self.world.id_of(*host);
            id.is_some_and(|id| reply.contains(&format!("{id}\r\n$6\r\nhealth")))
        };
        let voters = Vec::from_iter(HOSTS.into_iter().filter(is_listed));
        assert_eq!(reply.matches("health").count(), voters.len(), "{reply}");
        voters
    }

    /// Restarts a spare node as an arbiter.
    pub fn make_arbiter(&mut self, host: HostId) {
        self.world.crash(host, Loss::Nothing);
        self.world.append_conf(host, "cluster-arbiter yes\n");
        self.world.restart(host).unwrap();
    }
}

/// Runs `goal` on a cluster with the voters `A`, `B` and `C`. Kills the operation once it has added
/// a voter, and kills the next run once it has removed one.
fn run_with_kills(prepare: fn(&mut Harness), goal: &Goal, layout: &str, voters: [HostId; 3]) {
    let mut harness = Harness::with_voters(1, [A, B, C]);
    prepare(&mut harness);
    for count in [4, 3] {
        let trace = harness.run(goal, |harness, _| {
            harness
                .command(A, "CLUSTER VOTERS")
                .matches("health")
                .count()
                != count
        });
        assert_eq!(trace.result, None, "{trace:#?}");
    }
    harness.reach(goal);
    harness.assert_layout(layout);
    assert_eq!(harness.voters(), voters);
}

#[test]
fn replacement_of_a_running_voter_moves_the_vote_despite_kills() {
    let layout = "A:5461+D C:5462+F X:5461+E";
    run_with_kills(|_| {}, &replace(B, false), layout, [A, C, X]);
}

#[test]
fn replacement_of_a_dead_voter_moves_the_vote_despite_kills() {
    let layout = "A:5461+D C:5462+F E:5461+X";
    run_with_kills(|it| it.kill(B), &replace(B, false), layout, [A, C, X]);
}

#[test]
fn removal_of_a_shard_moves_its_vote_despite_kills() {
    let goal = Goal::RemoveShard(member(B));
    run_with_kills(|_| {}, &goal, "A:8192+D C:8192+F", [A, C, D]);
}

#[test]
fn removal_of_a_shard_warns_only_if_fewer_than_three_voters_remain() {
    let mut harness = Harness::with_voters(1, [A, B, E]);
    assert_eq!(
        harness.reach(&Goal::RemoveShard(member(B))).plan.warnings,
        [""; 0]
    );
    let warnings = harness.reach(&Goal::RemoveShard(member(C))).plan.warnings;
    assert!(
        warnings[0].starts_with("Fewer than 3 voters"),
        "{warnings:?}"
    );
    assert_eq!(harness.voters(), [A, D]);
}

#[test]
fn forced_replacement_of_a_lost_shard_assigns_its_slots_through_the_voters() {
    let mut harness = Harness::with_voters(1, [A, B, C]);
    harness.kill(E);
    harness.kill(B);
    harness.reach(&replace(B, true));
    assert!(harness.layout().contains("X:5461"), "{}", harness.layout());
    assert_eq!(harness.voters(), [A, C, X]);
}

#[test]
fn arbiter_gets_no_data_and_is_replaced_by_an_arbiter_or_a_replica() {
    let mut harness = Harness::with_voters(1, [A, B, C]);
    harness.make_arbiter(X);
    let (new, of) = (address(X), None);
    for goal in [add_shard(), Goal::AddReplica { new, of }, replace(E, false)] {
        let (error, mutations) = harness.fail(&goal);
        assert!(error.contains("is an arbiter") && mutations == 0, "{error}");
    }
    harness.command(X, &format!("CLUSTER MEET {A} 7000"));
    harness.advance(Duration::from_secs(3));
    let id = harness.world.id_of(X).unwrap();
    harness.command(A, &format!("CLUSTER ADDVOTER {id}"));
    harness.advance(Duration::from_secs(1));
    assert_eq!(harness.reach(&Goal::Rebalance(Measure::Slots)).kinds(), "");
    let (slots, to) = (Box::new(SlotSet::full()), member(X));
    assert!(
        harness
            .fail(&Goal::MoveSlots { slots, to })
            .0
            .contains("is an arbiter")
    );

    harness.make_arbiter(Y);
    let replace = |old, new| Goal::Replace {
        old: member(old),
        new: address(new),
        force: false,
    };
    let steps = harness.reach(&replace(X, Y)).kinds();
    assert_eq!(steps, "join add-voter remove-voter reset forget");
    harness.world.crash(X, Loss::Nothing);
    harness.world.replace_disk(X, None);
    harness.world.append_conf(X, "cluster-arbiter no\n");
    harness.world.restart(X).unwrap();
    harness.reach(&replace(Y, X));
    harness.assert_layout("A:5461+D+X B:5461+E C:5462+F");
    assert_eq!(harness.voters(), [A, B, C, X]);
}
