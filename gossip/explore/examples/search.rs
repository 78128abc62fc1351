//! Runs the model checker on the built-in scenarios and prints the reports.
//!
//! Usage: `search [STATES [NAME]]`. STATES limits the states per search, and NAME selects scenarios
//! by prefix.

#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "the example prints its reports")]

use shoal_explore::{ManualKind, Scenario};

fn main() {
    let mut arguments = std::env::args().skip(1);
    let states = arguments.next().and_then(|number| number.parse().ok());
    let name = arguments.next().unwrap_or_default();
    let scenarios = [
        Scenario::election(1),
        Scenario::election(2),
        Scenario::partition(1),
        Scenario::primary_restart(1),
        Scenario::voter_restart(2, 1),
        Scenario::manual_failover(ManualKind::Plain, None),
        Scenario::manual_failover(ManualKind::Plain, Some(ManualKind::Force)),
        Scenario::epoch_collision(),
        Scenario::reassign_failed_primary_slot(1),
        Scenario::reassign_failed_primary_slot(2),
        Scenario::slot_migration(),
        Scenario::slot_migration_with_crashes(1),
        Scenario::slot_migration_with_crashes(2),
        Scenario::slot_migration_with_failure(1),
        Scenario::slot_migration_with_failover(),
        Scenario::two_slot_migrations(),
    ];
    let chosen = scenarios
        .into_iter()
        .filter(|scenario| scenario.name.starts_with(&name));
    for mut scenario in chosen {
        scenario.limits.states = states.unwrap_or(20_000_000);
        print!("{}", scenario.search());
    }
}
