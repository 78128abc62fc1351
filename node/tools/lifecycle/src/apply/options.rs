//! Compares the options that concern neither the layout nor a credential.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_config::budget::extra_backlog;
use shoal_config::options::{CLUSTER_NODE_TIMEOUT, Id, is_local};
use shoal_config::{Config, Flags, SetContext, memory};
use shoal_settings::document::can_share;
use shoal_settings::shoal_acl::Policy;

use super::edit::{Edit, shown};
use super::editor::Editor;
use super::file::ports;
use super::running::Running;
use super::{Target, layout, omitted};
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
const TLS_ADVICE: &str = "Nodes with and without tls-cluster cannot reach each other. Stop all \
    nodes before you change it";
/// The values that keep a node from being promoted, or from counting as a copy.
const EXCLUSIONS: [(Id, &[u8]); 3] = [
    (Id::CLUSTER_REPLICA_NO_FAILOVER, b"yes"),
    (Id::REPLICA_PRIORITY, b"0"),
    (Id::SYNC_ELIGIBLE, b"no"),
];
/// The options that name the files from which a node starts.
const DATA_FILES: [Id; 4] = [
    Id::APPENDDIRNAME,
    Id::APPENDFILENAME,
    Id::CLUSTER_CONFIG_FILE,
    Id::DBFILENAME,
];

/// The differences between the file's options and the cluster's.
#[derive(Default)]
pub(super) struct Differences {
    pub(super) local: Vec<Edit>,
    pub(super) shared: Vec<Edit>,
    pub(super) needs_restart: Vec<&'static str>,
    pub(super) warnings: Vec<String>,
    pub(super) unmet: Vec<String>,
    pub(super) unverified: Vec<String>,
}

/// The options that an operation has changed so far, where the nodes cannot show that.
#[derive(Default)]
pub(super) struct Changed {
    pub(super) shared: BTreeSet<Id>,
    pub(super) unshared: BTreeSet<Id>,
}

pub(super) fn compare(
    running: &Running<'_>,
    target: &Target,
    changed: &Changed,
) -> Result<Differences, Error> {
    check_standby(running, target)?;
    for (_, values) in running.data_nodes() {
        let own = |id| values.get(&id).cloned().unwrap_or_default();
        // A line for `tls-port` implies other values, which count as stated too.
        let is_set = |id| target.file.has_line(id) || !target.file.config.has_default(id);
        let stated = |id| target.file.stated_value(id).filter(|_| is_set(id));
        ports::check(|id| stated(id).unwrap_or_else(|| own(id))).map_err(Error::Refused)?;
    }
    let mut found = Differences::default();
    (found.needs_restart).extend(has_other_renames(running, target).then_some("rename-command"));
    let is_plain = |id: &&Id| !SPECIAL.contains(id) && !layout::OPTIONS.contains(id);
    for &id in target.file.stated.iter().filter(is_plain) {
        // Without a report, any option may be shared.
        let is_shared = (running.shared.as_ref())
            .map_or(!changed.unshared.contains(&id), |shared| {
                shared.contains(&id)
            });
        let follows_default = !is_shared && target.file.omitted.contains(&id);
        let values = running
            .data_nodes()
            .filter(|(_, values)| !(follows_default && omitted::has_earlier_default(id, values)));
        let values = values.filter_map(|(node, values)| Some((*node, &values.get(&id)?[..])));
        let option = Comparison {
            id,
            values: values.collect(),
            is_shared,
            is_known: changed.shared.contains(&id),
            running,
            target,
        };
        if option.values.is_empty() {
            // An upgrade can bring the option.
            (found.needs_restart)
                .extend((!target.file.config.has_default(id)).then_some(option.name()));
        } else if id == Id::DIR {
            option.compare_dir(&mut found)?;
        } else if can_share(id) {
            option.compare_shared(&mut found)?;
        } else {
            option.compare_local(&mut found)?;
        }
    }
    if !found.local.is_empty() && !target.is_before_restart {
        found.warnings.push(
            "The options that are set on single nodes last until a restart. Put them into each \
             node's own file too"
                .into(),
        );
    }
    Ok(found)
}

/// Returns whether a node has renamed or removed other commands than the file does.
fn has_other_renames(running: &Running<'_>, target: &Target) -> bool {
    let renames = &target.file.config.directives().renamed_commands;
    let wanted = BTreeSet::from_iter(renamed_commands(renames));
    running.data_nodes().any(|(node, _)| {
        let own = running.renamed.get(&node.id).cloned().unwrap_or_default();
        !own.is_superset(&wanted) || target.file.is_complete && own != wanted
    })
}

/// Returns the original names in `rename-command` lines. The new ones serve as passwords.
pub(super) fn renamed_commands(renames: &[(Vec<u8>, Vec<u8>)]) -> impl Iterator<Item = String> {
    let is_new_name = |name: &[u8]| renames.iter().any(|(_, to)| to.eq_ignore_ascii_case(name));
    let originals = renames.iter().filter(move |(from, _)| !is_new_name(from));
    originals.map(|(from, _)| printable(from).to_ascii_uppercase())
}

/// One option of the file.
struct Comparison<'a> {
    id: Id,
    /// The nodes that know the option, each with its value.
    values: Vec<(&'a Node, &'a [u8])>,
    is_shared: bool,
    /// Whether this operation has shared the file's value.
    is_known: bool,
    running: &'a Running<'a>,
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
            Id::MAXMEMORY_RSS => return memory(value) != memory(&shown),
            // A node lowers the default to fit its limit of open files.
            Id::MAXCLIENTS if !self.is_shared && self.target.file.omitted.contains(&self.id) => {
                return memory(value) > memory(&shown);
            }
            Id::NOTIFY_KEYSPACE_EVENTS => exact_value(self.id, self.target) != shown,
            Id::REPL_BACKLOG_SIZE if value == shown => return self.has_other_backlog(node),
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

    /// Returns whether `node` has a fixed backlog in place of an automatic one, or the reverse.
    /// `CONFIG GET` shows the same size for both, but a node enlarges the automatic one.
    fn has_other_backlog(&self, node: &Node) -> bool {
        let mut config = self.target.file.config.clone();
        let own = self.running.nodes.iter().find(|(it, _)| it.id == node.id);
        if let Some(limit) = own.and_then(|(_, values)| values.get(&Id::MAXMEMORY)) {
            // The node's backlog follows the limit that is in force, which may not be the file's.
            let _ = config.update(&[(b"maxmemory", limit)], SetContext::default());
        }
        let (size, actual) = (config.repl_backlog_size(), node.memory().backlog_size);
        let is_enlarged = actual > size;
        let should_be_enlarged = extra_backlog(&config, node.memory().budget) > 0;
        // Before a restart, only a shared value needs an edit.
        actual > 0
            && is_enlarged != should_be_enlarged
            && config.display(self.id) == Config::new().display(self.id)
            && (self.is_shared || !self.target.is_before_restart)
    }

    /// Returns whether `node` would have another value after a restart with its own file.
    fn would_lose_value(&self, node: &Node) -> bool {
        let mut changes = node.status.restart_changes.iter();
        self.target.file.is_complete
            && !self.target.is_before_restart
            && self.target.file.has_line(self.id)
            && changes.any(|name| name == self.name())
    }

    /// Returns whether a restart with this file is certain to follow, sooner or later.
    const fn is_for_nodes(&self) -> bool {
        self.target.is_before_restart || self.target.file.is_complete
    }

    /// Fails if an omitted line would change the option in a harmful way.
    fn check_omission(&self) -> Result<(), Error> {
        let is_omitted = self.target.file.omitted.contains(&self.id);
        if let Some(harm) = omitted::harm_of_default(self.id).filter(|_| is_omitted) {
            let (name, default) = (self.name(), shown(&self.wanted()));
            refuse!(
                "The file omits {name}, so {harm}. Add a line with the present value, or \
                 '{name} {default}' to change it"
            );
        }
        Ok(())
    }

    /// Records that the option changes only at a restart.
    fn require_restart(&self, found: &mut Differences) {
        let (id, name) = (self.id, self.name());
        found.needs_restart.push(name);
        if !id.definition().is_sensitive() {
            let differs = |node: &Node| {
                let mut values = self.values.iter();
                values.any(|(it, value)| it.id == node.id && self.differs(it, value))
            };
            let old = self.running.shown(id, differs);
            let new = shown(&exact_value(id, self.target));
            (found.warnings).push(format!("{name} changes from {old} to {new} at a restart"));
        }
        if id == Id::TLS_CLUSTER {
            found.warnings.push(TLS_ADVICE.into());
        }
    }

    /// A node shows the absolute path, with all symbolic links resolved.
    fn compare_dir(&self, found: &mut Differences) -> Result<(), Error> {
        let parts = |path: &[u8]| {
            let parts = path.split(|it| *it == b'/');
            let names = parts.filter(|it| !matches!(*it, b"" | b".")).map(Vec::from);
            (path.starts_with(b"/"), Vec::from_iter(names))
        };
        let (wanted, first) = (self.wanted(), self.values[0].1);
        let is_common = self.values.iter().all(|(_, value)| *value == first);
        let has_line = self.target.file.has_line(self.id);
        let is_same = |(_, value): &(&Node, &[u8])| parts(value) == parts(&wanted);
        if self.values.iter().all(is_same) || !has_line && !is_common {
            return Ok(());
        }
        let (old, new) = (self.running.shown(self.id, |_| true), shown(&wanted));
        if !wanted.starts_with(b"/") {
            let text = format!(
                "dir cannot be compared, because the file has no absolute path. The nodes use \
                 {old}. Write that path into the file"
            );
            // The line may have been deleted by mistake.
            if is_common && self.target.file.is_complete {
                refuse!("{text}");
            }
            found.unverified.push(text);
            return Ok(());
        }
        let text = format!(
            "The file has dir {new}, but the nodes use {old}. With another dir, a node restarts \
             without its files. Correct that line, or move the files while the node is stopped"
        );
        if is_common && self.is_for_nodes() {
            refuse!("{text}");
        }
        found.unverified.push(text);
        Ok(())
    }

    fn compare_shared(&self, found: &mut Differences) -> Result<(), Error> {
        let (id, file) = (self.id, &self.target.file);
        let others = self
            .values
            .iter()
            .filter(|(node, value)| self.differs(node, value) || self.would_lose_value(node));
        let others = Vec::from_iter(others.map(|(node, _)| node.name()));
        if others.is_empty() {
            let hides_class = id == Id::NOTIFY_KEYSPACE_EVENTS && self.wanted().contains(&b'A');
            if hides_class && !self.is_known {
                found.unverified.push(format!(
                    "The class n of {0} was not compared, because CONFIG GET hides it beside A. To \
                     be certain of it, send CLUSTER CONFIG-SET {0} '{1}'",
                    self.name(),
                    printable(&exact_value(id, self.target))
                ));
            }
            return Ok(());
        }
        self.check_omission()?;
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
            self.require_restart(found);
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
        // Each node lowers the default to fit that limit, so a refusal of the default is not final.
        if id == Id::MAXCLIENTS && (!self.is_shared || file.omitted.contains(&id)) {
            (found.local).extend(self.is_shared.then_some(Edit::Unshare(id)));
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
            found.unverified.push(format!(
                "{} keeps its own {name} {}. To change that, send it CONFIG SET",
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
        self.check_omission()?;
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
        // While the nodes are being moved to the new name, a complete file stays usable.
        let is_unsafe = self.target.is_before_restart
            || self.is_for_nodes() && others.len() == self.values.len();
        if let Some(text) = renaming
            .as_ref()
            .filter(|_| is_unsafe && !self.omits_own_values())
        {
            refuse!("{text}");
        }
        // Two values usually mean that only some nodes have restarted with the file.
        let may_have_two = id == Id::AVAILABILITY_ZONE || self.values.len() < 3;
        let has_own_values = others.iter().any(|(_, value)| value != other)
            || may_have_two && others.len() < self.values.len();
        if has_own_values && (is_local(name) || id == Id::PORT) {
            if self.target.file.has_line(id) {
                found.unverified.push(format!(
                    "{name} has no effect on the nodes that have a value of their own. Remove that \
                     line, or restart them without theirs"
                ));
            }
            return Ok(());
        }
        found.warnings.extend(renaming);
        self.require_restart(found);
        Ok(())
    }

    /// Returns whether the file omits the option, and the nodes have different values of it.
    fn omits_own_values(&self) -> bool {
        let first = self.values[0].1;
        !self.target.file.has_line(self.id) && self.values.iter().any(|(_, value)| *value != first)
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
        Id::TLS_CLUSTER if target.is_before_restart => refuse!("{TLS_ADVICE}"),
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
