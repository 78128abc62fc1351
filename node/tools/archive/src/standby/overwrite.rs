//! Replaces the keys of a standby, even if the old and the new ones do not fit together.
//!
//! New keys first get the room of leftovers. A key that is still refused is deferred to another
//! pass, because later values may shrink. Each pass ends with the large values.

use super::large::LargeValues;
use super::leftovers::Leftovers;
use super::room::{PAUSES_MAX, Room};
use crate::error::Result;
use crate::format::Record;
use crate::io::Io;
use crate::piece::{PIECE_LEN, Piece};
use crate::restore::{Spool, Spooled};
use crate::target::Target;

/// The number of keys between two measurements of the memory.
const STEP_LEN: usize = 1000;

/// Writes all `keys`, and then deletes the remaining `leftovers`.
pub(super) async fn run(
    io: &Io,
    target: &mut Target,
    mut keys: Spool,
    leftovers: Leftovers,
) -> Result<()> {
    let mut large = LargeValues::new(target).await?;
    let mut room = Room::new(target, leftovers).await?;
    let (mut deferred, mut due, mut futile) = (None, usize::MAX, 0);
    loop {
        let input = deferred.as_mut().unwrap_or(&mut keys);
        let (refused, count) = write_whole(io, &mut room, input, &mut large).await?;
        if let Some(done) = deferred.replace(refused) {
            done.delete().await?;
        }
        large.write(&mut room, &mut keys).await?;
        let before = core::mem::replace(&mut due, count + large.len());
        futile = if due < before { 0 } else { futile + 1 };
        match room.refusal.take() {
            _ if due == 0 => return room.finish().await,
            Some(error) if futile >= PAUSES_MAX => return Err(error),
            _ => room.pause().await?,
        }
    }
}

/// Writes the whole keys, and passes the pieces to `large`. Returns the refused keys and their number.
async fn write_whole(
    io: &Io,
    room: &mut Room<'_>,
    keys: &mut Spool,
    large: &mut LargeValues,
) -> Result<(Spool, usize)> {
    let (mut refused, mut count) = (Spool::new(io, PIECE_LEN), 0);
    for chunk in 0..keys.chunks() {
        io.progress("Rebuilding", chunk as u64, keys.chunks() as u64);
        let mut entries = Spooled::parse(&room.target.keep_alive(keys.read(chunk)).await?.into())?;
        for piece in entries.extract_if(.., |it| Piece::parse(&it.payload).is_some()) {
            large.add(room.target, chunk, &piece).await?;
        }
        let runs = entries.chunk_by(|a, b| a.database == b.database);
        for step in runs.flat_map(|it| it.chunks(STEP_LEN)) {
            room.make().await?;
            for it in room.write(step.to_vec()).await? {
                Record::write_key(
                    it.database,
                    &it.key,
                    it.expires,
                    &it.payload,
                    &mut refused.tail,
                );
                count += 1;
            }
            room.target.keep_alive(refused.spill()).await?;
        }
    }
    Ok((refused, count))
}
