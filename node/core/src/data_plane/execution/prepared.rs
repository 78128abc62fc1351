//! The work on client input that an I/O thread does without the data plane's lock: parsing, command
//! lookup, key hashing, and waiting for the keys to reach the CPU cache.

use core::ops::Range;

use shoal_keyspace::command::Group;
use shoal_keyspace::{Extensions, HashedKey, KeyHashing, Keyspace, PrefetchAddress};
use shoal_resp::{Limits, RequestParser};

use super::Executor;
use super::prefetch::Batch;
#[cfg(doc)]
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, ClientInput, Env};
use crate::data_plane::clients::Clients;

/// The maximum number of request batches that are prepared for one buffer. Further input is parsed
/// when it is executed.
const PARTS_MAX: usize = 160;

/// Client input that was parsed and hashed before the data plane was locked.
///
/// A driver with several threads shortens the time under its lock with these steps:
///
/// 1. Without the lock, call [`Self::prepare`].
/// 2. While [`Self::wants_addresses`] returns `true`, call [`DataPlane::find_addresses`] with the
///    lock, and then [`Self::prefetch`] without it. This takes three rounds.
/// 3. With the lock, call [`DataPlane::with_prepared`], and execute the input in its closure.
///
/// Preparation never changes a reply. The data plane parses again whatever does not match its state,
/// such as input that continues an earlier request. Reuse one value for many buffers, because it
/// learns the node's settings from its first use.
///
/// ```
/// use shoal_core::{ClientInput, Config, DataPlane, Now, PeerInfo, PreparedInputs};
///
/// let now = Now::default();
/// let mut plane = DataPlane::new(Config::new(), 1, now);
/// let peer = PeerInfo { addr: "127.0.0.1:50000".into(), ..PeerInfo::default() };
/// let client = plane.connect(now, peer).unwrap();
/// let buffer = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";
/// let inputs = [ClientInput { client, range: 0..buffer.len() }];
///
/// let mut prepared = PreparedInputs::default();
/// for _ in 0..2 {
///     prepared.prepare(buffer, &inputs);
///     while prepared.wants_addresses() {
///         plane.find_addresses(&mut prepared);
///         prepared.prefetch();
///     }
///     plane.with_prepared(buffer, &mut prepared, |plane| plane.handle_inputs(now, buffer, &inputs));
/// }
/// assert_eq!(plane.output(client), b":1\r\n:2\r\n");
/// ```
#[derive(Default)]
pub struct PreparedInputs {
    /// The node's settings at the last call of [`DataPlane::with_prepared`].
    latest: Option<Rules>,
    requests: PreparedRequests,
    keys: Vec<Key>,
    addresses: Vec<PrefetchAddress>,
    round: Round,
}

/// The settings on which the result of parsing, command lookup and hashing depends.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Rules {
    limits: Limits,
    hashing: KeyHashing,
    extensions: Extensions,
}

impl Rules {
    #[inline]
    fn match_those_of(&self, limits: &Limits, keyspace: &Keyspace) -> bool {
        self.limits == *limits
            && self.hashing == keyspace.key_hashing()
            && self.extensions == *keyspace.extensions()
    }
}

/// The memory that the next round of prefetching covers.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Round {
    Tables,
    Cells,
    Entries,
    #[default]
    Done,
}

#[derive(Clone, Copy, Debug)]
struct Key {
    client: ClientId,
    /// The client's database. Known after the first round.
    db: usize,
    key: HashedKey,
}

impl PreparedInputs {
    /// Parses the complete requests in `inputs`, which are ranges of `buffer`, and hashes their
    /// keys. Replaces the result of the previous call.
    pub fn prepare(&mut self, buffer: &[u8], inputs: &[ClientInput]) {
        self.keys.clear();
        self.requests.clear(self.latest.clone());
        if let Some(rules) = &self.latest {
            let parser = RequestParser::new(rules.limits);
            for input in inputs {
                let (client, db) = (input.client, 0);
                let found = |key| self.keys.push(Key { client, db, key });
                self.requests
                    .add(&parser, rules, buffer, input.range.clone(), found);
            }
        }
        self.restart_prefetch();
    }

    /// Repeats the rounds of prefetching. Call this on the new thread if another thread than the
    /// preparing one executes the input, because each core has its own cache.
    pub const fn restart_prefetch(&mut self) {
        self.round = if self.keys.is_empty() {
            Round::Done
        } else {
            Round::Tables
        };
    }

    /// Returns `true` if another round of [`DataPlane::find_addresses`] is useful.
    #[must_use]
    pub fn wants_addresses(&self) -> bool {
        self.round != Round::Done
    }

    /// Prefetches the memory that [`DataPlane::find_addresses`] has found.
    pub fn prefetch(&mut self) {
        self.addresses.drain(..).for_each(PrefetchAddress::prefetch);
    }

    /// Finds the addresses of the current round, and advances to the next.
    pub(crate) fn find_addresses(&mut self, keyspace: &Keyspace, clients: &Clients) {
        self.round = match self.round {
            Round::Tables => {
                for key in &mut self.keys {
                    key.db = clients.db_of(key.client);
                }
                self.collect(|db, key| keyspace.table_address(db, key));
                Round::Cells
            }
            Round::Cells => {
                self.collect(|db, key| keyspace.cells_address(db, key));
                Round::Entries
            }
            Round::Entries => {
                self.collect(|db, key| keyspace.entry_address(db, key));
                Round::Done
            }
            Round::Done => Round::Done,
        };
    }

    /// Lends the requests in `buffer` to `executor`, or takes them back.
    #[inline]
    pub(crate) fn swap(&mut self, buffer: &[u8], executor: &mut Executor) {
        self.requests.base = buffer.as_ptr().addr();
        core::mem::swap(&mut executor.prepared, &mut self.requests);
    }

    /// Records the settings for the next [`Self::prepare`].
    #[inline]
    pub(crate) fn note_rules(&mut self, env: &Env, keyspace: &Keyspace) {
        let limits = &env.settings.limits;
        if !env.names.are_default() {
            self.latest = None;
        } else if !self
            .latest
            .as_ref()
            .is_some_and(|it| it.match_those_of(limits, keyspace))
        {
            self.latest = Some(Rules {
                limits: *limits,
                hashing: keyspace.key_hashing(),
                extensions: keyspace.extensions().clone(),
            });
        }
    }

    #[inline]
    fn collect(&mut self, address: impl Fn(usize, HashedKey) -> Option<PrefetchAddress>) {
        self.addresses.clear();
        for key in &self.keys {
            if let Some(address) = address(key.db, key.key) {
                self.addresses.push(address);
            }
        }
    }
}

impl core::fmt::Debug for PreparedInputs {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("PreparedInputs")
            .field("keys", &self.keys.len())
            .field("round", &self.round)
            .finish_non_exhaustive()
    }
}

/// The parsed requests of one buffer, in order.
#[derive(Default)]
pub(crate) struct PreparedRequests {
    /// The settings with which the requests were parsed.
    rules: Option<Rules>,
    /// The address of the buffer.
    base: usize,
    /// The parts in `unused` have yet to be executed. The others are kept for their allocations.
    parts: Vec<Part>,
    unused: Range<usize>,
    /// Whether every request accesses only the entry of a single key, so that
    /// [`PreparedInputs::prefetch`] covers all of its memory.
    only_entries: bool,
}

/// The requests at the start of `range`, which extends to the end of a client's input.
#[derive(Default)]
struct Part {
    range: Range<usize>,
    batch: Batch,
}

impl PreparedRequests {
    fn clear(&mut self, rules: Option<Rules>) {
        self.only_entries = rules.is_some();
        (self.rules, self.unused) = (rules, 0..0);
    }

    /// Parses the requests in one client's input, and calls `found` with each key to prefetch.
    fn add(
        &mut self,
        parser: &RequestParser,
        rules: &Rules,
        buffer: &[u8],
        mut range: Range<usize>,
        mut found: impl FnMut(HashedKey),
    ) {
        while let Some(input) = buffer.get(range.clone()).filter(|input| !input.is_empty()) {
            if self.parts.len() == self.unused.end && self.parts.len() < PARTS_MAX {
                self.parts.push(Part::default());
            }
            let Some(part) = self.parts.get_mut(self.unused.end) else {
                return;
            };
            self.unused.end += 1;
            part.range = range.clone();
            part.batch
                .parse(parser, input, &rules.extensions, Some(&rules.hashing));
            for (request, resolved) in part.batch.iter(input) {
                range.start += request.bytes.len();
                let key = resolved.and_then(|resolved| resolved.key);
                key.into_iter().for_each(&mut found);
                self.only_entries &= resolved
                    .is_some_and(|it| matches!(it.spec.group, Group::String | Group::Generic));
            }
            if !part.batch.is_full() {
                return;
            }
        }
    }

    /// Returns `true` if the keys of the prepared requests need no further prefetching.
    #[inline]
    pub(crate) const fn are_prefetched(&self) -> bool {
        self.only_entries
    }

    /// Swaps the requests at the start of `input` into `batch`. Returns `false` if they were not
    /// prepared, or were prepared with other settings than those of `parser` and `keyspace`.
    #[inline]
    pub(crate) fn take(
        &mut self,
        input: &[u8],
        parser: &RequestParser,
        keyspace: &Keyspace,
        batch: &mut Batch,
    ) -> bool {
        let is_valid = |rules: &Rules| rules.match_those_of(parser.limits(), keyspace);
        if !self.rules.as_ref().is_some_and(is_valid) {
            return false;
        }
        // Input that was buffered for a client lies outside of the prepared buffer, and matches no
        // part.
        let start = input.as_ptr().addr().wrapping_sub(self.base);
        let parts = self.parts.get_mut(self.unused.clone()).unwrap_or_default();
        let mut parts = parts.iter_mut().enumerate();
        let is_input = |part: &Part| part.range.start == start && part.range.len() == input.len();
        let Some((skipped, part)) = parts.find(|(_, part)| is_input(part)) else {
            return false;
        };
        self.unused.start += skipped + 1;
        core::mem::swap(batch, &mut part.batch);
        true
    }
}
