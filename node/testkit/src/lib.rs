#![doc = include_str!("../README.md")]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a helper fails its test")]
#![allow(clippy::print_stderr, reason = "prints the logs of failed tests")]

mod client;
mod connection;
pub mod differential;
mod ports;
mod process;
mod programs;
mod server;
mod symbols;
mod tier;
mod wait;
mod worker;

pub use client::{Client, text_of};
pub use connection::{Connection, command, request, uninterrupted};
pub use ports::{free_port, free_ports};
pub use process::{Process, output_text, run, run_with_input, succeeded};
pub use programs::*;
pub use server::Server;
pub use symbols::{symbol_pattern, symbol_patterns};
pub use tier::{by_tier, is_full_tier};
pub use wait::{POLL, Polled, WAIT_TIMEOUT, poll_until, wait_for, wait_for_long, wait_up_to};
pub use worker::Worker;
