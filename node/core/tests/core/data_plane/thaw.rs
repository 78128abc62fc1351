//! The pause of a managed node's writes after its data plane has not run for a while.

use core::time::Duration;

use shoal_core::{ClientId, ToControl, ToData};

use super::node_login::managed;
use crate::support::Rig;

/// Lets `seconds` pass without timers, and then sends a write. Returns the reply to the resulting
/// message, and the reported gap in seconds.
fn write_after(rig: &mut Rig, client: ClientId, seconds: u64) -> (ToData, u64) {
    rig.now.instant += Duration::from_secs(seconds);
    rig.write(client, b"INCR n\r\n");
    assert_eq!(rig.read(client), "");
    let thaw = rig.messages().into_iter().find_map(|it| match it {
        ToControl::Thawed { at, gap, .. } => Some((ToData::ThawHandled(at), gap.as_secs())),
        _ => None,
    });
    thaw.expect("the data plane reports the thaw")
}

#[test]
fn slow_commands_add_up_but_do_not_starve_writes() {
    let (mut rig, [client]) = managed("cluster-node-timeout 5000").with_clients();
    let (first, _) = write_after(&mut rig, client, 2);
    let (_, gap) = write_after(&mut rig, client, 2);
    assert_eq!(gap, 4);
    rig.control(first);
    rig.expect_output(client, ":1\r\n:2\r\n");
}

#[test]
fn writes_wait_for_a_view_from_after_the_last_long_freeze() {
    let (mut rig, [client, other]) = managed("cluster-node-timeout 5000").with_clients();
    let (first, _) = write_after(&mut rig, client, 6);
    let (second, _) = write_after(&mut rig, client, 6);
    rig.control(first);
    assert_eq!(rig.info(other, "paused_reason"), "outdated_view");
    rig.control(second);
    rig.expect_output(client, ":1\r\n:2\r\n");
}
