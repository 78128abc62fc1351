//! `DEBUG DIGEST`: a hash of the dataset that does not depend on the iteration order of tables.
//!
//! A digest starts as 20 zero bytes, and items are added in one of two ways:
//!
//! - If order does not matter: `digest ^= SHA1(item)`.
//! - If order matters: `digest = SHA1(digest ^ SHA1(item))`.

use sha1::{Digest as _, Sha1};
use shoal_rdb::listpack::Element;

use crate::database::Database;
use crate::entry::Entry;
use crate::options::Options;

/// Bytes that are hashed into the digest if a key has a TTL. The expiry time itself is not hashed.
const EXPIRES: &[u8] = b"!!expire!!";

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Digest([u8; 20]);

impl Digest {
    /// Adds an item whose order does not affect the digest.
    pub(crate) fn xor(&mut self, bytes: &[u8]) {
        let sum: [u8; 20] = Sha1::digest(bytes).into();
        for (byte, other) in self.0.iter_mut().zip(sum) {
            *byte ^= other;
        }
    }

    /// Hashes `bytes` into the digest, so that the result depends on the order of the calls.
    pub(crate) fn mix(&mut self, bytes: &[u8]) {
        self.xor(bytes);
        self.0 = Sha1::digest(self.0).into();
    }

    pub(crate) fn mix_element(&mut self, element: Element<'_>) {
        self.mix(element.text(&mut itoa::Buffer::new()));
    }

    /// Adds a pair, such as a hash field and its value. The order within the pair affects the
    /// digest, but the order of different pairs does not.
    pub(crate) fn xor_pair(&mut self, first: Element<'_>, mix_second: impl FnOnce(&mut Self)) {
        let mut pair = Self::default();
        pair.mix_element(first);
        mix_second(&mut pair);
        self.xor(&pair.0);
    }
}

/// Returns the digest of all keys and values.
pub(crate) fn of_databases(databases: &[Database], options: &Options) -> [u8; 20] {
    let mut whole = Digest::default();
    for (number, database) in databases.iter().enumerate() {
        if database.len() > 0 {
            whole.mix(&(number as u32).to_be_bytes());
        }
        for entry in database.entries() {
            let mut digest = Digest::default();
            digest.mix(entry.key());
            mix_value(entry, options, &mut digest);
            whole.xor(&digest.0);
        }
    }
    whole.0
}

/// Returns the digest of a value, without its key.
pub(crate) fn of_value(entry: &Entry, options: &Options) -> [u8; 20] {
    let mut digest = Digest::default();
    mix_value(entry, options, &mut digest);
    digest.0
}

fn mix_value(entry: &Entry, options: &Options, digest: &mut Digest) {
    digest.mix(&entry.kind().number().to_be_bytes());
    entry.digest(options, digest);
    if entry.has_expiry() {
        digest.xor(EXPIRES);
    }
}
