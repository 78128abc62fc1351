//! Looking ahead in a pipeline: the requests of one read are found together, and the memory that they will
//! need is sent for before the first of them runs (`shoal_keyspace`'s `ahead` says why).
//!
//! What is found out here depends only on the bytes of the requests. Whether a client may do what it asks for is
//! decided when the request's turn comes, because the requests before it may change that.

use shoal_keyspace::command::{Group, lookup};
use shoal_keyspace::{KeyAhead, Keyspace};
use shoal_resp::{Args, RequestBatch, RequestParser, WholeRequest};

use super::Foreseen;
use super::names::Names;
use crate::data_plane::{ClientInput, Clients};

/// Requests found together, and what was foreseen of each. Kept by the plane and used again.
#[derive(Default)]
pub(crate) struct Batch {
    requests: RequestBatch,
    foreseen: Vec<Option<Foreseen>>,
    /// Keys on their way.
    keys: Vec<KeyAhead>,
}

/// An input longer than this is a pipeline, which is looked at when its turn comes, or holds a large value.
const SINGLE_LEN_MAX: usize = 256;

impl Batch {
    /// The requests and what was foreseen of them; `input` is what [`Batch::find`] was given.
    #[inline]
    pub(crate) fn iter<'a>(
        &'a self,
        input: &'a [u8],
    ) -> impl Iterator<Item = (WholeRequest<'a>, Option<Foreseen>)> {
        self.requests.iter(input).zip(self.foreseen.iter().copied())
    }

    /// How many requests there are.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Forgets all but the first `len` requests.
    pub(crate) fn shorten(&mut self, len: u64) {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        self.requests.truncate(len);
    }

    /// Whether more requests may follow that can be found in the same way.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.requests.is_full()
    }

    /// Finds the whole requests at the front of `input`, which are for this database.
    #[inline]
    pub(crate) fn find(
        &mut self,
        parser: &RequestParser,
        input: &[u8],
        db: usize,
        names: &Names,
        keyspace: &Keyspace,
    ) {
        parser.parse_ahead(input, &mut self.requests);
        self.foreseen.clear();
        let requests = self.requests.iter(input);
        let foreseen = requests.map(|request| Foreseen::of(request.args, names, keyspace));
        self.foreseen.extend(foreseen);
        // A single request waits for the same memory either way.
        if self.foreseen.len() > 1 {
            let requests = self.requests.iter(input).zip(&self.foreseen);
            let keys = requests.filter_map(|(request, found)| {
                key_ahead(found.as_ref(), db, request.args, keyspace)
            });
            self.keys.clear();
            self.keys.extend(keys);
            keyspace.prefetch(&self.keys);
        }
    }

    /// Looks at what several clients said, each one perhaps a single request.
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
            // Behind half a request these bytes are its other half.
            let Some(session) = session.filter(|session| session.pending.is_none()) else {
                continue;
            };
            parser.parse_ahead(bytes, &mut self.requests);
            let first = self.requests.iter(bytes).next();
            self.keys.extend(first.and_then(|first| {
                let foreseen = Foreseen::of(first.args, names, keyspace);
                key_ahead(foreseen.as_ref(), session.db, first.args, keyspace)
            }));
        }
        keyspace.prefetch(&self.keys);
    }
}

/// What a request will look at: the only key of a command on the keyspace, or the first key of a script.
#[inline(always)]
fn key_ahead(
    foreseen: Option<&Foreseen>,
    db: usize,
    args: Args<'_>,
    keyspace: &Keyspace,
) -> Option<KeyAhead> {
    match foreseen {
        Some(foreseen) => foreseen.ahead(db, args, keyspace),
        None => {
            // Behind the script and the number of keys. If that is zero, one line of memory is fetched in vain.
            let key = args.get(3)?;
            let spec = lookup(args.first()?).filter(|spec| spec.group == Group::Scripting)?;
            Some(keyspace.foresee(db, keyspace.know(key), spec, args))
        }
    }
}
