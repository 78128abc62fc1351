//! Compares the options that concern neither the layout nor a credential.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_config::options::{CLUSTER_NODE_TIMEOUT, Id, is_local};
use shoal_config::{Flags, SetContext, memory};
use shoal_settings::document::can_share;
use shoal_settings::shoal_acl::Policy;

use super::edit::Edit;
use super::editor::Editor;
use super::running::Running;
use super::{Target, layout};
use crate::cluster::Node;
use crate::error::{Error, refuse};
use crate::io::printable;

/// The options that other modules compare, and one whose value a node derives.
const SPECIAL: [Id; 5] = [
    Id::CLUSTER_AUTH_OTHER_SECRET,
    Id::CLUSTER_AUTH_SECRET,
    Id::REQUIREPASS,
    Id::STANDBY,
    Id::DATABASES,
];
/// The parts of the names of the options that say where a node is, and how to connect to it.
const CONNECTION_PARTS: [&str; 7] = [
    "-announce",
    "-host",
    "-path",
    "-port",
    "-zone",
    "bind",
    "tls-",
];

const NODE_TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// The values that keep a node from being promoted, or from counting as a copy.
const EXCLUSIONS: [(Id, &[u8]); 3] = [
    (Id::CLUSTER_REPLICA_NO_FAILOVER, b"yes"),
    (Id::REPLICA_PRIORITY, b"0"),
    (Id::SYNC_ELIGIBLE, b"no"),
];
/// The options that name the files from which a node starts.
const DATA_FILES: [Id; 5] = [
    Id::APPENDDIRNAME,
    Id::APPENDFILENAME,
    Id::CLUSTER_CONFIG_FILE,
    Id::DBFILENAME,
    Id::DIR,
];

/// The differences between the file's options and the cluster's.
#[derive(Default)]
pub(super) struct Differences {
    pub(super) local: Vec<Edit>,
    pub(super) shared: Vec<Edit>,
    pub(super) needs_restart: Vec<&'static str>,
    pub(super) warnings: Vec<String>,
    pub(super) unmet: Vec<String>,
}

/// `unshared` has the options that this operation has already stopped sharing.
pub(super) fn compare(
    running: &Running<'_>,
    target: &Target,
    unshared: &BTreeSet<Id>,
) -> Result<Differences, Error> {
    check_standby(running, target)?;
    let mut found = Differences::default();
    let is_plain = |id: &&Id| !SPECIAL.contains(id) && !layout::OPTIONS.contains(id);
    for &id in target.file.stated.iter().filter(is_plain) {
        let values = running.data_nodes();
        let values = values.filter_map(|(node, values)| Some((*node, &values.get(&id)?[..])));
        let option = Comparison {
            id,
            values: values.collect(),
            // Without a report, any option may be shared.
            is_shared: (running.shared.as_ref())
                .map_or(!unshared.contains(&id), |it| it.contains(&id)),
            target,
        };
        if option.values.is_empty() {
            // An upgrade can bring the option.
            (found.needs_restart)
                .extend((!target.file.config.has_default(id)).then_some(option.name()));
        } else if can_share(id) {
            option.compare_shared(&mut found)?;
        } else {
            option.compare_local(&mut found)?;
        }
    }
    if !found.local.is_empty() && !target.is_before_restart {
        found.warnings.push(
            "The options that are set on single nodes last until a restart. Give each node this file"
                .into(),
        );
    }
    Ok(found)
}

/// One option of the file.
struct Comparison<'a> {
    id: Id,
    /// The nodes that know the option, each with its value.
    values: Vec<(&'a Node, &'a [u8])>,
    is_shared: bool,
    target: &'a Target,
}

impl Comparison<'_> {
    fn name(&self) -> &'static str {
        self.id.definition().name
    }

    fn wanted(&self) -> Vec<u8> {
        self.target.file.config.display(self.id)
    }

    /// Returns whether `node`, which shows `value`, lacks the file's value.
    fn differs(&self, node: &Node, value: &[u8]) -> bool {
        let (config, shown) = (&self.target.file.config, self.wanted());
        let failure = node.cluster_info("cluster_settings_error");
        // The node keeps its value if it cannot put the shared one into effect.
        if failure.is_some_and(|it| it.contains(&format!("'{}'", self.name()))) {
            return true;
        }
        // In these cases, `CONFIG GET` shows the same text for different values.
        let may_differ = match self.id {
            // A node shows the absolute path. Only a coming restart makes a difference dangerous.
            Id::DIR => {
                let parts = |path: &[u8]| {
                    let parts = path.split(|it| *it == b'/');
                    Vec::from_iter(parts.filter(|it| !matches!(*it, b"" | b".")).map(Vec::from))
                };
                let is_common = self.values.iter().all(|it| it.1 == value);
                return self.target.is_before_restart
                    && is_common
                    && shown.starts_with(b"/")
                    && parts(&shown) != parts(value);
            }
            Id::MAXMEMORY_RSS => return memory(value) != memory(&shown),
            Id::NOTIFY_KEYSPACE_EVENTS => exact_value(self.id, self.target) != shown,
            Id::REPL_BACKLOG_SIZE => {
                !config.has_default(self.id)
                    && node.memory().backlog_size > config.repl_backlog_size()
            }
            _ => false,
        };
        // `CONFIG SET` raises some values that a file may have to a minimum.
        let is_raised = || {
            let mut config = config.clone();
            let updated = config.update(&[(self.name().as_bytes(), &shown)], SetContext::default());
            updated.is_ok() && config.display(self.id) == value
        };
        value != shown && !is_raised()
            || may_differ && !self.is_shared && !self.target.is_before_restart
    }

    fn compare_shared(&self, found: &mut Differences) -> Result<(), Error> {
        let (id, file) = (self.id, &self.target.file);
        let others = self
            .values
            .iter()
            .filter(|(node, value)| self.differs(node, value));
        let others = Vec::from_iter(others.map(|(node, _)| node.name()));
        if others.is_empty() {
            return Ok(());
        }
        // A cluster that this value breaks could not commit the correction.
        if id == Id::CLUSTER_NODE_TIMEOUT
            && file.config.read(CLUSTER_NODE_TIMEOUT) < NODE_TIMEOUT_MIN
        {
            refuse!(
                "cluster-node-timeout is in milliseconds. Below {}, the nodes would take each other \
                 for dead",
                NODE_TIMEOUT_MIN.as_millis()
            );
        }
        if self.target.is_before_restart {
            found
                .shared
                .extend(self.is_shared.then_some(Edit::Unshare(id)));
            found.needs_restart.push(self.name());
            return Ok(());
        }
        let (value, editor) = (
            exact_value(id, self.target),
            Editor::new(Policy::default(), file.catalog.clone()),
        );
        editor
            .check_option(self.name(), &value)
            .map_err(Error::Refused)?;
        // Only a node knows its limit on descriptors. It refuses this before the value is committed.
        if id == Id::MAXCLIENTS && !self.is_shared {
            found.local.push(Edit::SetLocal(id, value.clone(), others));
        }
        found.shared.push(Edit::Share(id, value));
        Ok(())
    }

    fn compare_local(&self, found: &mut Differences) -> Result<(), Error> {
        let (id, name, wanted) = (self.id, self.name(), self.wanted());
        let is_excluding = |value: &[u8]| EXCLUSIONS.contains(&(id, value));
        let (kept, others): (Vec<_>, Vec<_>) = (self.values.iter().copied())
            .filter(|(node, value)| self.differs(node, value))
            .partition(|(_, value)| is_excluding(value));
        if kept.len() == self.values.len() {
            found.unmet.push(format!(
                "Every node has a {name} that excludes it from failovers. Change it with CONFIG SET"
            ));
        }
        for (node, value) in kept {
            (found.warnings).push(format!(
                "{} keeps its own {name} {}",
                node.name(),
                printable(value)
            ));
        }
        let Some((_, other)) = others.first() else {
            return Ok(());
        };
        if is_excluding(&wanted) {
            refuse!(
                "With {name} {} on all nodes, no replica could take over. Apply a file without that \
                 line, and set the option on single nodes",
                printable(&wanted)
            );
        }
        check_difference(id, other, self.target)?;
        // A node that restarts with `appendonly yes` ignores its snapshot, so it needs an AOF first.
        let is_urgent = id == Id::APPENDONLY && wanted == b"yes";
        if is_changeable(id) && (is_urgent || !self.target.is_before_restart) {
            let nodes = others.iter().map(|(node, _)| node.name()).collect();
            found.local.push(Edit::SetLocal(id, wanted, nodes));
            return Ok(());
        }
        let renaming = DATA_FILES.contains(&id).then(|| {
            format!("With another {name}, a node restarts without its files. Move them while it is stopped")
        });
        if let Some(text) = renaming.as_ref().filter(|_| self.target.is_before_restart) {
            refuse!("{text}");
        }
        // Two values usually mean that only some nodes have restarted with the file.
        let may_have_two = id == Id::AVAILABILITY_ZONE || self.values.len() < 3;
        let has_own_values = others.iter().any(|(_, value)| value != other)
            || may_have_two && others.len() < self.values.len();
        if has_own_values && (is_local(name) || id == Id::PORT) {
            return Ok(());
        }
        found.warnings.extend(renaming);
        found.needs_restart.push(name);
        Ok(())
    }
}

/// Returns whether an option that is not shared is set on running nodes. A wrong address or
/// certificate would disconnect all of them at once, whereas a rolling restart stops at the first.
fn is_changeable(id: Id) -> bool {
    let option = id.definition();
    !(option.flags.contains(Flags::IMMUTABLE)
        || option.flags.contains(Flags::PROTECTED)
        || id == Id::PORT
        || id == Id::CLUSTER_AUTH
        || CONNECTION_PARTS.iter().any(|it| option.name.contains(it)))
}

/// Returns the file's value in a form that loses nothing, unlike that of `CONFIG GET`.
fn exact_value(id: Id, target: &Target) -> Vec<u8> {
    let config = &target.file.config;
    match id {
        Id::NOTIFY_KEYSPACE_EVENTS => config.notify_keyspace_events(),
        Id::REPL_BACKLOG_SIZE if config.has_default(id) => b"auto".into(),
        _ => config.display(id),
    }
}

/// Refuses the differences that no sequence of restarts resolves.
fn check_difference(id: Id, running: &[u8], target: &Target) -> Result<(), Error> {
    match id {
        Id::CLUSTER_NAME => refuse!(
            "The file is for the cluster '{}', but this cluster is '{}'",
            printable(&target.file.config.display(id)),
            printable(running)
        ),
        Id::TLS_CLUSTER if target.is_before_restart => refuse!(
            "Nodes with and without tls-cluster cannot reach each other. Stop all nodes before you \
             change it"
        ),
        _ => Ok(()),
    }
}

/// A file neither creates nor promotes a standby, because each needs checks of the data.
fn check_standby(running: &Running<'_>, target: &Target) -> Result<(), Error> {
    let id = Id::STANDBY;
    let was_promoted = running.overridden.contains(&id)
        || (running.shared.as_ref()).is_some_and(|it| it.contains(&id));
    match (&*running.text(id), target.file.stated_value(id).as_deref()) {
        ("yes", Some(b"no")) => refuse!(
            "Promote the standby first, with shoal restore --promote. Otherwise each node would \
             begin to accept writes at its next restart"
        ),
        ("no", Some(b"yes")) if !was_promoted => refuse!(
            "A running cluster cannot become a standby, because its data would be replaced. Start \
             a new cluster"
        ),
        _ => Ok(()),
    }
}
