//! Turns synchronous replication on, and waits until every shard commits writes.

use clap::Args;
use shoal_gossip::nodes_conf::NodeLine;
use shoal_observer::{Info, SyncState, SyncStatus};

use super::form::{all, is_down};
use super::member::Member;
use super::voters::propose;
use crate::terminal::plural;

/// The default of `min-sync-replicas`.
const MIN_REPLICAS_DEFAULT: u8 = 1;

/// The options that `shoal create` and `shoal local` share.
#[derive(Args, Clone, Debug)]
pub(crate) struct SyncOptions {
    /// Turn on synchronous replication, so that a failover loses no acknowledged write. Changes the
    /// defaults to two replicas per primary and three voters.
    #[arg(long)]
    pub(crate) sync_replication: bool,
    /// Number of replicas that must store a write before it is acknowledged. If a shard of two
    /// nodes loses one, it stops with 1, and continues on a single copy with 0 [default: 1].
    #[arg(long, value_name = "COUNT", requires = "sync_replication")]
    #[arg(value_parser = clap::value_parser!(u8).range(0..=15))]
    min_sync_replicas: Option<u8>,
}

impl SyncOptions {
    /// Fails if a cluster with `voters` voters could not turn the mode on.
    pub(crate) fn check_voters(&self, voters: usize) -> Result<(), String> {
        match self.sync_replication && voters == 0 {
            true => Err("--sync-replication needs voters. Omit --voters 0".into()),
            false => Ok(()),
        }
    }

    /// Fails if a new shard with `replicas` replicas could never commit a write.
    pub(crate) fn check_replicas(&self, replicas: usize) -> Result<(), String> {
        let min = self.min_sync_replicas.unwrap_or(MIN_REPLICAS_DEFAULT);
        match self.sync_replication {
            true => check_minimum(replicas, min.into()),
            false => Ok(()),
        }
    }

    /// Turns the mode on if the options request it, and waits until every primary commits writes
    /// and every replica has joined its sync set. The mode `optin` is kept.
    pub(crate) async fn apply(
        &self,
        members: &mut [Member],
        print: fn(&str),
    ) -> Result<(), String> {
        let Some(first) = members.first_mut().filter(|_| self.sync_replication) else {
            return Ok(());
        };
        let min = match self.min_sync_replicas {
            Some(min) => Some(min),
            None => (first.option("min-sync-replicas").await).and_then(|it| it.parse().ok()),
        };
        let min = usize::from(min.unwrap_or(MIN_REPLICAS_DEFAULT));
        first.refresh_view().await?;
        let replicas = fewest_replicas(&first.nodes);
        check_minimum(replicas, min)?;
        let set = |name, value| ["CLUSTER", "CONFIG-SET", name, value];
        let min_text = min.to_string();
        if self.min_sync_replicas.is_some() {
            propose(first, &set("min-sync-replicas", &min_text)).await?;
        }
        let is_opt_in = first.option("sync-replication").await.as_deref() == Some("optin");
        if !is_opt_in {
            propose(first, &set("sync-replication", "yes")).await?;
        }
        await_sync_sets(members).await?;
        print(&format!(
            "Synchronous replication is on, with min-sync-replicas {min}."
        ));
        if is_opt_in {
            print(
                "The mode is optin, so only connections that send CLIENT SYNC-REPLICATION ON are \
                 protected. To protect all, run CLUSTER CONFIG-SET sync-replication yes.",
            );
        }
        if let Some(note) = trade_off(replicas, min) {
            print(note);
        }
        Ok(())
    }
}

/// Waits until the primaries with slots report `sync_state:ok`, and their replicas are members.
async fn await_sync_sets(members: &mut [Member]) -> Result<(), String> {
    let is_settled = |info: &Info| {
        SyncStatus::parse(info).is_some_and(|status| match status.state {
            SyncState::NotMember => !status.is_eligible,
            state => matches!(state, SyncState::Ok | SyncState::Member),
        })
    };
    for member in members {
        member.refresh_view().await?;
        let primary = member.myself().map(|line| line.primary.unwrap_or(line.id));
        let mut lines = member.nodes.iter();
        if lines.any(|line| Some(line.id) == primary && !line.slots.is_empty()) {
            let (member, args) = (core::slice::from_mut(member), ["INFO", "replication"]);
            all(member, "sync_state:ok or member", &args, is_settled).await?;
        }
    }
    Ok(())
}

/// Returns the smallest number of running replicas that any primary with slots has.
fn fewest_replicas(view: &[NodeLine]) -> usize {
    let replicas = |primary: &NodeLine| {
        let running = view.iter().filter(|line| !is_down(line));
        running.filter(|it| it.primary == Some(primary.id)).count()
    };
    let owners = view.iter().filter(|line| !line.slots.is_empty());
    owners.map(replicas).min().unwrap_or(0)
}

fn check_minimum(replicas: usize, min: usize) -> Result<(), String> {
    if replicas >= min {
        return Ok(());
    }
    Err(format!(
        "A shard with {} cannot commit writes with min-sync-replicas {min}. Add replicas, or pass \
         --min-sync-replicas {replicas}",
        plural(replicas as u64, "replica", "replicas")
    ))
}

/// Describes the effect of one failure on a shard with `replicas` replicas, if the shard cannot
/// both stay available and keep two copies.
const fn trade_off(replicas: usize, min: usize) -> Option<&'static str> {
    Some(match (replicas, min) {
        (0, _) => "Note: a shard without a replica has a single copy of its data.",
        (1, 0) => {
            "Note: a shard of two nodes continues on a single copy if one fails, and loses data if \
             that copy is lost too. With --min-sync-replicas 1, it stops instead. Three nodes per \
             shard avoid this choice."
        }
        (1, _) => {
            "Note: a shard of two nodes stops serving if one fails, until it has a second copy \
             again. With --min-sync-replicas 0, it continues on a single copy instead. Three nodes \
             per shard avoid this choice."
        }
        _ if replicas == min => {
            "Note: a shard without a spare replica stops serving if any of its nodes fails."
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trade_off_is_stated_unless_a_shard_has_a_spare_replica() {
        assert!(trade_off(1, 1).unwrap().contains("--min-sync-replicas 0"));
        assert!(trade_off(1, 0).unwrap().contains("--min-sync-replicas 1"));
        assert!(trade_off(2, 2).is_some());
        assert_eq!((trade_off(2, 1), trade_off(2, 0)), (None, None));
    }
}
