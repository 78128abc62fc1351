//! The keys that a restore or an import has skipped, because the target has them.

/// The number of keys that are named.
const LISTED_MAX: usize = 100;
/// The length at which a name is cut off.
const NAME_LEN_MAX: usize = 200;

/// The first of the skipped keys.
#[derive(Debug, Default)]
pub(crate) struct KeptKeys(Vec<KeptKey>);

#[derive(Debug)]
pub(crate) struct KeptKey {
    /// The database in the target.
    pub(crate) database: u32,
    /// The printable name.
    pub(crate) name: String,
}

impl KeptKeys {
    pub(crate) fn add(&mut self, database: u32, key: &[u8]) {
        if self.0.len() < LISTED_MAX {
            let name = key[..key.len().min(NAME_LEN_MAX)].escape_ascii();
            let name = name.to_string();
            self.0.push(KeptKey { database, name });
        }
    }

    pub(crate) fn listed(&self) -> &[KeptKey] {
        &self.0
    }

    /// Returns the end of a sentence about the listed keys, if `count` keys include further ones.
    pub(crate) fn nor_the_rest(&self, count: u64) -> String {
        match count.saturating_sub(self.0.len() as u64) {
            0 => String::new(),
            unlisted => format!(", nor were {unlisted} more"),
        }
    }
}

impl std::fmt::Display for KeptKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { database, name } = self;
        write!(f, "Kept the existing key '{name}' in database {database}")
    }
}
