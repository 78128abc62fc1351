//! The commands that the shared settings of a managed cluster turn into writes, or the reverse.

use shoal_keyspace::command::{
    Attributes, CommandFlags, CommandSpec, attributes, find_by_full_name,
};
use shoal_resp::Args;
use shoal_settings::document::Document;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{OwnedRequest, is_word};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::replication::sync::accesses_data;

/// Returns the command whose flags determine the checks of a request.
///
/// An edit only goes to the manager, so it needs no writable primary, and cannot be atomic with
/// other commands. The manager's `APPLY-LIBRARIES` is the write, unless it has nothing to change.
#[inline]
pub(super) fn checked_as(
    plane: &DataPlane,
    caller: Flags,
    spec: &'static CommandSpec,
    args: Args<'_>,
) -> &'static CommandSpec {
    if plane.clients.management.is_none() {
        return spec;
    }
    let named = |name: &str| find_by_full_name(name.as_bytes()).unwrap_or(spec);
    if attributes(spec).contains(Attributes::EDITS_SETTINGS) && plane.clients.forwards_edits(caller)
    {
        return named("cluster|manager");
    }
    if caller.contains(Flags::NODE)
        && args.get(2).is_some_and(|it| is_word(it, "APPLY-LIBRARIES"))
        && spec.number() == named("cluster|manager").number()
        && let Some(Ok(document)) = args.get(3).map(Document::decode)
        && !plane.dataset.functions.are(document.libraries())
    {
        // Unlike `FUNCTION RESTORE`, this write is allowed above `maxmemory`. The document may
        // delete a library, and its size is limited.
        return named("function|flush");
    }
    spec
}

/// Returns whether a transaction may queue a command. `checked` is the result of [`checked_as`].
pub(super) fn may_queue(caller: Flags, spec: &CommandSpec, checked: &CommandSpec) -> bool {
    let forbids = |it: &CommandSpec| it.flags.contains(CommandFlags::NO_MULTI);
    !forbids(spec) && (!forbids(checked) || splits_transaction(caller, spec))
}

/// Returns whether a queued command is an edit by a client of `proxy-port`. It has to split its
/// transaction, because the manager's own commands would wait at a closed gate.
pub(super) fn splits_transaction(caller: Flags, spec: &CommandSpec) -> bool {
    // `CONFIG SET` shares its options on that port.
    let edits = Attributes::EDITS_SETTINGS | Attributes::SECRET_CONFIG_VALUES;
    caller.contains(Flags::ONE_SERVER) && attributes(spec).intersects(edits)
}

/// Checks that no edit precedes an access to data, so that those accesses stay atomic.
pub(super) fn check_edits_come_last(
    caller: Flags,
    transaction: &Transaction,
) -> Result<(), &'static str> {
    let is_edit = |it: &&OwnedRequest| splits_transaction(caller, it.spec);
    let mut later = transaction.commands().skip_while(|it| !is_edit(it));
    let is_late = |it: &OwnedRequest| !is_edit(&it) && accesses_data(it.spec, it.spec.flags);
    match caller.contains(Flags::ONE_SERVER) && later.any(is_late) {
        true => Err(
            "ERR Changes of options, users and libraries must follow all commands that use data",
        ),
        false => Ok(()),
    }
}
