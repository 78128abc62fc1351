//! Moves the files of a member that cannot start aside, once its cluster serves all slots.
//!
//! The node itself does not run meanwhile, so it cannot vote, serve or replicate, and the other
//! members treat it as dead. Afterward it starts like a node with a new disk.

use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};

use shoal_autopilot::membership::{ClusterId, Identity, Obstacle, Scope, Standing};
use shoal_config::{Config, options};
use shoal_core::LogLevel;
use shoal_settings::distribution::{Store, StoreError};
use shoal_slots::Instant;

use super::coverage::Coverage;
use super::notice::Notice;
use super::probe::{Findings, Probe};
use super::{FILE, PAUSE_MAX, PAUSE_MIN};
use crate::context::{Context, path_of};
use crate::output::{Id, Output};
use crate::service::{Input, Service};
use crate::settings;

/// The maximum number of renamed copies of each file.
const COPIES_MAX: u32 = 4;

/// The only service of a manager whose node has damaged files.
pub(crate) struct Repair {
    /// The stored cluster ID, unless its file is damaged.
    cluster: Option<ClusterId>,
    /// Whether only the settings are damaged. The node then fetches them, and stays a member.
    keeps_data: bool,
    /// The files that have yet to be renamed.
    paths: VecDeque<String>,
    phase: Phase,
    began: Instant,
    notice: Notice,
}

enum Phase {
    Pausing(Instant),
    Probing(Box<Probe>),
    Surveying(Coverage),
    /// Gives the first of the paths the suffix with this number.
    Renaming(Id, u32),
    Done,
}

impl Repair {
    /// Returns `None` if no file is damaged, or the node has no cluster that it could find again.
    pub(crate) fn new(
        config: &Config,
        is_damaged: bool,
        mut read: impl FnMut(&str) -> Result<Option<Vec<u8>>, String>,
        now: Instant,
    ) -> Option<Self> {
        let [id_path, settings_path] = [FILE, settings::FILE].map(|it| path_of(config, it));
        let id_file = read(&id_path).ok()??;
        let cluster = match Identity::decode(&id_file) {
            Ok(identity) => Some(identity.cluster()?),
            Err(_) if has_later_format(&id_file) => return None,
            Err(_) => None,
        };
        let has_bad_settings = match (read(&settings_path).ok()?).map(|it| Store::decode(&it)) {
            None | Some(Ok(_)) => false,
            Some(Err(StoreError::Damaged)) => true,
            Some(Err(_)) => return None,
        };
        let keeps_data = !is_damaged && cluster.is_some();
        let has_seeds = !config.cluster_seeds().is_empty()
            || !config.read(options::CLUSTER_FOUNDERS).is_empty();
        // nodes.conf is first, so that no crash leaves the old node ID without its data.
        let mut paths = VecDeque::from([
            config.cluster_config_file(),
            path_of(config, "incarnation"),
            config.dbfilename(),
            config.append_only().file,
            config.append_only().directory,
        ]);
        paths.retain(|_| !keeps_data);
        // Without the settings file, a retired one would show that the node has last run unmanaged.
        paths.extend(has_bad_settings.then(|| path_of(config, settings::RETIRED_FILE)));
        // If intact, these files keep the node's passwords, and keep it from founding a cluster.
        paths.extend(has_bad_settings.then_some(settings_path));
        paths.extend(cluster.is_none().then_some(id_path));
        let can_repair = if keeps_data {
            has_bad_settings
        } else {
            has_seeds
        };
        can_repair.then(|| Self {
            cluster,
            keeps_data,
            paths,
            phase: Phase::Pausing(now),
            began: now,
            notice: Notice::default(),
        })
    }

    /// Returns the next phase if the current one has ended, or the reason to try again later.
    fn advance(&mut self, cx: &mut Context, input: &Input) -> Option<Result<Phase, String>> {
        Some(match (&mut self.phase, input) {
            (Phase::Pausing(until), _) if *until <= cx.now && self.keeps_data => {
                Ok(self.rename(cx, 1))
            }
            (Phase::Pausing(until), _) if *until <= cx.now => {
                let text = "This node has damaged files. Once its cluster serves all slots without \
                            it, it moves them aside and joins as a new node. If no other node has \
                            its data, stop it and repair the files";
                self.notice.log_once(cx, LogLevel::Warning, text);
                Ok(Phase::Probing(Box::new(Probe::start(cx, Scope::Sample))))
            }
            (Phase::Probing(probe), _) => {
                let findings = probe.handle(cx, input)?;
                self.witness(&findings)
                    .map(Coverage::new)
                    .map(Phase::Surveying)
            }
            (Phase::Surveying(coverage), _) => {
                coverage.handle(cx, input)?.map(|()| self.rename(cx, 1))
            }
            (&mut Phase::Renaming(rename, number), Input::Saved(id, result)) if rename == *id => {
                match result {
                    Ok(()) => {
                        self.paths.pop_front();
                        Ok(self.rename(cx, 1))
                    }
                    Err(_) if number < COPIES_MAX => Ok(self.rename(cx, number + 1)),
                    Err(error) => Err(format!(
                        "it cannot rename {}: {error}. If there are {COPIES_MAX} earlier copies, \
                         move the files *.damaged-* away",
                        self.paths.front()?
                    )),
                }
            }
            _ => return None,
        })
    }

    /// Returns the address of a member of this node's cluster that reaches a majority.
    fn witness(&self, findings: &Findings) -> Result<SocketAddr, String> {
        let reports = (findings.survey.answers.iter()).filter_map(|it| it.reply.as_ref().ok());
        let mut members = BTreeMap::from_iter(reports.filter_map(|it| match it.standing {
            Standing::Established(id) if it.has_majority => {
                Some((id, findings.contacts.get(&it.node)?.address))
            }
            _ => None,
        }));
        members.retain(|id, _| self.cluster.is_none_or(|own| own == *id));
        match Vec::from_iter(members.into_values())[..] {
            [] => Err("no seed is a member of its cluster with a majority of the voters".into()),
            [only] => Ok(only),
            _ => Err("the seeds lead to several clusters".into()),
        }
    }

    /// Renames the next file, or starts the node if none is left.
    fn rename(&self, cx: &mut Context, number: u32) -> Phase {
        let Some(from) = self.paths.front().cloned() else {
            let text =
                "This node has renamed files to *.damaged-*, and starts again. Run shoal doctor";
            cx.log(LogLevel::Warning, text);
            cx.outbox.push(Output::Repaired);
            return Phase::Done;
        };
        let (id, to) = (cx.outbox.new_id(), format!("{from}.damaged-{number}"));
        cx.outbox.push(Output::Rename { id, from, to });
        Phase::Renaming(id, number)
    }
}

/// Returns whether the cluster ID file has the header of a later release.
fn has_later_format(file: &[u8]) -> bool {
    matches!(
        file.strip_prefix(b"shoal-cluster-id "),
        Some([b'2'..=b'9', b'\n', ..])
    )
}

impl Service for Repair {
    fn handle(&mut self, cx: &mut Context, input: &Input) {
        while let Some(next) = self.advance(cx, input) {
            self.phase = next.unwrap_or_else(|reason| {
                let text = format!("this node keeps its damaged files, because {reason}");
                self.notice.set(cx, Some(Obstacle::fault(text)));
                Phase::Pausing(cx.now + (cx.now.since(self.began) / 8).clamp(PAUSE_MIN, PAUSE_MAX))
            });
        }
    }

    fn timeout(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Pausing(until) => Some(*until),
            Phase::Probing(probe) => probe.timeout(),
            Phase::Surveying(coverage) => coverage.timeout(),
            Phase::Renaming(..) | Phase::Done => None,
        }
    }
}
