//! The built-in scenarios.

use shoal_replication::ManualKind;

use crate::member::Command;
use crate::nodes::{A, B, C, D, E};
use crate::scenario::{Limits, Scenario};

/// The slot that the migration scenarios move: the first slot of primary A.
const SLOT: u16 = 0;
/// A slot of primary B, for the scenario with two concurrent migrations.
const OTHER_SLOT: u16 = 6000;

impl Scenario {
    /// Creates a scenario without faults or operator commands.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            orders: Vec::new(),
            doubted: Vec::new(),
            known: false,
            mortal: Vec::new(),
            dead: Vec::new(),
            limits: Limits {
                tries: 0,
                crashes: 0,
                states: usize::MAX,
            },
            rules: shoal_slots::Rules::ALL,
        }
    }

    /// Returns a scenario in which primary A has crashed and its replicas run up to `tries`
    /// elections.
    #[must_use]
    pub fn election(tries: u8) -> Self {
        let mut scenario = Self::new("election");
        scenario.doubted = vec![A];
        scenario.dead = vec![A];
        scenario.limits.tries = tries;
        scenario
    }

    /// Returns a scenario in which primary A has crashed and its replicas run up to `tries`
    /// elections. A may restart at any time with its outdated nodes.conf.
    #[must_use]
    pub fn primary_restart(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "return of the primary";
        scenario.known = true;
        scenario.mortal = vec![A];
        scenario
    }

    /// Returns a scenario in which primary A keeps running, but the other nodes may time out on it.
    /// Its replicas run up to `tries` elections.
    #[must_use]
    pub fn partition(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "partition";
        scenario.dead = Vec::new();
        scenario
    }

    /// Returns a scenario in which primary A has crashed and its replicas run up to `tries`
    /// elections. Primary B, which votes in them, may crash and restart up to `crashes` times.
    #[must_use]
    pub fn voter_restart(tries: u8, crashes: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "forgetful voter";
        scenario.known = true;
        scenario.mortal = vec![B];
        scenario.limits.crashes = crashes;
        scenario
    }

    /// Returns a scenario in which primary A has crashed and its replicas run up to `tries`
    /// elections. Meanwhile an operator assigns one of A's slots to primary B.
    #[must_use]
    pub fn reassign_failed_primary_slot(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "slot of the dead";
        scenario.known = true;
        scenario.orders.push((B, Command::Owner(SLOT, B)));
        scenario
    }

    /// Returns a scenario with `CLUSTER FAILOVER` on replica D and then, optionally, on replica E
    /// of the same primary.
    #[must_use]
    pub fn manual_failover(first: ManualKind, second: Option<ManualKind>) -> Self {
        let mut scenario = Self::new("manual failover");
        scenario.orders.push((D, Command::Failover(first)));
        let second = second.map(|kind| (E, Command::Failover(kind)));
        scenario.orders.extend(second);
        scenario
    }

    /// Returns a scenario in which two replicas of one primary both run
    /// `CLUSTER FAILOVER TAKEOVER`, and so can pick the same config epoch.
    #[must_use]
    pub fn epoch_collision() -> Self {
        use ManualKind::Takeover;
        let mut scenario = Self::manual_failover(Takeover, Some(Takeover));
        scenario.name = "epoch collision";
        scenario
    }

    /// Returns a scenario that migrates a slot from A to B, as `redis-cli --cluster reshard` does.
    #[must_use]
    pub fn slot_migration() -> Self {
        let mut scenario = Self::new("slot migration");
        scenario.orders = vec![
            (B, Command::Importing(SLOT, A)),
            (A, Command::Migrating(SLOT, B)),
            (B, Command::Owner(SLOT, B)),
            (A, Command::Owner(SLOT, B)),
            (C, Command::Owner(SLOT, B)),
        ];
        scenario
    }

    /// Like [`Self::slot_migration`], but the source and the target may crash and restart.
    #[must_use]
    pub fn slot_migration_with_crashes(crashes: u8) -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with crashes";
        scenario.mortal = vec![A, B];
        scenario.limits.crashes = crashes;
        scenario
    }

    /// Like [`Self::slot_migration`], but the source may be flagged FAIL during the migration.
    #[must_use]
    pub fn slot_migration_with_failure(tries: u8) -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with a failure";
        scenario.doubted = vec![A];
        scenario.limits.tries = tries;
        scenario
    }

    /// Like [`Self::slot_migration`], but with a manual failover in the source shard during the
    /// migration.
    #[must_use]
    pub fn slot_migration_with_failover() -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with a failover";
        scenario
            .orders
            .insert(3, (D, Command::Failover(ManualKind::Plain)));
        scenario
    }

    /// Returns a scenario in which primary B migrates one slot to primary C while it imports
    /// another from primary A.
    #[must_use]
    pub fn two_slot_migrations() -> Self {
        let mut scenario = Self::new("two slot migrations");
        scenario.orders = vec![
            (C, Command::Importing(OTHER_SLOT, B)),
            (B, Command::Migrating(OTHER_SLOT, C)),
            (B, Command::Importing(SLOT, A)),
            (A, Command::Migrating(SLOT, B)),
            (C, Command::Owner(OTHER_SLOT, C)),
            (B, Command::Owner(SLOT, B)),
            (B, Command::Owner(OTHER_SLOT, C)),
            (A, Command::Owner(SLOT, B)),
        ];
        scenario
    }
}
