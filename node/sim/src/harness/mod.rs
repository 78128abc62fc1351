//! The harness of all randomized runs.
//!
//! A run consists of a cluster, workloads, a schedule of *incidents* and checks. An incident is a
//! fault, an operator's command, or a procedure of several steps. The schedule is drawn before the
//! run starts, so a failure can be minimized by deleting entries from it. A public `*Run` type is a
//! preset, which only chooses these parts.
//!
//! Each module imports only from the rows below it:
//!
//! ```text
//! drills                        the tests of single events
//! presets                       the public types
//! plan                          executes and minimizes a run
//! procedures                    incidents that take several steps
//! liveness                      the check in which a machine stays broken
//! recovery full_disks           the operator's work after the last fault, and a last check
//! run                           the loop that advances a run by one tick
//! nemesis                       starts the incidents that are due, and repairs faults
//! schedule                      draws the incidents
//! operation fault target        commands, faults, and the autopilot's target
//! defect                        the ways in which a machine stays broken
//! workloads operator            the clients with their checks, and the operator's wishes
//! checks safety survival tool   checks of the nodes, and the limits of faults
//! records                       the check of the voters' decisions
//! set_aside                     the recovery of data from set-aside files
//! cluster                       the world, and what the harness knows about it
//! succession memory             the events that may lose writes, and the memory limits
//! machine ledger migration      other parts of that knowledge
//! arrivals                      the times at which a node has received writes
//! damage                        the corrupt files, and the check of their repair
//! losses known                  the lost writes, and all reasons for which a run tolerates them
//! setup generator lag layout    the inputs, and the slots of keys
//! ```

/// Returns [`SimError::Wrong`](crate::SimError::Wrong) with a formatted text from the enclosing
/// function, unless a condition holds.
macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {
        if !$condition {
            return Err($crate::SimError::Wrong(format!($($text)+)));
        }
    };
}

mod arrivals;
mod checks;
mod cluster;
mod damage;
mod defect;
#[cfg(test)]
mod drills;
mod fault;
mod full_disks;
mod generator;
mod known;
mod lag;
mod layout;
mod ledger;
mod liveness;
mod losses;
mod machine;
mod memory;
mod migration;
mod nemesis;
mod operation;
mod operator;
mod plan;
mod presets;
mod procedures;
mod records;
mod recovery;
mod run;
mod safety;
mod schedule;
mod set_aside;
mod setup;
mod succession;
mod survival;
mod target;
mod tool;
mod workloads;

pub use plan::{Minimize, Minimized};
pub use presets::*;
