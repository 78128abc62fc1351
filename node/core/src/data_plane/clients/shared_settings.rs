//! The clients' part of the shared settings: which commands go to the manager instead of changing
//! this node.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use shoal_config::options::Id;
use shoal_config::{Config, Update};
use shoal_settings::document::{EditError, OptionChanges, is_always_shared};

use super::management::NOT_MANAGED;
use super::next_start::NextStart;
use super::overrides::Overrides;
use super::room::LISTENING;
use super::{Blocked, Clients, Flags};
use crate::data_plane::base::{Call, ClientId, Flow, Followup, Outbox, Outcome};
use crate::management::{Login, ManagerCommand};
use crate::messages::Ticket;

/// The register that names the committed document.
const REGISTER: &str = "settings";

/// The state of the shared settings on a managed node.
#[derive(Debug, Default)]
pub(crate) struct SharedSettings {
    /// The options of the last applied document. `None` before the first document.
    pub(crate) options: Option<BTreeSet<Id>>,
    /// The first change of each option that documents have made during the current refusal of
    /// clients.
    pub(super) tentative: Vec<Update>,
    /// The `APPLY` that waits for the driver, and its failures so far.
    pub(crate) applying: Option<(Ticket, Vec<String>)>,
    /// Present once the users of the node's files are loaded.
    pub(crate) overrides: Option<Overrides>,
    /// Present if the driver watches the configuration file.
    pub(crate) next_start: Option<NextStart>,
    /// Whether the last document had other libraries than this node, and `APPLY-LIBRARIES` has not
    /// followed. A replica gets that request only after its promotion.
    pub(crate) awaits_libraries: bool,
    /// The clients that wait for the reply to an edit.
    editors: BTreeMap<Ticket, Editor>,
}

#[derive(Debug)]
struct Editor {
    client: ClientId,
    /// Whether the client has lost its login, and is closed after the reply.
    is_revoked: bool,
}

impl SharedSettings {
    /// Reverts the options that only an earlier document of the current refusal has set, and adds
    /// them to `changes`. A starting node first applies its stored document, which may be outdated.
    pub(crate) fn revert_outdated(&mut self, changes: &mut OptionChanges, config: &mut Config) {
        for update in &changes.updates {
            if self.tentative.iter().all(|it| it.id != update.id) {
                self.tentative.push(update.clone());
            }
        }
        let is_unset = |it: &mut Update| !changes.shared.contains(&it.id);
        let outdated = Vec::from_iter(self.tentative.extract_if(.., is_unset));
        config.revert(outdated.clone());
        changes.updates.extend(outdated);
    }

    /// Forgets the edit that the manager has answered, and closes a client that has lost its user.
    pub(crate) fn handle_answered(&mut self, ticket: Ticket, outbox: &mut Outbox) {
        if let Some(editor) = self.editors.remove(&ticket).filter(|it| it.is_revoked) {
            outbox.then(Followup::CloseAfterReply(editor.client));
        }
    }

    pub(super) fn handle_closed(&mut self, client: ClientId) {
        self.editors.retain(|_, editor| editor.client != client);
    }
}

impl Clients {
    /// Returns whether the users and libraries belong to the cluster instead of this node.
    pub(crate) fn shares_settings(&self) -> bool {
        self.management.as_ref().is_some_and(|management| {
            let register = || management.facts.as_ref()?.register(REGISTER)?.value;
            management.settings.options.is_some() || register().is_some()
        })
    }

    /// Returns whether the edits of a client with `flags` go to the manager. On a member that has no
    /// shared settings yet, a local edit would keep sharing from beginning. Only the user of nodes
    /// may make one, to remove such a difference.
    pub(crate) fn forwards_edits(&self, flags: Flags) -> bool {
        let facts = self.management.as_ref().and_then(|it| it.facts.as_ref());
        let is_member = facts.is_some_and(|it| it.view.nodes().len() > 1);
        self.shares_settings() || (is_member && !flags.contains(Flags::NODE))
    }

    /// Returns whether a transaction waits for one of its edits.
    pub(crate) fn has_editing_transaction(&self) -> bool {
        let mut editors = self
            .management
            .iter()
            .flat_map(|it| it.settings.editors.values());
        editors.any(|it| self.flags_of(it.client).contains(Flags::EXECUTING))
    }

    /// Returns whether the cluster determines the option.
    pub(crate) fn shares_option(&self, id: Id) -> bool {
        let management = self.management.as_ref();
        let applied = management.and_then(|it| it.settings.options.as_ref());
        applied.is_some_and(|ids| ids.contains(&id))
            || self.shares_settings() && (is_always_shared(id) || id == Id::REQUIREPASS)
    }

    /// Passes a command that edits the shared settings to the manager.
    pub(crate) fn forward_edit(&mut self, call: &Call<'_>, outbox: &mut Outbox) -> Outcome {
        if self.management.is_some() && !self.forwards_edits(self.flags_of(call.client)) {
            let text = "ERR This cluster has no shared settings yet. It creates them once it has \
                voters, and all members are managed and have the same users and libraries";
            return Err(text.into());
        }
        let args = Vec::from_iter(call.args.iter().skip(2));
        let ticket = outbox.new_ticket();
        self.send_edit(call.client, ticket, call.spec.name, &args, outbox)?;
        self.block(call.client, Blocked::Driver(ticket));
        Flow::Stop.into()
    }

    /// Passes the edit `name` to the manager, which answers `ticket`.
    pub(super) fn send_edit(
        &mut self,
        client: ClientId,
        ticket: Ticket,
        name: &'static str,
        args: &[&[u8]],
        outbox: &mut Outbox,
    ) -> Result<(), String> {
        let session = self.get(client).ok_or("ERR The client has disconnected")?;
        let (flags, version) = (session.flags, session.version);
        let is_shared_user = !flags.intersects(Flags::NODE | Flags::INTERNAL);
        let login = is_shared_user.then(|| Login {
            user: Bytes::copy_from_slice(session.user.name()),
            credential: Bytes::copy_from_slice(session.info.credential.encode()),
        });
        let management = self.management.as_mut().ok_or(NOT_MANAGED)?;
        // A waiting transaction closes the gate, at which the manager's own commands would wait.
        // The transaction may have queued the command before the settings were shared.
        if flags & (Flags::MULTI | Flags::ONE_SERVER) == Flags::MULTI {
            return Err("ERR Command not allowed inside a transaction".into());
        }
        let len = args.iter().map(|arg| arg.len()).sum();
        EditError::check_len(len).map_err(|error| error.to_string())?;
        let is_revoked = false;
        (management.settings.editors).insert(ticket, Editor { client, is_revoked });
        let command = ManagerCommand {
            ticket,
            client,
            version,
            name,
            args: args.iter().copied().map(Bytes::copy_from_slice).collect(),
            login,
        };
        management.send_command(command, outbox);
        Ok(())
    }

    /// Postpones the closing of a client until the manager has replied to its edit, which may be the
    /// one that revokes its login. Returns `false` if the client must be closed now.
    pub(super) fn close_after_edit(&mut self, client: ClientId) -> bool {
        // A subscriber or a monitor would keep receiving messages.
        let is_listening = self.flags_of(client).intersects(LISTENING);
        let management = self.management.as_mut().filter(|_| !is_listening);
        let mut editors = (management.into_iter()).flat_map(|it| it.settings.editors.values_mut());
        let editor = editors.find(|editor| editor.client == client);
        editor.map(|editor| editor.is_revoked = true).is_some()
    }
}
