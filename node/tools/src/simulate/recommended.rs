//! The recommended setup on simulated nodes.

use std::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{SECRET, Scenario};

use crate::recommended::content;

/// The number of nodes that found the cluster.
pub(super) const FOUNDERS: u32 = 3;

/// Makes the nodes of `scenario` load the shipped file, before the scenario's own `config` lines.
pub(super) fn configure(scenario: &mut Scenario, is_sync: bool) -> Result<(), String> {
    let options = &mut scenario.options;
    // This line restores a default that simulated nodes otherwise change.
    let mut conf = String::from("cluster-allow-reads-when-down no\n");
    for line in content(is_sync).lines() {
        // The scenarios derive their waits from the node timeout, so it is a setting of its own.
        if let Some(millis) = line.strip_prefix("cluster-node-timeout ") {
            let millis = millis.parse().map_err(|error| format!("{line}: {error}"))?;
            options.node_timeout = Duration::from_millis(millis);
        } else if !line.is_empty() && !line.starts_with('#') {
            conf.extend([line, "\n"]);
        }
    }
    let founders = Vec::from_iter((0..FOUNDERS).map(|host| HostId(host).to_string())).join(" ");
    options.conf = format!(
        "{conf}cluster-name simulated\ncluster-founders {founders}\ncluster-seeds {founders}\n\
         cluster-auth-secret {SECRET}\n{}",
        options.conf
    );
    scenario.shards = 1;
    Ok(())
}
