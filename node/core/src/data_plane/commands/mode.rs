//! The kind of server that a client sees in `HELLO` and `INFO`.

use crate::data_plane::base::Settings;
use crate::data_plane::clients::Flags;

/// The value of `redis_mode`. With `sentinel-port`, it depends on the connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Mode {
    Standalone,
    Cluster,
    Sentinel,
}

impl Mode {
    /// Returns the mode that a client with the flags `caller` sees.
    pub(crate) const fn of(caller: Flags, settings: &Settings) -> Self {
        if caller.contains(Flags::SENTINEL) {
            Self::Sentinel
        } else if settings.cluster_enabled
            && !caller.intersects(Flags::STANDALONE.union(Flags::ONE_SERVER))
        {
            Self::Cluster
        } else {
            Self::Standalone
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Cluster => "cluster",
            Self::Sentinel => "sentinel",
        }
    }
}
