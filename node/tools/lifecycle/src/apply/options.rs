//! Compares the options that concern neither the layout nor a credential.

use std::collections::BTreeSet;

use shoal_config::Flags;
use shoal_config::options::{Id, is_local};
use shoal_settings::document::can_share;
use shoal_settings::shoal_acl::Policy;

use super::edit::Edit;
use super::editor::Editor;
use super::running::Running;
use super::{Target, layout};
use crate::error::{Error, refuse};
use crate::io::printable;

/// The options that other modules compare, and two whose values a node derives.
const SPECIAL: [Id; 6] = [
    Id::CLUSTER_AUTH_OTHER_SECRET,
    Id::CLUSTER_AUTH_SECRET,
    Id::REQUIREPASS,
    Id::STANDBY,
    Id::DATABASES,
    Id::DIR,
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

/// The differences between the file's options and the cluster's.
#[derive(Default)]
pub(super) struct Differences {
    pub(super) local: Vec<Edit>,
    pub(super) shared: Vec<Edit>,
    pub(super) needs_restart: Vec<&'static str>,
    pub(super) warnings: Vec<String>,
}

/// `unshared` has the options that this operation has already stopped sharing.
pub(super) fn compare(
    running: &Running<'_>,
    target: &Target,
    unshared: &BTreeSet<Id>,
) -> Result<Differences, Error> {
    let (file, mut found) = (&target.file, Differences::default());
    let editor = Editor::new(Policy::default(), file.catalog.clone());
    check_standby(running, target)?;
    let is_plain = |id: &&Id| !SPECIAL.contains(id) && !layout::OPTIONS.contains(id);
    for &id in file.stated.iter().filter(is_plain) {
        let (name, wanted) = (id.definition().name, file.config.display(id));
        let values = running.data_nodes();
        let values = values.filter_map(|(node, values)| Some((node, values.get(&id)?)));
        let others = Vec::from_iter(values.clone().filter(|it| *it.1 != wanted));
        let Some((_, other)) = others.first() else {
            // An upgrade can bring the option.
            if values.count() == 0 && !file.config.has_default(id) {
                found.needs_restart.push(name);
            }
            continue;
        };
        check_difference(id, other, target)?;
        let is_per_node = is_local(name) || id == Id::PORT;
        if can_share(id) && target.is_before_restart {
            let is_shared = running.shared.as_ref().map(|it| it.contains(&id));
            if is_shared.unwrap_or(!unshared.contains(&id)) {
                found.shared.push(Edit::Unshare(id));
            }
            found.needs_restart.push(name);
        } else if can_share(id) {
            let value = exact_value(id, target);
            editor.check_option(name, &value).map_err(Error::Refused)?;
            found.shared.push(Edit::Share(id, value));
        } else if is_changeable(id) && !target.is_before_restart {
            let nodes = others.iter().map(|(node, _)| node.name()).collect();
            found.local.push(Edit::SetLocal(id, wanted, nodes));
        } else if !is_per_node || others.iter().all(|it| it.1 == *other) {
            // With several other values, each node has one of its own, such as its port.
            found.needs_restart.push(name);
        }
    }
    if !found.local.is_empty() {
        found.warnings.push(
            "The options that are set on single nodes last until a restart. Give each node this file"
                .into(),
        );
    }
    Ok(found)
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
