//! The event log and the traffic counters of a run.

use core::time::Duration;
use std::collections::VecDeque;
use std::fmt;

use shoal_core::Decision;
use shoal_simnet::HostId;
use shoal_slots::Instant;

/// The number of recent entries that are kept as text.
const KEPT: usize = 400;

/// The event log of a run: a fingerprint of all events, and the most recent entries as text.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct EventLog {
    events: u64,
    fingerprint: u64,
    tail: VecDeque<Entry>,
    /// The number of entries that are kept in addition to `KEPT`.
    #[doc(hidden)]
    pub extra_entries: usize,
    /// The events since the last [`Self::take_recorded`]. `None` unless recording is enabled.
    recorded: Option<Vec<(Duration, NodeEvent)>>,
}

/// An event that a log can record for its reader.
#[derive(Clone, Debug, Eq, PartialEq)]
#[doc(hidden)]
pub enum NodeEvent {
    /// A line of a node's log, or a note about its machine.
    Noted(HostId, String),
    /// A replica started an election.
    Stands(HostId),
    /// The first node voted for the second.
    Voted([HostId; 2]),
    /// The autopilot on this node has a new goal, or a new reason to wait.
    Autopilot(HostId, String),
    /// The control plane of this node has made a decision.
    Decided(HostId, Decision),
    /// The manager of a former member has begun to discard the node's keys.
    Discards(HostId),
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Entry {
    /// The time since the start of the simulation.
    at: Duration,
    host: HostId,
    text: String,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, host, text) = (self.at.as_secs_f64(), self.host, &self.text);
        write!(f, "{at:>10.6} {host} {text}")
    }
}

impl EventLog {
    pub(crate) fn add(&mut self, now: Instant, host: HostId, event: fmt::Arguments<'_>) {
        let entry = Entry {
            at: now - Instant::ORIGIN,
            host,
            text: event.to_string(),
        };
        self.fingerprint = mix(mix(self.fingerprint, now.as_micros()), host.0.into());
        self.digest(entry.text.as_bytes());
        if self.tail.len() == KEPT + self.extra_entries {
            self.tail.pop_front();
        }
        self.emit(now, || NodeEvent::Noted(host, entry.text.clone()));
        self.tail.push_back(entry);
    }

    /// Records an event for `take_recorded`, if recording is enabled. The event does not
    /// affect the log's event count or its fingerprint (the hash of the run).
    pub(crate) fn emit(&mut self, now: Instant, what: impl FnOnce() -> NodeEvent) {
        if let Some(recorded) = &mut self.recorded {
            recorded.push((now - Instant::ORIGIN, what()));
        }
    }

    #[doc(hidden)]
    pub fn record(&mut self) {
        self.recorded.get_or_insert_default();
    }

    #[doc(hidden)]
    pub fn take_recorded(&mut self) -> Vec<(Duration, NodeEvent)> {
        let recorded = self.recorded.as_mut();
        recorded.map(core::mem::take).unwrap_or_default()
    }

    /// Calls [`Self::digest`], but without the size of the Lua heap in a reply to `INFO`. Lua hashes
    /// some table keys by their addresses, so that size differs between runs. So does the length of
    /// the reply, which a pipelined `CLIENT INFO` shows.
    #[doc(hidden)]
    pub fn digest_output(&mut self, bytes: &[u8]) {
        const VARYING: [&str; 5] = ["used_memory_lua", "used_memory_vm_", "$", "obl=", "omem="];
        match str::from_utf8(bytes) {
            Ok(text) if text.contains("used_memory_lua:") => text
                .split_ascii_whitespace()
                .filter(|field| !VARYING.iter().any(|start| field.starts_with(start)))
                .for_each(|field| self.digest(field.as_bytes())),
            _ => self.digest(bytes),
        }
    }

    /// Counts an event, and mixes its `bytes` into the fingerprint (the hash of the run). No log
    /// line is stored, so this suits binary events such as packets.
    pub(crate) fn digest(&mut self, bytes: &[u8]) {
        self.events += 1;
        // Each hashing step depends on the previous one. Hash into four independent accumulators,
        // so that the CPU can overlap the steps.
        let mut lanes = [bytes.len() as u64; 4];
        let (words, rest) = bytes.as_chunks::<8>();
        let (eights, words) = words.as_chunks::<8>();
        for eight in eights {
            for (lane, [one, other]) in lanes.iter_mut().zip(eight.as_chunks().0) {
                *lane = mix_two(*lane, u64::from_le_bytes(*one), u64::from_le_bytes(*other));
            }
        }
        let words = words.iter().map(|word| u64::from_le_bytes(*word));
        let rest = rest.iter().map(|byte| u64::from(*byte));
        let all = lanes.into_iter().chain(words).chain(rest);
        self.fingerprint = all.fold(self.fingerprint, mix);
    }

    /// Returns the number of events.
    #[must_use]
    pub const fn events(&self) -> u64 {
        self.events
    }

    /// Returns a hash of all events, for checking that two runs are identical.
    #[must_use]
    pub const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }
}

impl fmt::Display for EventLog {
    /// Writes the most recent entries, one per line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tail.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

/// Mixes a word into a non-cryptographic hash. The shift lets high bits affect low bits.
const fn mix(state: u64, word: u64) -> u64 {
    let mixed = (state ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed ^ (mixed >> 32)
}

/// Mixes two words into a hash with one multiplication. Each factor is XORed with a constant, so
/// that a common input such as 0 does not make the product zero.
const fn mix_two(state: u64, one: u64, other: u64) -> u64 {
    let product =
        (state ^ one ^ 0x9E37_79B9_7F4A_7C15) as u128 * (other ^ 0xBF58_476D_1CE4_E5B9) as u128;
    product as u64 ^ (product >> 64) as u64
}

/// Counters of cluster bus traffic.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Traffic {
    /// The number of packets sent.
    pub packets: u64,
    /// The total size of the packets sent, in bytes.
    pub bytes: u64,
    /// The number of connection attempts.
    pub dials: u64,
}

impl Traffic {
    pub(crate) const fn add(&mut self, len: usize) {
        self.packets += 1;
        self.bytes += len as u64;
    }

    /// Returns the traffic since the counters had the values `before`.
    #[must_use]
    pub const fn since(self, before: Self) -> Self {
        Self {
            packets: self.packets.saturating_sub(before.packets),
            bytes: self.bytes.saturating_sub(before.bytes),
            dials: self.dials.saturating_sub(before.dials),
        }
    }
}
