//! The end of a node's shared settings when it runs without `cluster-managed`.
//!
//! Its users can then change without the stored document, which would later undo those changes.

use shoal_config::{Config, options};
use shoal_settings::distribution::{Facts, Store};

use crate::context::path_of;
use crate::membership;

/// The suffix of the file with the last [`Store`] of a node that has since run unmanaged.
pub(crate) const FILE: &str = "settings.retired";

/// Returns the path of the settings file and its new path, if a node with `config` must rename that
/// file durably before it serves clients. The file need not exist.
#[must_use]
pub fn settings_to_retire(config: &Config) -> Option<[String; 2]> {
    (config.read(options::CLUSTER_ENABLED) && !config.read(options::CLUSTER_MANAGED))
        .then(|| [super::FILE, FILE].map(|suffix| path_of(config, suffix)))
}

/// The evidence in a node's files that an operator had turned self-management off.
#[derive(Default)]
pub(crate) enum Retirement {
    #[default]
    None,
    /// The node has retired these documents.
    Of(Store),
    /// The node has none of the manager's files.
    Unmanaged,
}

impl Retirement {
    /// `read` returns the content of the file with a suffix.
    pub(crate) fn load(
        mut read: impl FnMut(&str) -> Result<Option<Vec<u8>>, String>,
    ) -> Result<Self, String> {
        if read(super::FILE)?.is_some() {
            return Ok(Self::None);
        }
        if read(membership::FILE)?.is_none() {
            return Ok(Self::Unmanaged);
        }
        let store = read(FILE)?.and_then(|it| Store::decode(&it).ok());
        Ok(store.map_or(Self::None, Self::Of))
    }

    /// Returns whether the evidence concerns the document that the register names. It concerns no
    /// document that the node first learns of after its start, as when it joins.
    pub(super) fn applies(&mut self, facts: &Facts) -> bool {
        let Some(committed) = facts.record.as_ref().and_then(|it| it.committed) else {
            *self = Self::None;
            return false;
        };
        match self {
            Self::None => false,
            Self::Of(store) => store.get(committed).is_some(),
            Self::Unmanaged => true,
        }
    }
}
