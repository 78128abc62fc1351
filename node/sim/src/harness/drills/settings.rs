//! Drills of the shared settings.

use core::time::Duration;

use shoal_simworld::Loss;

use super::shard::{Performed, SHORT_STALL, Shard, check_reply, text};
use crate::harness::cluster::TIMEOUT;
use crate::harness::run::Run;
use crate::harness::tool::{Command, open_session};

/// Every node changes the same user. A change is on all nodes when it is acknowledged, and stays.
pub(super) fn edit_concurrently(run: &mut Run, _: &Shard) -> Performed {
    let (hosts, cluster) = (run.cluster.hosts(), &mut run.cluster);
    let (mut pending, mut passwords) = (Vec::new(), Vec::new());
    for host in &hosts {
        let password = run.draw.below(u32::MAX).to_string();
        let words = ["ACL", "SETUSER", "shared", "on", &format!(">{password}")];
        pending.push((Command::send(&mut cluster.world, *host, &words), password));
    }
    let slow = run.draw.pick(&hosts);
    cluster.world.suspend_data_plane(slow);
    cluster.run_for(SHORT_STALL * 2)?;
    for (command, _) in &mut pending {
        let reply = command.poll(&mut cluster.world);
        ensure!(
            reply.is_none(),
            "a change gets {reply:?} before {slow} has applied it"
        );
    }
    cluster.world.resume_data_plane(slow)?;
    while !pending.is_empty() {
        cluster.run_for(Duration::from_millis(1))?;
        for (mut command, password) in core::mem::take(&mut pending) {
            let Some(result) = command.poll(&mut cluster.world) else {
                pending.push((command, password));
                continue;
            };
            command.close(&mut cluster.world);
            passwords.extend(result.ok().map(|_| password));
            for password in &passwords {
                hosts.iter().try_for_each(|it| {
                    check_reply(cluster, *it, &format!("AUTH shared {password}"), "OK")
                })?;
            }
        }
    }
    ensure!(!passwords.is_empty(), "no change has succeeded");
    Ok(())
}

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

/// Deleting a user closes its connections, and a node that was down never accepts it again.
pub(super) fn revoke_password(run: &mut Run, shard: &Shard) -> Performed {
    let (cluster, primary) = (&mut run.cluster, shard.primary);
    let absent = shard.replicas[0];
    let login = ["AUTH", "revoked", "password"];
    check_reply(cluster, primary, "ACL SETUSER revoked on >password", "OK")?;
    let hosts = cluster.hosts().into_iter();
    let sessions = Vec::from_iter(
        hosts.filter_map(|it| open_session(&mut cluster.world, it, &[login.join(" ")])),
    );
    cluster.crash(absent, Loss::Nothing);
    run.operator
        .send(&mut cluster.world, primary, "ACL DELUSER revoked");
    run.advance_until(TIMEOUT, |cluster| {
        sessions
            .iter()
            .any(|it| it.is_open(&cluster.world))
            .then(|| "a deleted user stays connected".into())
    })?;
    let cluster = &mut run.cluster;
    sessions
        .into_iter()
        .for_each(|it| it.disconnect(&mut cluster.world));
    cluster.start(absent)?;
    let end = cluster.world.now() + cluster.setup.node_timeout();
    while cluster.world.now() < end {
        let replies = cluster.world.send_commands(absent, &[&login]);
        ensure!(
            replies.iter().all(|it| text(it) != "OK"),
            "{absent} accepts a deleted user after its start"
        );
        cluster.run_for(Duration::from_millis(4))?;
    }
    Ok(())
}
