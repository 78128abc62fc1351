//! The text of nodes.conf, in chunks that are shared between saves.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The complete text of nodes.conf, in chunks. Unchanged chunks are shared with the previous save.
/// Saving the file before a failover vote therefore copies little data, even in a large cluster.
#[derive(Clone, Debug, Default)]
pub struct NodesConfText(Vec<Arc<String>>);

impl NodesConfText {
    pub(crate) const fn new(parts: Vec<Arc<String>>) -> Self {
        Self(parts)
    }

    /// Returns the chunks in order. Each chunk consists of whole lines.
    pub fn parts(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.iter().map(|part| part.as_str())
    }

    /// Returns the text as one string.
    #[must_use]
    pub fn concat(&self) -> String {
        self.parts().collect::<Vec<_>>().concat()
    }
}

impl From<String> for NodesConfText {
    fn from(text: String) -> Self {
        Self(Vec::from([Arc::new(text)]))
    }
}
