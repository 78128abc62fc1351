//! The requests with which a manager exports, edits and applies the document of shared settings.

use std::collections::BTreeSet;

use shoal_acl::audit::Event;
use shoal_acl::{Catalog, Databases, Policy};
use shoal_config::{Config, SetContext, Update, options};
use shoal_keyspace::command::{Attributes, attributes, find_by_full_name};
use shoal_resp::{Args, ReplyWriter, Version};
use shoal_settings::document::{
    Document, EditError, EditHost, EditReply, Libraries, LibraryEdit, Remarks,
};
use shoal_slots::Slot;

use super::config::answer_set;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    Call, DataEvent, Flow, LogLevel, NotApplied, Outbox, Outcome, Reply, SYNTAX,
    driver_option_names,
};
use crate::data_plane::clients::Blocked;
use crate::data_plane::clients::acl::{Credential, check};
use crate::data_plane::clients::management::NOT_MANAGED;
use crate::data_plane::execution::scripts::functions;
use crate::data_plane::workflows::options_changed;
use crate::messages::Ticket;

const LOADING: &str = "LOADING Redis is loading the dataset in memory";

/// `CLUSTER MANAGER EXPORT`.
pub(super) fn export(plane: &mut DataPlane, _: &Call<'_>) -> Outcome {
    if plane.is_loading() {
        return Err(LOADING.into());
    }
    let libraries = functions::sources_by_name(&plane.dataset.functions.libraries);
    let (mut config, view) = (plane.env.config.clone(), &plane.env.view);
    // A cluster that has started unsharded has its number of shards only in the shared settings. If
    // it shares its files anew, their `auto` must not split it.
    if (plane.clients.management.as_ref()).is_some_and(|it| it.settings.options.is_none())
        && config.read(options::CLUSTER_START_UNSHARDED)
        && config.read(options::CLUSTER_AUTOPILOT_SHARDS).is_none()
        && view.databases().unsharded.contains(0)
    {
        let owners = BTreeSet::from_iter(Slot::all().filter_map(|it| Some(view.owner(it)?.id)));
        let count = owners.len().max(1).to_string();
        let shards = (&b"cluster-autopilot-shards"[..], count.as_bytes());
        (config.update(&[shards], SetContext::default())).map_err(|it| it.to_string())?;
    }
    let document = Document::export(plane.registry.access.users(), &config, libraries);
    Ok(Reply::Bulk(document.map_err(|it| it.to_string())?.encode()))
}

/// `CLUSTER MANAGER EDIT document name [arg...]`.
pub(super) fn edit(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    execute_edit(plane, call, &document_of(call)?, 4)
}

/// `CLUSTER MANAGER EDIT-AS document user credential name [arg...]`: like `EDIT`, if the document
/// accepts that login and permits it the command. The users with which this node has admitted the
/// command may be older than the document.
pub(super) fn edit_as(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let (document, name) = (document_of(call)?, call.arg(6).unwrap_or_default());
    let credential = call.arg(5).and_then(Credential::decode).ok_or(SYNTAX)?;
    let mut spec = find_by_full_name(name).ok_or(SYNTAX)?;
    if attributes(spec).contains(Attributes::SETS_OPTIONS) {
        // The client may have sent `CONFIG SET CLUSTER`, which needs no other right.
        spec = find_by_full_name(b"config|set").ok_or(SYNTAX)?;
    }
    let words = spec.name.split('|').map(str::as_bytes);
    let words = Vec::from_iter(words.chain(call.args.iter().skip(7)));
    let (args, count) = (Args::from_slices(&words), plane.env.settings.databases);
    // No edit depends on the selected database.
    let mut databases = (0..count).map(|selected| Databases { selected, count });
    let user = document.user_with(
        call.arg(4).unwrap_or_default(),
        plane.registry.access.users().catalog(),
    );
    if !user
        .filter(|user| credential.is_valid_for(user))
        .is_some_and(|user| databases.any(|it| check(&user, it, spec, args, true, false).is_ok()))
    {
        return Err(format!(
            "NOPERM The shared settings were not changed: another change has revoked this login, \
             or its permission to run the '{}' command",
            spec.name
        ));
    }
    execute_edit(plane, call, &document, 6)
}

/// Executes the edit whose name is the argument at index `start`.
fn execute_edit(
    plane: &mut DataPlane,
    call: &Call<'_>,
    document: &Document,
    start: usize,
) -> Outcome {
    let args = Vec::from_iter(call.args.iter().skip(start + 1));
    match document.edit(&call.arg_lossy(start), &args, &mut Host(plane)) {
        Ok((edited, reply)) => Ok(Reply::Bulks(vec![edited.encode(), reply.encode()])),
        Err(error) => {
            plane
                .clients
                .reply(call.client)
                .error_bytes(error.as_bytes());
            Flow::Next.into()
        }
    }
}

/// `CLUSTER MANAGER APPLY document [version]`: replaces the users, and sets the shared options.
pub(super) fn apply(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    if !plane.env.pending_options.is_empty() {
        // The driver may still refuse an earlier change, whose rollback would undo this one.
        return Flow::Hold.into();
    }
    let (document, mut remarks) = (document_of(call)?, Remarks::default());
    let management = plane.clients.management.as_mut().ok_or(NOT_MANAGED)?;
    let config = &mut plane.env.config;
    let mut changes = document.apply_options(config, &mut remarks);
    if management.refusal.is_some() {
        management.settings.revert_outdated(&mut changes, config);
    }
    let access = &mut plane.registry.access;
    let users = document.users_with(
        access.users().policy(),
        access.users().catalog(),
        &mut remarks,
    );
    if let Some(overrides) = &mut management.settings.overrides {
        let (options, is_starting) = ((&changes.shared, &*config), management.refusal.is_some());
        overrides.update(options, &users, is_starting, &mut plane.outbox);
    }
    management.settings.options = Some(changes.shared);
    management.settings.awaits_libraries = !plane.dataset.functions.are(document.libraries());
    if plane.outbox.audit.selection.is_some() {
        let (old, options) = (access.users(), changes.updates.iter());
        let all = users
            .iter()
            .chain(old.iter().filter(|it| users.get(it.name()).is_none()));
        let changed = all.filter(|it| old.get(it.name()) != users.get(it.name()));
        let names = (options.map(|it| it.id.definition().name.as_bytes().to_vec()))
            .chain(changed.map(|it| [b"user ", it.name()].concat()));
        record_applied(call, &Vec::from_iter(names), &mut plane.outbox);
    }
    let former = access.replace_users(users, call.client, &mut plane.clients, &mut plane.outbox);
    if let Some(before) = former.filter(|_| plane.registry.proxy_queries.has_proxy) {
        let (before, after) = (
            Box::new(before),
            Box::new(plane.registry.access.users().clone()),
        );
        plane
            .outbox
            .push(DataEvent::UsersReplaced { before, after });
    }
    for warning in remarks.warnings {
        let warning = plane.outbox.redaction.text(warning);
        plane.outbox.log(
            LogLevel::Warning,
            format!("Applying the shared settings: {warning}"),
        );
    }
    options_changed(plane, &changes.updates);
    let ticket = plane.outbox.new_ticket();
    plane.clients.block(call.client, Blocked::Driver(ticket));
    continue_apply(plane, ticket, changes.updates, remarks.failures);
    Flow::Stop.into()
}

/// Passes `changes` to the driver, or replies to `APPLY` if none of them concerns the driver.
fn continue_apply(
    plane: &mut DataPlane,
    ticket: Ticket,
    changes: Vec<Update>,
    failures: Vec<String>,
) {
    let names = driver_option_names(&changes, &plane.env.config);
    match &mut plane.clients.management {
        Some(management) if !names.is_empty() => {
            management.settings.applying = Some((ticket, failures));
            plane.env.pending_options.insert(ticket, changes);
            plane
                .outbox
                .push(DataEvent::OptionsChanged { ticket, names });
        }
        _ => answer_apply(plane, ticket, &changes, &failures),
    }
}

/// Handles the driver's result for the options of `APPLY`. Unlike `CONFIG SET`, reverts only the
/// option that has failed, and passes the others to the driver again.
pub(crate) fn options_applied(
    plane: &mut DataPlane,
    ticket: Ticket,
    changes: Vec<Update>,
    mut failures: Vec<String>,
    result: Result<(), NotApplied>,
) {
    let Err(NotApplied { option, reason }) = result else {
        return answer_apply(plane, ticket, &changes, &failures);
    };
    failures.push(format!("option '{option}' ({reason})"));
    // If the driver names an option that has not changed, a retry would fail in the same way.
    let mut suspects = driver_option_names(&changes, &plane.env.config);
    if suspects.contains(&option) {
        suspects = vec![option];
    }
    let is_suspect = |it: &Update| suspects.contains(&it.id.definition().name);
    let (failed, others): (Vec<_>, _) = changes.into_iter().partition(is_suspect);
    plane.env.config.revert(failed.clone());
    options_changed(plane, &failed);
    continue_apply(plane, ticket, others, failures);
}

fn answer_apply(plane: &mut DataPlane, ticket: Ticket, changes: &[Update], failures: &[String]) {
    let mut reply = Vec::new();
    let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
    if failures.is_empty() {
        writer.ok();
    } else {
        let failures = failures.join(", ");
        writer.error(&format!(
            "PARTIAL This node has applied all shared settings but {failures}"
        ));
    }
    answer_set(
        ticket,
        reply,
        changes,
        &plane.env.settings,
        &mut plane.outbox,
    );
}

/// `CLUSTER MANAGER APPLY-LIBRARIES document [version]`: replaces the libraries of a primary.
pub(super) fn apply_libraries(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let document = document_of(call)?;
    if plane.is_replica() {
        return Err("READONLY A replica receives the shared libraries from its primary".into());
    }
    if plane.is_loading() {
        return Err(LOADING.into());
    }
    if plane.persistence.lost_data.is_lost() {
        // A write would begin a history that the replicas, which may have newer data, do not share.
        return Err("TRYAGAIN This primary is waiting for the offsets of its replicas".into());
    }
    if !plane.dataset.functions.are(document.libraries()) {
        functions::replace_all(plane, call.client, document.libraries())?;
        record_applied(call, &[b"libraries".to_vec()], &mut plane.outbox);
    }
    if let Some(management) = &mut plane.clients.management {
        management.settings.awaits_libraries = false;
    }
    Ok(Reply::Ok)
}

/// Records in the audit log that a document has changed `names` on this node.
fn record_applied(call: &Call<'_>, names: &[Vec<u8>], outbox: &mut Outbox) {
    if !names.is_empty() {
        let version = call.arg_i64(call.args.len() - 1).unwrap_or(0);
        let origin = format!("shared settings, version {version}");
        outbox.record(|| {
            Event::settings(names.iter().map(Vec::as_slice)).with_origin(origin.as_bytes())
        });
    }
}

fn document_of(call: &Call<'_>) -> Result<Document, String> {
    Document::decode(call.arg(3).ok_or(SYNTAX)?).map_err(|error| format!("ERR {error}"))
}

/// This node as the place where an edit is executed.
struct Host<'a>(&'a mut DataPlane);

impl EditHost for Host<'_> {
    fn config(&self) -> &Config {
        &self.0.env.config
    }

    fn policy(&self) -> Policy {
        self.0.registry.access.users().policy()
    }

    fn catalog(&self) -> Catalog {
        self.0.registry.access.users().catalog().clone()
    }

    fn compile(
        &mut self,
        edit: LibraryEdit,
        args: &[&[u8]],
        libraries: &mut Libraries,
    ) -> Result<EditReply, EditError> {
        let name = functions::change_copy(self.0, edit, args, libraries).map_err(EditError::new)?;
        Ok(name.map_or(EditReply::Ok, EditReply::Name))
    }
}
