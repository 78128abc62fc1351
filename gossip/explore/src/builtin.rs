//! The built-in scenarios.

use shoal_replication::ManualKind;

use crate::member::Order;
use crate::nodes::{A, B, C, D, E};
use crate::scenario::{Limits, Scenario};

/// The slot that is migrated: the first slot of A.
const SLOT: u16 = 0;
/// A slot of B.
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

    /// Returns a scenario in which A has crashed and its replicas run up to `tries` elections.
    #[must_use]
    pub fn election(tries: u8) -> Self {
        let mut scenario = Self::new("election");
        scenario.doubted = vec![A];
        scenario.dead = vec![A];
        scenario.limits.tries = tries;
        scenario
    }

    /// Like [`Self::election`], but A may restart at any time with its stale state.
    #[must_use]
    pub fn return_of_the_primary(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "return of the primary";
        scenario.known = true;
        scenario.mortal = vec![A];
        scenario
    }

    /// Like [`Self::election`], but A is running and the other nodes only suspect it.
    #[must_use]
    pub fn partition(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "partition";
        scenario.dead = Vec::new();
        scenario
    }

    /// Like [`Self::election`], but voter B may crash and restart up to `crashes` times.
    #[must_use]
    pub fn forgetful_voter(tries: u8, crashes: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "forgetful voter";
        scenario.known = true;
        scenario.mortal = vec![B];
        scenario.limits.crashes = crashes;
        scenario
    }

    /// Like [`Self::election`], but an operator also assigns one of A's slots to B.
    #[must_use]
    pub fn slot_of_the_dead(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "slot of the dead";
        scenario.known = true;
        scenario.orders.push((B, Order::Owner(SLOT, B)));
        scenario
    }

    /// Returns a scenario with `CLUSTER FAILOVER` on D and then, optionally, on E.
    #[must_use]
    pub fn manual_failover(first: ManualKind, second: Option<ManualKind>) -> Self {
        let mut scenario = Self::new("manual failover");
        scenario.orders.push((D, Order::Failover(first)));
        let second = second.map(|kind| (E, Order::Failover(kind)));
        scenario.orders.extend(second);
        scenario
    }

    /// Returns a scenario in which both replicas use `TAKEOVER` and can pick the same epoch.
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
            (B, Order::Importing(SLOT, A)),
            (A, Order::Migrating(SLOT, B)),
            (B, Order::Owner(SLOT, B)),
            (A, Order::Owner(SLOT, B)),
            (C, Order::Owner(SLOT, B)),
        ];
        scenario
    }

    /// Like [`Self::slot_migration`], but A and B may crash and restart.
    #[must_use]
    pub fn slot_migration_with_crashes(crashes: u8) -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with crashes";
        scenario.mortal = vec![A, B];
        scenario.limits.crashes = crashes;
        scenario
    }

    /// Like [`Self::slot_migration`], but A may be flagged FAIL during the migration.
    #[must_use]
    pub fn slot_migration_with_failure(tries: u8) -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with a failure";
        scenario.doubted = vec![A];
        scenario.limits.tries = tries;
        scenario
    }

    /// Like [`Self::slot_migration`], but with a manual failover to D during the migration.
    #[must_use]
    pub fn slot_migration_with_failover() -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with a failover";
        scenario
            .orders
            .insert(3, (D, Order::Failover(ManualKind::Plain)));
        scenario
    }

    /// Returns a scenario in which B migrates one slot to C while it imports another from A.
    #[must_use]
    pub fn two_slot_migrations() -> Self {
        let mut scenario = Self::new("two slot migrations");
        scenario.orders = vec![
            (C, Order::Importing(OTHER_SLOT, B)),
            (B, Order::Migrating(OTHER_SLOT, C)),
            (B, Order::Importing(SLOT, A)),
            (A, Order::Migrating(SLOT, B)),
            (C, Order::Owner(OTHER_SLOT, C)),
            (B, Order::Owner(SLOT, B)),
            (B, Order::Owner(OTHER_SLOT, C)),
            (A, Order::Owner(SLOT, B)),
        ];
        scenario
    }
}
