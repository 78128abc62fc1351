//! Pipeline prefetching: parses the requests of one read together, and prefetches their keys before
//! the first request runs, so that their cache misses overlap.
//!
//! Only work that depends on nothing but the bytes of a request is done ahead. Permissions and
//! other checks are evaluated at execution, because earlier requests may change their outcome.

use shoal_keyspace::command::{Group, lookup};
use shoal_keyspace::{Extensions, KeyHashing, Keyspace, PrefetchHint};
use shoal_resp::{Args, RequestBatch, RequestParser, WholeRequest};

use super::Resolved;
use crate::data_plane::base::{ClientInput, Names};
use crate::data_plane::clients::Clients;

/// Pipelined requests that were parsed before execution, each with its command table entry. The
/// allocations are reused between calls.
#[derive(Default)]
pub(crate) struct Batch {
    requests: RequestBatch,
    resolved: Vec<Option<Resolved>>,
    /// The keys to prefetch.
    keys: Vec<PrefetchHint>,
}

/// The maximum input length, in bytes, for which a client's first key is prefetched together with
/// the keys of other clients. A longer input holds either a large value or a pipeline. Pipelines
/// are prefetched separately.
const SINGLE_LEN_MAX: usize = 256;

impl Batch {
    /// Returns each parsed request with its command table entry. `input` must be the buffer that
    /// [`Batch::find`] parsed.
    #[inline]
    pub(crate) fn iter<'a>(
        &'a self,
        input: &'a [u8],
    ) -> impl Iterator<Item = (WholeRequest<'a>, Option<Resolved>)> {
        self.requests.iter(input).zip(self.resolved.iter().copied())
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn shorten(&mut self, len: u64) {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        self.requests.truncate(len);
    }

    /// Returns whether the batch is at capacity, so that more complete requests may follow.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.requests.is_full()
    }

    /// Parses the complete requests at the start of `input`, and prefetches their keys in `db`.
    #[inline]
    pub(crate) fn find(
        &mut self,
        parser: &RequestParser,
        input: &[u8],
        db: usize,
        names: &Names,
        keyspace: &Keyspace,
    ) {
        // After a `SELECT` of a sharded database, the rest of this batch takes the slow path.
        let hashing = match keyspace.unsharded_databases().contains(db) {
            true => keyspace.key_hashing().without_slots(),
            false => keyspace.key_hashing(),
        };
        let hashing = names.are_default().then_some(&hashing);
        self.parse(parser, input, &names.extensions, hashing);
        self.prefetch_pipeline(input, db, keyspace);
    }

    /// Parses the complete requests at the start of `input`, and looks up their commands. `hashing`
    /// is `None` if commands are renamed, in which case only the slow path can look them up.
    #[inline]
    pub(crate) fn parse(
        &mut self,
        parser: &RequestParser,
        input: &[u8],
        extensions: &Extensions,
        hashing: Option<&KeyHashing>,
    ) {
        parser.parse_ahead(input, &mut self.requests);
        self.resolved.clear();
        let requests = self.requests.iter(input);
        let resolved = requests
            .map(|request| Resolved::with_default_names(request.args, extensions, hashing?));
        self.resolved.extend(resolved);
    }

    /// Prefetches the keys of the parsed requests in `db`.
    #[inline]
    pub(crate) fn prefetch_pipeline(&mut self, input: &[u8], db: usize, keyspace: &Keyspace) {
        if let [only] = self.resolved[..] {
            // After a wake-up, this cache miss overlaps with those of the code before the lookup.
            if let Some(key) = only.and_then(|it| it.key) {
                keyspace.prefetch_cells(db, key);
            }
        } else if !self.resolved.is_empty() {
            let requests = self.requests.iter(input).zip(&self.resolved);
            let keys = requests.filter_map(|(request, found)| {
                key_to_prefetch(found.as_ref(), db, request.args, keyspace)
            });
            self.keys.clear();
            self.keys.extend(keys);
            keyspace.prefetch(&self.keys);
        }
    }

    /// Prefetches the key of the first request in each client's input.
    pub(crate) fn prefetch(
        &mut self,
        parser: &RequestParser,
        buffer: &[u8],
        inputs: &[ClientInput],
        clients: &Clients,
        names: &Names,
        keyspace: &Keyspace,
    ) {
        let short = |input: &&ClientInput| input.range.len() <= SINGLE_LEN_MAX;
        if inputs.len() < 2 {
            return;
        }
        self.keys.clear();
        for input in inputs.iter().filter(short) {
            let bytes = buffer.get(input.range.clone()).unwrap_or_default();
            let session = clients.get(input.client);
            // Skip a client with earlier input still pending, because its new bytes may start in
            // the middle of a request.
            let Some(session) = session.filter(|session| session.pending.is_none()) else {
                continue;
            };
            parser.parse_ahead(bytes, &mut self.requests);
            let first = self.requests.iter(bytes).next();
            self.keys.extend(first.and_then(|first| {
                let resolved = Resolved::of(first.args, names, keyspace);
                key_to_prefetch(resolved.as_ref(), session.db, first.args, keyspace)
            }));
        }
        keyspace.prefetch(&self.keys);
    }
}

/// Returns the key to prefetch: the only key of a keyspace command, or the first key of a script.
#[inline(always)]
fn key_to_prefetch(
    resolved: Option<&Resolved>,
    db: usize,
    args: Args<'_>,
    keyspace: &Keyspace,
) -> Option<PrefetchHint> {
    match resolved {
        Some(resolved) => resolved.prefetch_hint(db, args, keyspace),
        None => {
            // In `EVAL` and `FCALL`, the first key follows the script and `numkeys`. If `numkeys`
            // is 0, this only wastes one prefetch.
            let key = args.get(3)?;
            let spec = lookup(args.first()?).filter(|spec| spec.group == Group::Scripting)?;
            Some(keyspace.prefetch_hint(db, keyspace.hash_key(key), spec, args))
        }
    }
}
