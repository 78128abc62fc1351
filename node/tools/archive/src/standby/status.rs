//! Reads the state of a standby without its archive, and without disturbing its follower.

use core::time::Duration;

use shoal_slots::{Address, SlotSet, UnixMillis};

use super::note::{Compared, Note};
use super::{fence, marker};
use crate::error::Result;
use crate::event::Event;
use crate::io::Io;
use crate::target::Locator;

/// The state of a standby.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StandbyStatus {
    /// The time of the source's state that all complete slots have reached.
    pub applied: Option<UnixMillis>,
    /// The slots that may lack keys, or mix two states. A standalone server has all or none.
    pub incomplete: Box<SlotSet>,
    /// Whether a follower is connected.
    pub has_follower: bool,
    /// Whether a promotion has been decided, and is not finished.
    pub is_promoting: bool,
    /// The evidence that the source has lost its data, if that has stopped the follower.
    pub source_loss: Option<String>,
    /// The start of the last complete comparison with the archive.
    pub compared: Option<UnixMillis>,
    /// Whether that comparison has found a difference.
    pub has_differed: bool,
}

pub(crate) async fn report(io: Io, node: Address) -> Result<()> {
    let target = &mut Locator::new(&io, &node, Duration::ZERO).connect().await?;
    let all = marker::read_all(target).await?;
    let usable = marker::usable_slots(target).await?;
    let mut incomplete = marker::incomplete(&all, target, &usable);
    if target.unsharded.is_none() && !incomplete.is_empty() {
        incomplete = SlotSet::full();
    }
    let compared = Note::COMPARED.read(target).await?;
    let compared = compared.as_deref().and_then(Compared::parse);
    io.emit(Event::Standby(StandbyStatus {
        applied: marker::applied(&all.markers, target, &usable),
        incomplete: Box::new(incomplete),
        has_follower: fence::has_follower(target).await?,
        is_promoting: Note::PROMOTED.read(target).await?.is_some(),
        source_loss: Note::HALTED.read(target).await?,
        compared: compared.map(|last| last.began),
        has_differed: compared.is_some_and(|last| last.has_differed),
    }));
    Ok(())
}
