//! The scenarios that are tried in every test run, and in full when there is time.

use shoal_replication::ManualKind;

use crate::nodes::{A, B, C, D, E};
use crate::member::Order;
use crate::scenario::{Limits, Scenario};

/// The slot that moves: the first of A's.
const SLOT: u16 = 0;
/// One of B's.
const OTHER_SLOT: u16 = 6000;

impl Scenario {
    /// A quiet cluster.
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

    /// A is dead. The others find out, and its replicas stand for election so often.
    #[must_use]
    pub fn election(tries: u8) -> Self {
        let mut scenario = Self::new("election");
        scenario.doubted = vec![A];
        scenario.dead = vec![A];
        scenario.limits.tries = tries;
        scenario
    }

    /// The same, and A may come back at any time with what it knew.
    #[must_use]
    pub fn return_of_the_primary(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "return of the primary";
        scenario.known = true;
        scenario.mortal = vec![A];
        scenario
    }

    /// The same without a crash: A lives, and others believe that it does not.
    #[must_use]
    pub fn partition(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "partition";
        scenario.dead = Vec::new();
        scenario
    }

    /// A is dead, and a voter crashes and starts again while two replicas want its vote.
    #[must_use]
    pub fn forgetful_voter(tries: u8, crashes: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "forgetful voter";
        scenario.known = true;
        scenario.mortal = vec![B];
        scenario.limits.crashes = crashes;
        scenario
    }

    /// A is dead, and an operator gives one of its slots to B while its replicas stand for election.
    #[must_use]
    pub fn slot_of_the_dead(tries: u8) -> Self {
        let mut scenario = Self::election(tries);
        scenario.name = "slot of the dead";
        scenario.known = true;
        scenario.orders.push((B, Order::Owner(SLOT, B)));
        scenario
    }

    /// An operator wants D to take over, and then E.
    #[must_use]
    pub fn manual_failover(first: ManualKind, second: Option<ManualKind>) -> Self {
        let mut scenario = Self::new("manual failover");
        scenario.orders.push((D, Order::Failover(first)));
        let second = second.map(|kind| (E, Order::Failover(kind)));
        scenario.orders.extend(second);
        scenario
    }

    /// Two replicas take the same epoch without asking any peer.
    #[must_use]
    pub fn epoch_collision() -> Self {
        use ManualKind::Takeover;
        let mut scenario = Self::manual_failover(Takeover, Some(Takeover));
        scenario.name = "epoch collision";
        scenario
    }

    /// A slot moves from A to B as `redis-cli --cluster reshard` does it.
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

    /// The same, and both primaries may crash and start again.
    #[must_use]
    pub fn slot_migration_with_crashes(crashes: u8) -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with crashes";
        scenario.mortal = vec![A, B];
        scenario.limits.crashes = crashes;
        scenario
    }

    /// The same, and A fails in the middle.
    #[must_use]
    pub fn slot_migration_with_failure(tries: u8) -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with a failure";
        scenario.doubted = vec![A];
        scenario.limits.tries = tries;
        scenario
    }

    /// The same, and an operator has D take over in the middle.
    #[must_use]
    pub fn slot_migration_with_failover() -> Self {
        let mut scenario = Self::slot_migration();
        scenario.name = "slot migration with a failover";
        scenario
            .orders
            .insert(3, (D, Order::Failover(ManualKind::Plain)));
        scenario
    }

    /// B gives one slot to C while it takes another one from A.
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
