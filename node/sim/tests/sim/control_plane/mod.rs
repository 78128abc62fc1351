//! Elections, slot ownership and `CLUSTER` replies.

mod failover;
mod open_slots;
mod options;
mod order;
mod replies;
