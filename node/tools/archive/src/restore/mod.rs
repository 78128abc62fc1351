//! Restores the keys of one moment.

mod config;
mod evaluate;
mod load;
mod moment;
mod replica;
mod spool;
mod usage;

use shoal_slots::ReplId;

use crate::archive::Archive;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::io::{Io, suspend};
use crate::libraries::Libraries;
use crate::store::{RETRY_TIMEOUT, Store};
use crate::target::{Locator, Primary, Target};
pub use config::RestoreConfig;
pub(crate) use evaluate::Evaluator;
pub(crate) use load::{Keys, Loader};

pub(crate) async fn run(io: Io, config: RestoreConfig) -> Result<()> {
    let archive = Archive::new(Store::new(&io));
    let (cut, time) = moment::choose(&io, &archive, &config).await?;
    // Detect a wrong address before the long evaluation.
    let mut locator = Locator::new(&io, &config.node, RETRY_TIMEOUT);
    let is_standby = |it: &Primary| it.probe.replication.get("standby").is_some();
    if locator.connect().await?.primaries.iter().any(is_standby) {
        return Err(Error::Unsuitable(
            "The target is a standby. Promote it first, or choose another target".into(),
        ));
    }

    let mut evaluator = Evaluator::new(&io, &archive, &config, time);
    for part in &cut.parts {
        evaluator.add_part(part).await?;
    }
    let Evaluator {
        mut keys,
        mut plan,
        db_max,
        ..
    } = evaluator;
    let libraries = match config.patterns.is_empty() {
        true => archive.libraries_at(&cut).await?,
        false => Libraries::default(),
    };
    plan.libraries = libraries.0.len();
    locator.reset_timeout();
    plan.existing_keys = loop {
        match inspect(locator.connect().await?, db_max).await {
            Ok(count) => break count,
            Err(error) => locator.back_off(error).await?,
        }
    };
    io.emit(Event::Plan(plan));
    suspend().await;

    locator.reset_timeout();
    let mut target = locator.connect().await?;
    let mut written = 0;
    'all: loop {
        let (mut loader, mut histories) = (Loader::new(config.replace), histories_of(&target));
        for number in 0..keys.chunks() {
            let chunk = keys.read(number).await?;
            let mut unconfirmed = Keys::parse(&chunk)?;
            loop {
                let mut result = loader.load(&mut target, &mut unconfirmed).await;
                if result.is_ok() && number + 1 == keys.chunks() {
                    result = finish(&mut target, &libraries, config.replace).await;
                }
                let Err(error) = result else { break };
                locator.back_off(error).await?;
                target = locator.connect().await?;
                let before = core::mem::replace(&mut histories, histories_of(&target));
                if before.iter().any(|it| !histories.contains(it)) {
                    io.notice(
                        "Writing all keys again, because the target has lost a primary".into(),
                    );
                    written += loader.written;
                    continue 'all;
                }
            }
            locator.reset_timeout();
            io.progress("Writing keys", loader.written + loader.kept, plan.keys);
        }
        let written = plan.keys.min(written + loader.written);
        io.emit(Event::Restored {
            written,
            kept: plan.keys - written,
        });
        return Ok(());
    }
}

/// Checks that the target has the database `db_max`, and returns its number of keys.
async fn inspect(mut target: Target, db_max: u32) -> Result<u64> {
    target.check_database(db_max).await?;
    target.count_keys().await
}

fn histories_of(target: &Target) -> Vec<ReplId> {
    target.primaries.iter().map(|it| it.replid).collect()
}

async fn finish(target: &mut Target, archived: &Libraries, replace: bool) -> Result<()> {
    let merge = |current: &Libraries| {
        let (weaker, stronger) = if replace {
            (current, archived)
        } else {
            (archived, current)
        };
        let mut merged = weaker.clone();
        merged.0.extend(stronger.0.clone());
        merged
    };
    if !archived.0.is_empty() {
        target.update_libraries(&merge).await?;
    }
    target.await_replicas().await
}
