//! The stored part of a large value of any type.

use shoal_resp::Args;

use super::entries::Entries;
use super::list::List;
use super::members::Members;
use super::resident::Resident;
use super::text::Text;
use crate::error::Result;
use crate::piece::{Cutter, Kind, Piece};

/// The key exists in memory for as long as the value does, and has its TTL. For a string or a list,
/// that key is only a placeholder.
#[derive(Clone)]
pub(super) enum Large {
    Text(Text),
    List(List),
    Members(Members),
    Entries(Entries),
}

impl Large {
    pub(super) fn new(kind: Kind) -> Self {
        match kind {
            Kind::Text => Self::Text(Text::default()),
            Kind::List => Self::List(List::default()),
            Kind::Set | Kind::Zset | Kind::Hash => Self::Members(Members::new(kind)),
            Kind::Entries | Kind::StreamState => Self::Entries(Entries::default()),
        }
    }

    pub(super) async fn receive(&mut self, piece: Piece<'_>, key: &mut Resident<'_>) -> Result<()> {
        match self {
            Self::Text(_) | Self::List(_) if piece.is_last => key.call("SET", &[b""]).map(drop),
            Self::Members(it) if piece.is_last => it.refill(key).await,
            Self::Text(it) => it.receive(piece.body, key.shelf).await,
            Self::List(it) => it.receive(piece.body, key.shelf).await,
            Self::Members(it) => it.receive(piece.body, key.shelf).await,
            Self::Entries(it) => it.receive(piece.kind, piece.body, key).await,
        }
    }

    /// Executes a command of `window`, or returns `false` if it needs the whole value.
    pub(super) async fn apply(
        &mut self,
        name: &str,
        args: Args<'_>,
        window: &[u8],
        key: &mut Resident<'_>,
    ) -> Result<bool> {
        match self {
            Self::Text(it) => it.apply(name, args, key.shelf).await,
            Self::List(it) => it.apply(name, args, key.shelf).await,
            Self::Members(it) => it.apply(name, args, window, key).await,
            Self::Entries(it) => it.apply(name, args, key).await,
        }
    }

    /// Moves the next elements to `cutter`. At the end, deletes the key and returns `false`.
    pub(super) async fn drain(
        &mut self,
        cutter: &mut Cutter,
        key: &mut Resident<'_>,
    ) -> Result<bool> {
        let has_more = match self {
            Self::Text(it) => it.drain(cutter, key.shelf).await?,
            Self::List(it) => it.drain(cutter, key.shelf).await?,
            Self::Members(it) => it.drain(cutter, key).await?,
            Self::Entries(it) => it.drain(cutter, key).await?,
        };
        if !has_more {
            cutter.end();
            key.call("UNLINK", &[])?;
            key.replica.reclaim();
        }
        key.shelf.sweep().await.map(|()| has_more)
    }
}
