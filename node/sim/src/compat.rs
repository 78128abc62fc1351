//! Deprecated items, kept for programs written against earlier versions.

use super::Happening;

impl Happening {
    /// Returns the description without the affected nodes, or `""` if it is not a fixed text.
    #[deprecated(note = "use `Display` of this type or of `shoal_observer::Event`")]
    #[must_use]
    pub const fn phrase(&self) -> &'static str {
        match self {
            Self::Suspected(_) => "suspected by some",
            Self::Failed(_) => "failed, says a majority",
            Self::Recovered(_) => "reachable again",
            Self::Promoted(_) => "primary now",
            Self::Replaced(_) => "no primary any more",
            Self::Well => "all is well: the nodes agree, and replicas are connected",
            Self::Done(_)
            | Self::Refused(..)
            | Self::Noted(..)
            | Self::Stands(_)
            | Self::Voted(_)
            | Self::Served(_) => "",
        }
    }
}
