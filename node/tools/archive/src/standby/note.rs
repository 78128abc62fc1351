//! The keys that store a state of the whole standby.

use shoal_slots::{Slot, SlotSet, UnixMillis};

use super::marker;
use crate::connection::text;
use crate::error::Result;
use crate::mark::{FIRST_SLOT, slot_of};
use crate::target::Target;

/// A string in database 0, by the end of its name.
#[derive(Clone, Copy)]
pub(super) struct Note(&'static str);

impl Note {
    /// A [`Decision`].
    pub(super) const PROMOTED: Self = Self(":promoted");
    /// The evidence that the source has lost its data. Pruning removes it from the archive.
    pub(super) const HALTED: Self = Self(":halted");
    /// The large value whose old version a rebuild has deleted.
    pub(super) const DISPLACED: Self = Self(":displaced");
    /// A [`Compared`].
    pub(super) const COMPARED: Self = Self(":compared");

    pub(super) fn key(self) -> Vec<u8> {
        [&marker::key(FIRST_SLOT), self.0.as_bytes()].concat()
    }

    /// Returns the index of the primary that has the key.
    pub(super) fn owner(self, target: &Target) -> usize {
        target.owner(slot_of(target.unsharded, 0, &self.key()))
    }

    pub(super) async fn read(self, target: &mut Target) -> Result<Option<String>> {
        self.call(target, "GET", None).await
    }

    pub(super) async fn set(self, target: &mut Target, value: &str) -> Result<()> {
        self.call(target, "SET", Some(value)).await.map(drop)
    }

    /// Like [`Self::set`], but waits for the replicas.
    pub(super) async fn write(self, target: &mut Target, value: &str) -> Result<()> {
        self.set(target, value).await?;
        target.await_replicas().await
    }

    pub(super) async fn delete(self, target: &mut Target) -> Result<()> {
        self.call(target, "DEL", None).await.map(drop)
    }

    async fn call(
        self,
        target: &mut Target,
        name: &str,
        value: Option<&str>,
    ) -> Result<Option<String>> {
        let key = self.key();
        let mut args = vec![name.as_bytes(), &key];
        args.extend(value.map(str::as_bytes));
        let reply = target
            .connection_for(slot_of(target.unsharded, 0, &key))
            .call(&args)
            .await?;
        Ok((!reply.is_null()).then(|| text(&reply).into()))
    }
}

/// The result of the last complete comparison with the archive.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) struct Compared {
    pub(super) began: UnixMillis,
    pub(super) has_differed: bool,
}

impl Compared {
    /// Parses the time, a space, and `true` or `false`. Ignores any further words.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Self {
            began: UnixMillis(words.next()?.parse().ok().filter(|time| *time >= 0)?),
            has_differed: words.next()?.parse().ok()?,
        })
    }

    pub(super) fn encode(self) -> String {
        format!("{} {}", self.began.0, self.has_differed)
    }
}

const COMPARED_WORD: &str = "compared";

/// The record that a promotion has finished writing data. The standby stores it until the promotion
/// ends, so that a repeated promotion never overwrites clients' writes.
#[derive(Clone)]
pub(super) struct Decision {
    pub(super) applied: Option<UnixMillis>,
    pub(super) incomplete: SlotSet,
    /// Whether the promotion has compared all keys with the archive.
    pub(super) is_compared: bool,
    /// Whether this process has seen all primaries accept writes with their data. Not stored.
    pub(super) is_open: bool,
}

impl Decision {
    /// Parses the time, which may be empty, and then a space before each slot and before any
    /// [`COMPARED_WORD`].
    pub(super) fn parse(text: &str) -> Self {
        let mut words = text.split(' ');
        Self {
            applied: words.next().and_then(|it| it.parse().ok()).map(UnixMillis),
            incomplete: words.filter_map(|it| it.parse::<Slot>().ok()).collect(),
            is_compared: text.ends_with(COMPARED_WORD),
            is_open: false,
        }
    }

    pub(super) fn encode(&self) -> String {
        let mut text = self.applied.map(|it| it.0.to_string()).unwrap_or_default();
        text.extend(self.incomplete.iter().map(|it| format!(" {it}")));
        text.extend(self.is_compared.then(|| format!(" {COMPARED_WORD}")));
        text
    }
}
