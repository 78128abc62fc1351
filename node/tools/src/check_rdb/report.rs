//! What was found in a snapshot.

use std::collections::BTreeMap;

use shoal_platform::clock;
use shoal_rdb::{Checksum, Item, Value};

use super::{Damaged, say};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Report {
    keys: u64,
    expiring: u64,
    expired: u64,
    functions: u64,
    /// Keys with values that a node cannot hold.
    left_out: u64,
    /// How many keys of each type.
    types: BTreeMap<&'static str, u64>,
    /// The last key that was begun.
    key: Option<Vec<u8>>,
    /// It is the one that cannot be read.
    refused: bool,
}

impl Report {
    pub(super) fn take(&mut self, item: &Item, offset: u64) {
        match item {
            Item::Aux { name, value } => {
                let (name, value) = (name.escape_ascii(), value.escape_ascii());
                say(&format!("[offset {offset}] AUX FIELD {name} = '{value}'"));
            }
            Item::SelectDb(db) => say(&format!("[offset {offset}] Selecting DB ID {db}")),
            Item::Function(_) => self.functions += 1,
            Item::Entry {
                key,
                value,
                attributes,
            } => {
                self.keys += 1;
                self.key = Some(key.to_vec());
                *self.types.entry(type_of(value)).or_default() += 1;
                let now = i64::try_from(clock::unix_micros() / 1000).unwrap_or(i64::MAX);
                self.expiring += u64::from(attributes.expire_at.is_some());
                self.expired += u64::from(attributes.expire_at.is_some_and(|when| when < now));
            }
            Item::LeftOut {
                key: Some(key),
                why,
            } => {
                self.left_out += 1;
                let key = key.escape_ascii();
                say(&format!(
                    "[offset {offset}] The key '{key}' cannot be loaded: {why}"
                ));
            }
            Item::Eof(Checksum::Verified) => say(&format!("[offset {offset}] Checksum OK")),
            Item::Eof(Checksum::NotChecked) => say(&format!(
                "[offset {offset}] RDB file was saved with checksum disabled: no check performed."
            )),
            _ => {}
        }
    }

    /// What stops the reading concerns this key.
    pub(super) fn set_key(&mut self, key: &[u8]) {
        self.key = Some(key.to_vec());
        self.refused = true;
    }

    pub(super) fn show(&self) {
        say(&format!("[info] {} keys read", self.keys));
        say(&format!("[info] {} expires", self.expiring));
        say(&format!("[info] {} already expired", self.expired));
        for (name, count) in &self.types {
            say(&format!("[info] {count} of type {name}"));
        }
        if self.functions > 0 {
            say(&format!("[info] {} function libraries", self.functions));
        }
        if self.left_out > 0 {
            let text = "cannot be loaded; 'rdb-skip-unknown yes' loads the others";
            say(&format!("[info] {} keys {text}", self.left_out));
        }
    }

    /// It goes no further.
    pub(super) fn damage(&self, offset: u64, what: &str) -> Damaged {
        say("--- RDB ERROR DETECTED ---");
        say(&format!("[offset {offset}] {what}"));
        if let Some(key) = &self.key {
            let key = key.escape_ascii();
            let what = match self.refused {
                true => "The key is",
                false => "The last key before it is",
            };
            say(&format!("[additional info] {what} '{key}'"));
        }
        self.show();
        Damaged
    }
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::String(_) => "string",
        Value::List(_) => "list",
        Value::Set(_) | Value::SetIntset(_) | Value::SetListpack(_) => "set",
        Value::Zset(_) | Value::ZsetListpack(_) => "zset",
        Value::Hash(_) | Value::HashListpack(_) | Value::TimedHash(_) => "hash",
        Value::Stream(_) | Value::StreamNodes(_) => "stream",
        _ => "unknown",
    }
}
