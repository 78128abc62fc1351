//! Deprecated items, kept so that existing programs compile.

use core::time::Duration;

use crate::{HostId, Network};

impl<P> Network<P> {
    #[doc(hidden)]
    #[deprecated = "renamed to `set_granularity`"]
    pub fn set_grain(&mut self, granularity: Duration) {
        self.set_granularity(granularity);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `is_partitioned`"]
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.is_partitioned()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `can_communicate`"]
    #[must_use]
    pub fn joins(&self, one: HostId, other: HostId) -> bool {
        self.can_communicate(one, other)
    }
}
