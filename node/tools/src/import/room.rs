//! Checks before the first write whether the source can fit into the target.

use shoal_archive::writer::Demand;

use super::Conflicts;
use super::entry::Databases;
use super::report::bar;
use super::source::Source;
use super::target::Target;

/// Fails if the keys certainly do not fit. A server's use of memory proves nothing about another's,
/// so it only decides whether measuring the keys is worth a pass over the source.
pub(super) async fn check(
    source: &mut Source,
    target: &mut Target,
    conflicts: &Conflicts,
    mode: Option<Databases>,
) -> Result<(), String> {
    let map = conflicts.database_map()?;
    let target_of = |db| match mode {
        // A merge can skip any key of another database.
        Some(Databases::Merge | Databases::Skip) if db > 0 => None,
        Some(Databases::Prefix) => map.target_of(0).ok(),
        _ => map.target_of(db).ok(),
    };
    let mut check = async |demand: Demand| {
        let checked = target.run(async |it| it.check_room(&demand).await).await;
        checked.map_err(|error| error.to_string())
    };
    let nodes = match source {
        Source::File(file) => return check(file.demand.mapped(target_of)).await,
        Source::Servers(servers, ..) => servers.nodes().iter(),
    };
    let used = nodes.filter_map(|it| it.1.number::<u64>("used_memory"));
    // The margin spares the copy of a full server into an equal one.
    let estimate = used.fold(0, u64::saturating_add) / 5 * 4;
    let fullest = source.databases().into_iter().max_by_key(|it| it.1);
    let estimate = Demand::of(fullest.map_or(0, |it| it.0), estimate);
    if check(estimate.mapped(target_of)).await.is_ok() {
        return Ok(());
    }
    let (mut demand, bar) = (Demand::default(), bar("measuring", source.key_count()));
    while let Some(batch) = source.next().await? {
        for entry in &batch.entries {
            demand.add_payload(entry.database, &entry.key, &entry.payload);
        }
        check(demand.mapped(target_of)).await?;
        bar.inc(batch.read);
    }
    bar.finish_and_clear();
    source.rewind(false).await.map(drop)
}
