//! Checks before the first write whether the source can fit into the target.

use super::database_mode::DatabaseMode;
use super::event::ImportEvent;
use super::source::Source;
use super::target::Target;
use crate::database_map::DatabaseMap;
use crate::io::Io;
use crate::writer::Demand;

/// Fails if the keys certainly do not fit. A server's use of memory proves nothing about another's,
/// so it only decides whether measuring the keys is worth a pass over the source.
///
/// Returns whether a live source was measured, which can take long.
pub(super) async fn check_room(
    io: &Io,
    source: &mut Source,
    target: &mut Target,
    map: &DatabaseMap,
    mode: Option<DatabaseMode>,
) -> Result<bool, String> {
    let report = |event: ImportEvent| io.emit(event.into());
    let mut check = async |demand: Demand| {
        let checked = target.run(async |writer| writer.check_room(&demand).await);
        checked.await.map_err(|error| error.to_string())
    };
    let target_of = |db| match mode {
        // A merge can skip any key of another database.
        Some(DatabaseMode::Merge | DatabaseMode::Skip) if db > 0 => None,
        Some(DatabaseMode::Prefix) => map.target_of(0).ok(),
        _ => map.target_of(db).ok(),
    };
    if let Some(files) = source.files() {
        return check(files.demand().mapped(target_of))
            .await
            .map(|()| false);
    }
    let nodes = source
        .servers()
        .into_iter()
        .flat_map(|(servers, _)| servers.nodes());
    let used = nodes.filter_map(|(_, info)| info.number::<u64>("used_memory"));
    // The margin spares the copy of a full server into an equal one.
    let estimate = used.fold(0, u64::saturating_add) / 5 * 4;
    let fullest = source.databases().into_iter().max_by_key(|(_, keys)| *keys);
    let estimate = Demand::of(fullest.map_or(0, |(db, _)| db), estimate);
    if check(estimate.mapped(target_of)).await.is_ok() {
        return Ok(false);
    }
    report(ImportEvent::PassBegan {
        stage: "measuring",
        total: source.key_count(),
    });
    let mut demand = Demand::default();
    let mut done = 0;
    while let Some(batch) = source.next().await? {
        for entry in &batch.entries {
            demand.add_payload(entry.database, &entry.key, &entry.payload);
        }
        check(demand.mapped(target_of)).await?;
        done += batch.read;
        report(ImportEvent::Advanced(done));
    }
    report(ImportEvent::PassEnded(done));
    source.rewind().map(|()| true)
}
