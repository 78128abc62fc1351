//! One control plane.

#[path = "../../../../sim/tests/sim/control_plane/failover.rs"]
mod failover;
mod names;
#[path = "../../../../sim/tests/sim/control_plane/open_slots.rs"]
mod open_slots;
#[path = "../../../../sim/tests/sim/control_plane/order.rs"]
mod order;
#[path = "../../../../sim/tests/sim/control_plane/replies.rs"]
mod replies;
