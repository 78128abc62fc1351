//! The identity of a build.

use core::fmt;

/// The commit that a binary was built from. The default is an unknown commit.
///
/// `Display` has the format of `sha=` in `redis-server --version`.
///
/// ```
/// use shoal_config::Commit;
///
/// assert_eq!(Commit::new("55b13e9a", true).to_string(), "55b13e9a:1");
/// assert_eq!(Commit::default().to_string(), "00000000:0");
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Commit {
    /// The abbreviated hash, or `00000000` if it is unknown.
    pub id: &'static str,
    /// Whether the source had uncommitted changes.
    pub is_dirty: bool,
}

impl Commit {
    /// Creates a commit. An empty `id` means that the commit is unknown.
    #[must_use]
    pub const fn new(id: &'static str, is_dirty: bool) -> Self {
        let id = if id.is_empty() { "00000000" } else { id };
        Self { id, is_dirty }
    }
}

impl Default for Commit {
    fn default() -> Self {
        Self::new("", false)
    }
}

impl fmt::Display for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.id, u8::from(self.is_dirty))
    }
}
