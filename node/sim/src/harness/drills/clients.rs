//! Drills of subscribers.

use shoal_simnet::HostId;
use shoal_simworld::SimError;
use shoal_slots::Slot;

use super::shard::{Performed, SHORT_STALL, Shard, check_reply, text};
use crate::harness::run::Run;
use crate::harness::tool::open_session;

/// A message reaches each node once, and that of a shard channel each node of the shard.
pub(super) fn publish(run: &mut Run, shard: &Shard) -> Performed {
    let (channel, primary) = channel_of(run, shard)?;
    let cluster = &mut run.cluster;
    for (prefix, hosts) in [("", cluster.hosts()), ("S", cluster.shard_of(primary))] {
        let subscribe = [format!("{prefix}SUBSCRIBE {channel}")];
        let sessions = Vec::from_iter(
            hosts
                .iter()
                .filter_map(|it| Some((it, open_session(&mut cluster.world, *it, &subscribe)?))),
        );
        check_reply(
            cluster,
            primary,
            &format!("{prefix}PUBLISH {channel} news"),
            "1",
        )?;
        cluster.run_for(SHORT_STALL)?;
        for (host, mut session) in sessions {
            let pushes = core::iter::from_fn(|| session.poll_reply(&mut cluster.world));
            let count = pushes.filter(|it| text(it).ends_with("news")).count();
            session.disconnect(&mut cluster.world);
            ensure!(
                count == 1,
                "{prefix}PUBLISH has reached {host} {count} times"
            );
        }
    }
    Ok(())
}

/// Returns a shard channel and its primary. It has the slot of its name even in an unsharded database.
fn channel_of(run: &Run, shard: &Shard) -> Result<(String, HostId), SimError> {
    let channel = shard.key("channel");
    let owner = run
        .cluster
        .world
        .owner_of_slot(Slot::of_key(channel.as_bytes()));
    Ok((channel, owner.ok_or(SimError::TimedOut)?))
}
