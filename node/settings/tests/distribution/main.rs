//! Tests of the protocol that commits and spreads documents.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod edits;
mod file;
mod first_document;
mod libraries;
mod search;
mod startup;
mod world;
