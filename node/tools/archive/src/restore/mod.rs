//! Restores the keys of one moment.

mod config;
mod evaluate;
mod latest;
mod load;
mod moment;
mod pager;
mod spool;
mod usage;

use crate::archive::Archive;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::io::{Io, suspend};
use crate::libraries::Libraries;
use crate::store::Store;
use crate::target::Target;
use crate::writer::{Copied, WriteConfig, Writer};
pub use config::RestoreConfig;
pub(crate) use evaluate::Evaluator;
pub(crate) use load::Spooled;
pub(crate) use spool::Spool;

pub(crate) async fn run(io: Io, config: RestoreConfig) -> Result<()> {
    let archive = Archive::new(Store::new(&io));
    let (cut, time, head) = moment::choose(&io, &archive, &config).await?;
    // Detect a wrong address before the long evaluation.
    let mut writer = Writer::new(&io, WriteConfig::new(config.node.clone()));
    writer.config_mut().piece_len = config.piece_len;
    writer.config_mut().extensions = config.extensions.clone();
    if writer.retry(async |it| Ok(it.has_standby())).await? {
        return Err(Error::Unsuitable(
            "The target is a standby. Promote it first, or choose another target".into(),
        ));
    }
    // The writer follows the failovers of a standalone server, and so also leaves a named replica.
    if writer.retry(async |it| Ok(it.unsharded.is_none())).await?
        && let [primary] = &writer.primaries()[..]
        && *primary != config.node
    {
        let text = format!("{} is a replica of {primary}", config.node);
        if config.replace {
            let advice = "To overwrite keys, specify that primary";
            return Err(Error::Unsuitable(format!("{text}. {advice}")));
        }
        io.notice(format!("{text}, which receives the keys"));
    }
    // No comparison follows, so no failover may go unnoticed.
    let has_ids = async |it: &mut Target| Ok(it.primaries.iter().all(|it| it.probe.mark.is_some()));
    if !writer.retry(has_ids).await? {
        let text = "The target's INFO has no replication ID";
        return Err(Error::Unsuitable(text.into()));
    }

    if config.until.is_none() && !config.accepts_loss {
        latest::check(&io, &archive, &head, &config).await?;
    }
    let mut evaluator = Evaluator::new(&io, &archive, &config, time);
    for part in &cut.parts {
        evaluator.add_part(part).await?;
    }
    let Evaluator {
        keys,
        mut plan,
        db_max,
        demand,
        ..
    } = evaluator;
    let libraries = match config.patterns.is_empty() {
        true => archive.libraries_at(&cut).await?,
        false => Libraries::default(),
    };
    plan.libraries = libraries.0.len();
    let conflicts = async |it: &mut Target| it.count_conflicts(&libraries).await;
    plan.conflicting_libraries = writer.retry(conflicts).await?;
    plan.existing_keys = writer.retry(async |it| inspect(it, db_max).await).await?;
    // A kept key can be smaller than the archived one.
    if config.replace || plan.existing_keys == 0 {
        writer.check_room(&demand).await?;
    }
    writer.config_mut().verifies_kept = plan.existing_keys == 0 && !config.keep;
    io.emit(Event::Plan(plan));
    suspend().await;

    let (mut keys, libraries) = (Spooled::new(&io, keys, plan.keys), libraries.codes());
    let Copied { written, kept } = keys.copy(&mut writer, &libraries, config.replace).await?;
    io.emit(Event::Restored { written, kept });
    Ok(())
}

/// Checks that the target has the database `db_max`, and returns its number of keys.
async fn inspect(target: &mut Target, db_max: u32) -> Result<u64> {
    target.check_database(db_max).await?;
    target.count_keys().await
}
