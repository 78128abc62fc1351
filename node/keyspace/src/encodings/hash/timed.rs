//! Small hashes with field TTLs.
//!
//! Such a hash is a [`Pack`] (a compact form of listpack) of (field, value, expiry time) triples. A
//! field without a TTL has an empty string as its expiry time.

use shoal_rdb::listpack::Element;
use shoal_slots::UnixMillis;

use crate::defrag::Mover;
use crate::encodings::pack::{Needle, Pack, PackRef};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Field<'a> {
    pub(crate) value: Element<'a>,
    /// The expiry time in milliseconds since the Unix epoch.
    pub(crate) expire_at: Option<i64>,
}

impl Field<'_> {
    /// Returns `true` if the field has not expired.
    #[inline]
    pub(crate) fn is_alive(&self, now: UnixMillis) -> bool {
        self.expire_at.is_none_or(|when| now.0 <= when)
    }
}

/// Number of listpack elements per hash field: its name, its value and its expiry time.
const ELEMENTS_PER_FIELD: usize = 3;

/// A small hash with field TTLs, stored as listpack-encoded (field, value, expiry time) triples.
#[derive(Clone, Debug)]
pub(crate) struct TimedPack(Pack);

#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedRef<'a>(PackRef<'a>);

impl<'a> TimedRef<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self(PackRef::new(bytes))
    }

    /// Returns the number of fields.
    pub(crate) fn len(self) -> usize {
        self.0.len() / ELEMENTS_PER_FIELD
    }

    /// Iterates over the hash's fields as `(byte offset in the buffer, name, value and expiry
    /// time)`.
    fn triples(self) -> impl Iterator<Item = (usize, Element<'a>, Field<'a>)> {
        let mut elements = self.0.iter();
        core::iter::from_fn(move || {
            let at = elements.position();
            let (name, value) = (elements.next()?, elements.next()?);
            let expire_at = match elements.next()? {
                Element::Int(time) => Some(time),
                Element::Str(_) => None,
            };
            Some((at, name, Field { value, expire_at }))
        })
    }

    pub(crate) fn fields(self) -> impl Iterator<Item = (Element<'a>, Field<'a>)> {
        self.triples().map(|(_, name, field)| (name, field))
    }

    fn find(self, name: &[u8]) -> Option<(usize, Field<'a>)> {
        let wanted = Needle::new(name);
        let mut triples = self.triples();
        let (at, _, field) = triples.find(|(_, name, _)| wanted.is(*name))?;
        Some((at, field))
    }

    pub(crate) fn get(self, name: &[u8]) -> Option<Field<'a>> {
        self.find(name).map(|(_, field)| field)
    }
}

impl TimedPack {
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(Pack::from_bytes(bytes))
    }

    /// Converts a small hash from field-value pairs to triples with room for an expiry time.
    /// Initially no field has a TTL.
    pub(crate) fn of_pairs(pairs: PackRef<'_>) -> Self {
        let mut timed = Self(Pack::default());
        let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
        for (name, value) in pairs.pairs() {
            timed.push(name.text(&mut a), value.text(&mut b), None);
        }
        timed
    }

    /// Converts the hash back to plain field-value pairs, dropping the expiry times.
    pub(crate) fn to_pairs(&self) -> Pack {
        let mut pairs = Pack::default();
        let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
        for (name, field) in self.as_ref().fields() {
            pairs.push(name.text(&mut a));
            pairs.push(field.value.text(&mut b));
        }
        pairs
    }

    pub(crate) const fn as_ref(&self) -> TimedRef<'_> {
        TimedRef(self.0.as_ref())
    }

    pub(crate) const fn pack(&self) -> &Pack {
        &self.0
    }

    pub(crate) fn into_pack(self) -> Pack {
        self.0
    }

    /// Returns `true` if any field has a TTL.
    pub(crate) fn has_ttls(&self) -> bool {
        let mut fields = self.as_ref().fields();
        fields.any(|(_, field)| field.expire_at.is_some())
    }

    fn push(&mut self, name: &[u8], value: &[u8], expire_at: Option<i64>) {
        self.0.push(name);
        self.0.push(value);
        let mut digits = itoa::Buffer::new();
        self.0.push(time_text(expire_at, &mut digits));
    }

    /// Sets a field. An existing field keeps its position.
    pub(crate) fn put(&mut self, name: &[u8], value: &[u8], expire_at: Option<i64>) {
        let Some((at, _)) = self.as_ref().find(name) else {
            return self.push(name, value, expire_at);
        };
        self.0.remove(at, ELEMENTS_PER_FIELD);
        let mut digits = itoa::Buffer::new();
        for text in [time_text(expire_at, &mut digits), value, name] {
            self.0.insert(at, text);
        }
    }

    pub(crate) fn remove(&mut self, name: &[u8]) {
        if let Some((at, _)) = self.as_ref().find(name) {
            self.0.remove(at, ELEMENTS_PER_FIELD);
        }
    }

    pub(crate) fn defragment(&mut self, mover: &mut Mover<'_>) {
        self.0.defragment(mover);
    }
}

fn time_text(expire_at: Option<i64>, digits: &mut itoa::Buffer) -> &[u8] {
    expire_at.map_or(b"", |time| digits.format(time).as_bytes())
}
