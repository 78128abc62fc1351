//! The arguments and the output that the commands for an archive have in common.

use std::path::Path;

use jiff::Timestamp;
use serde_json::json;
use shoal_archive::{Event, Task};
use shoal_slots::Address;

use super::Driver;
use crate::console::Console;
use crate::remote::{Access, Endpoint, Login};
use crate::store::Store;

/// An archive, and the node that is its source or its target.
pub(crate) struct Session<'a> {
    pub(super) store: Store,
    pub(super) node: Address,
    pub(super) console: &'a Console,
    access: Access,
    seed: u64,
}

impl<'a> Session<'a> {
    pub(crate) fn new(
        location: &Path,
        node: &Endpoint,
        login: &Login,
        console: &'a Console,
    ) -> Result<Self, String> {
        Ok(Self {
            store: Store::open(location)?,
            node: node.address.clone().into(),
            console,
            access: login.prepare(node)?,
            seed: getrandom::u64().map_err(|error| error.to_string())?,
        })
    }

    /// Returns a driver for the task that `create` builds from `config` and a random seed.
    pub(super) fn start<C>(&self, create: fn(C, u64) -> Task, config: C) -> Driver {
        Driver::new(create(config, self.seed), self.access.clone()).with_store(&self.store)
    }
}

/// Shows an event that any task can have.
pub(super) fn show(console: &Console, event: Event) {
    match event {
        Event::Notice(text) => {
            let line = format!(
                "{:.0} {}",
                Timestamp::now(),
                text.replace(char::is_control, "?")
            );
            console.emit(json!({"event": "notice", "text": text}), &line);
        }
        Event::Unverified(reason) => console.unverified(&reason.replace(char::is_control, "?")),
        Event::Progress {
            stage, done, total, ..
        } => {
            let text = format!("{stage}: {}%", done.saturating_mul(100) / total.max(1));
            console.progress_with(text, json!({"stage": stage, "done": done, "total": total}));
        }
        _ => {}
    }
}
