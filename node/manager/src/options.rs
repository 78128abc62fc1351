//! The options that a managed node needs.

use shoal_config::{Config, options};
use shoal_record::Record;
use shoal_slots::ClusterAuth;

/// The minimum number of founders. They become the first voters.
const FOUNDERS_MIN: usize = 3;

/// Checks that the options of self-management fit together.
///
/// # Errors
/// Returns a message that names the missing or conflicting option.
pub fn check_options(config: &Config) -> Result<(), String> {
    let founders = config.read(options::CLUSTER_FOUNDERS);
    if !config.read(options::CLUSTER_MANAGED) {
        return match (founders.is_empty(), config.read(options::CLUSTER_AUTOPILOT)) {
            (false, _) => Err("cluster-founders needs 'cluster-managed yes'".into()),
            (_, true) => Err("cluster-autopilot needs 'cluster-managed yes'".into()),
            _ => Ok(()),
        };
    }
    let has_secret = config.read(options::CLUSTER_AUTH_SECRET).is_some();
    for (is_met, needed) in [
        (config.cluster_enabled(), "'cluster-enabled yes'"),
        (config.cluster_name().is_some(), "a cluster-name"),
        (
            config.cluster_auth() == ClusterAuth::Require,
            "'cluster-auth require'",
        ),
        (has_secret, "a cluster-auth-secret"),
    ] {
        if !is_met {
            return Err(format!("cluster-managed needs {needed}"));
        }
    }
    if (1..FOUNDERS_MIN).contains(&founders.len()) {
        return Err(format!(
            "cluster-founders needs at least {FOUNDERS_MIN} names"
        ));
    }
    if founders.len() > Record::MAX_VOTERS {
        return Err(format!(
            "cluster-founders takes at most {} names, because the founders become voters",
            Record::MAX_VOTERS
        ));
    }
    let mut listed = founders.iter().enumerate();
    match listed.find(|(index, founder)| founders[..*index].contains(founder)) {
        Some((_, founder)) => Err(format!("cluster-founders lists {} twice", founder.host)),
        None => Ok(()),
    }
}
