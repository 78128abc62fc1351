//! The text of a nodes.conf, in parts that it shares with the text of the save before.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A whole file. With a thousand nodes it is long, and each vote changes a few of its bytes: those are all that is copied.
#[derive(Clone, Debug, Default)]
pub struct NodesConfText(Vec<Arc<String>>);

impl NodesConfText {
    pub(crate) const fn new(parts: Vec<Arc<String>>) -> Self {
        Self(parts)
    }

    /// The text from its beginning to its end. Each part consists of whole lines.
    pub fn parts(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.iter().map(|part| part.as_str())
    }

    /// The text in one piece.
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
