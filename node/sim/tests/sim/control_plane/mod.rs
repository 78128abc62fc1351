//! Elections, slot ownership and `CLUSTER` replies.

mod failover;
mod open_slots;
mod order;
mod replies;
