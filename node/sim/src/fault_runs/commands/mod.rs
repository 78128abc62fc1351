//! Clients that use every command.

mod generator;
