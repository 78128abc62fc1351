//! The name of a key, with its database.

use bytes::Bytes;

/// A key name in one database.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) struct Key {
    pub(super) db: u32,
    pub(super) name: Bytes,
}

impl Key {
    pub(super) fn new(db: u32, name: &Bytes) -> Self {
        let name = name.clone();
        Self { db, name }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn args(text: &'static str) -> Vec<Bytes> {
        text.split(' ').map(Bytes::from).collect()
    }

    pub(crate) fn key(db: u32, name: &'static str) -> Key {
        Key::new(db, &name.into())
    }
}
