//! Drills of the shared settings.

use super::shard::{Performed, SHORT_STALL, Shard, check_reply};
use crate::harness::cluster::TIMEOUT;
use crate::harness::run::Run;
use crate::harness::tool::open_session;

/// A deleted user loses its connections even on a node that sees only the user's re-creation.
pub(super) fn recreate_user(run: &mut Run, _: &Shard) -> Performed {
    let (hosts, cluster) = (run.cluster.shuffled(&mut run.draw), &mut run.cluster);
    let [slow, first, second] = [hosts[0], hosts[1], hosts[2]];
    check_reply(cluster, first, "ACL SETUSER recreated reset on >old", "OK")?;
    let session = open_session(&mut cluster.world, slow, &["AUTH recreated old".into()]);
    let session = session.expect("the node runs");
    cluster.world.suspend_data_plane(slow);
    for (host, command) in [
        (first, "ACL DELUSER recreated"),
        (second, "ACL SETUSER recreated on >new"),
    ] {
        run.operator.send(&mut cluster.world, host, command);
        cluster.run_for(SHORT_STALL)?;
    }
    cluster.world.resume_data_plane(slow)?;
    run.advance_until(TIMEOUT, |it| {
        (session.is_open(&it.world)).then(|| format!("a deleted user stays connected to {slow}"))
    })?;
    session.disconnect(&mut run.cluster.world);
    Ok(())
}
