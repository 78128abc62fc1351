//! Statistics and error output for an RDB file.

use std::borrow::Cow;
use std::collections::BTreeMap;

use shoal_platform::clock;
use shoal_rdb::{Checksum, Item, RdbErrorKind, Value};

use super::{Damaged, print};

/// The maximum number of missing module types that the summary lists.
const MISSING_TYPES_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Report {
    keys: u64,
    expiring: u64,
    expired: u64,
    functions: u64,
    types: BTreeMap<Cow<'static, str>, u64>,
    /// The number of keys whose values this program cannot load.
    unsupported: u64,
    /// The number of those keys for each of the first [`MISSING_TYPES_MAX`] module types.
    missing_types: BTreeMap<String, u64>,
    /// The most recently read key.
    key: Option<Vec<u8>>,
    /// `true` if the parse error is in the value of `key`. `false` if `key` is merely the last key
    /// that was read before the error.
    refused: bool,
}

impl Report {
    pub(super) fn take(&mut self, item: &Item, offset: u64) {
        match item {
            Item::Aux { name, value } => {
                let (name, value) = (name.escape_ascii(), value.escape_ascii());
                print(&format!("[offset {offset}] AUX FIELD {name} = '{value}'"));
            }
            Item::SelectDb(db) => print(&format!("[offset {offset}] Selecting DB ID {db}")),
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
                self.unsupported += 1;
                if let RdbErrorKind::Module(name) = why {
                    self.count_missing(name.as_str());
                }
                let key = key.escape_ascii();
                print(&format!(
                    "[offset {offset}] The key '{key}' cannot be loaded: {why}"
                ));
            }
            Item::LeftOut { key: None, why } => print(&format!(
                "[offset {offset}] Auxiliary data cannot be loaded: {why}; set 'rdb-skip-unknown \
                 yes' to skip it"
            )),
            Item::Eof(Checksum::Verified) => print(&format!("[offset {offset}] Checksum OK")),
            Item::Eof(Checksum::NotChecked) => print(&format!(
                "[offset {offset}] RDB file was saved with checksum disabled: no check performed."
            )),
            _ => {}
        }
    }

    fn count_missing(&mut self, name: &str) {
        if let Some(count) = self.missing_types.get_mut(name) {
            *count += 1;
        } else if self.missing_types.len() < MISSING_TYPES_MAX {
            self.missing_types.insert(name.to_owned(), 1);
        }
    }

    /// Records the key that caused the parse error.
    pub(super) fn set_key(&mut self, key: &[u8]) {
        self.key = Some(key.to_vec());
        self.refused = true;
    }

    pub(super) fn show(&self) {
        print(&format!("[info] {} keys read", self.keys));
        print(&format!("[info] {} expires", self.expiring));
        print(&format!("[info] {} already expired", self.expired));
        for (name, count) in &self.types {
            print(&format!("[info] {count} of type {name}"));
        }
        if self.functions > 0 {
            print(&format!("[info] {} function libraries", self.functions));
        }
        for (name, count) in &self.missing_types {
            print(&format!(
                "[info] {count} of type {name}, which this program lacks"
            ));
        }
        if self.unsupported > 0 {
            let text = "cannot be loaded; set 'rdb-skip-unknown yes' to skip them";
            print(&format!("[info] {} keys {text}", self.unsupported));
        }
    }

    /// Prints a parse error, followed by the statistics so far.
    pub(super) fn print_error(&self, offset: u64, what: &str) -> Damaged {
        print("--- RDB ERROR DETECTED ---");
        print(&format!("[offset {offset}] {what}"));
        if let Some(key) = &self.key {
            let key = key.escape_ascii();
            let what = if self.refused {
                "Error in key"
            } else {
                "Last key read before the error:"
            };
            print(&format!("[additional info] {what} '{key}'"));
        }
        self.show();
        Damaged
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn type_of(value: &Value) -> Cow<'static, str> {
    Cow::Borrowed(match value {
        Value::String(_) => "string",
        Value::List(_) => "list",
        Value::Set(_) | Value::SetIntset(_) | Value::SetListpack(_) => "set",
        Value::Zset(_) | Value::ZsetListpack(_) => "zset",
        Value::Hash(_) | Value::HashListpack(_) | Value::TimedHash(_) => "hash",
        Value::Stream(_) | Value::StreamNodes(_) | Value::ExtendedStream(_) => "stream",
        Value::Module(value) => return value.name().to_string().into(),
        _ => "unknown",
    })
}
