//! Gives a standby the unsharded databases of its source.

use shoal_observer::Info;
use shoal_slots::DatabaseSet;

use crate::error::{Error, Result};
use crate::format::{Cut, Part};
use crate::target::{Primary, Target};

/// Returns whether the standby has slots for exactly the keys of `part`.
pub(super) fn fits(target: &Target, part: &Part) -> bool {
    match target.unsharded {
        Some(_) => part.point.mark.unsharded == target.unsharded,
        None => part.slots.is_full(),
    }
}

/// Fails unless each key has the same slot in the standby as in `cut`. A managed standby is
/// converted, and the error is then temporary.
pub(super) async fn align(target: &mut Target, cut: &Cut) -> Result<()> {
    let Some(part) = cut.parts.iter().find(|it| !fits(target, it)) else {
        return Ok(());
    };
    let is_managed = target.primaries[0]
        .probe
        .cluster
        .get("cluster_membership")
        .is_some();
    // The archiver of an earlier release can mix two settings.
    let is_uniform = cut
        .points()
        .all(|it| it.mark.unsharded == part.point.mark.unsharded);
    let needed = match part.point.mark.unsharded {
        Some(set) if is_managed && is_uniform => return Err(convert(target, set).await),
        Some(set) => format!("a cluster with cluster-unsharded-databases \"{set}\""),
        None => "a standalone server".into(),
    };
    Err(Error::Unsuitable(format!(
        "The standby must be {needed}, like its source"
    )))
}

/// Requests the conversion, which deletes no key. Returns the reason to reconnect or to exit.
async fn convert(target: &mut Target, unsharded: DatabaseSet) -> Error {
    let (list, has_one_shard) = (unsharded.to_string(), target.primaries.len() == 1);
    let mut args = vec![
        "CLUSTER",
        "CONFIG-SET",
        "cluster-unsharded-databases",
        &list,
    ];
    args.extend(has_one_shard.then_some("KEEPKEYS"));
    let args = Vec::from_iter(args.into_iter().map(str::as_bytes));
    let connection = &mut target.primaries[0].connection;
    let setting = format!("cluster-unsharded-databases \"{list}\", like its source");
    let reply = match connection.call(&args).await {
        Ok(_) => return connection.unavailable(&format!("the standby now has {setting}")),
        Err(Error::Refused(_, reply)) => reply,
        Err(error) => return error,
    };
    let advice = if !has_one_shard && reply.contains(" keys ") {
        "Reduce it to one shard with 'CLUSTER CONFIG-SET cluster-autopilot-shards 1' (without the \
         autopilot: 'shoal remove-shard')"
    } else if reply.contains("is unchanged") {
        // The usual cause is a member that is down.
        return connection.unavailable(&format!("the standby needs {setting}. {reply}"));
    } else {
        "Set that with 'shoal shard' or 'shoal unshard'"
    };
    Error::Unsuitable(format!(
        "The standby needs {setting}. {advice}, and run this command again. {}: {reply}",
        connection.address
    ))
}

/// Fails while a primary moves keys to their new slots, because it cannot list a slot meanwhile.
pub(super) async fn check_placed(target: &mut Target) -> Result<()> {
    for Primary { connection, .. } in &mut target.primaries {
        let info = Info::from(&connection.query("INFO cluster").await?);
        if info.get("cluster_placing_keys").is_some() {
            return Err(connection.unavailable("the node is moving keys to their new slots"));
        }
    }
    Ok(())
}
