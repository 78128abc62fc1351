//! Checks commands against the permissions of the client's user.

use std::sync::Arc;

use shoal_acl::audit::Event;
use shoal_acl::{Context, Databases, Denied, Entry, Reason, User};
use shoal_keyspace::command::{Attributes, CommandSpec, Handler, attributes};
use shoal_resp::Args;

use super::effects::{implied_commands, ordinary_commands};
use super::{Access, context_of};
use crate::data_plane::base::{ClientId, Names, Outbox, Settings, encoded_len, parse_i64};
use crate::data_plane::clients::{Clients, Flags};

/// The state needed to check a command's permissions and to log a denial.
pub(crate) struct Permissions<'a> {
    pub(crate) access: &'a mut Access,
    pub(crate) clients: &'a Clients,
    pub(crate) settings: &'a Settings,
    pub(crate) names: &'a Names,
    pub(crate) outbox: &'a mut Outbox,
}

impl<'a> Permissions<'a> {
    /// Returns the ACL user whose permissions apply to a client's commands.
    ///
    /// Returns `None` for commands from the primary or the AOF, which are not checked.
    pub(crate) fn user_of(&self, client: ClientId) -> Option<&'a Arc<User>> {
        self.clients.get(client).map(|session| &session.user)
    }

    pub(crate) const fn databases_from(&self, selected: usize) -> Databases {
        let count = self.settings.databases;
        Databases { selected, count }
    }

    /// Returns whether a client may execute a keyspace command in database `db`. A denial is not
    /// added to the ACL log.
    #[cold]
    pub(crate) fn permits(
        &self,
        client: ClientId,
        db: usize,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        let (user, databases) = (self.user_of(client), self.databases_from(db));
        user.is_none_or(|user| user.check_in(databases, spec, args).is_ok())
    }

    /// Checks the ACL permissions for a command that does not come from a script. Returns the error
    /// reply if it is denied.
    pub(crate) fn denial_reply(
        &mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        args: Args<'_>,
    ) -> Option<String> {
        let session = self.clients.get(client)?;
        if !session.flags.contains(Flags::ACL_RESTRICTED) {
            return None;
        }
        let (db, context) = (session.next_db(), context_of(session.flags));
        let (user, denied, spec) = self.denied(client, db, spec, args, context)?;
        Some(denied.reply(&user, spec, self.access.users.policy()))
    }

    /// Returns the error text if `rename-command` has hidden an ordinary command whose effect the
    /// request has. As for all commands, the nodes of a managed cluster are exempt.
    #[inline]
    pub(crate) fn hidden_effect(
        &self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> Option<String> {
        if self.names.are_default() || self.clients.flags_of(client).contains(Flags::NODE) {
            return None;
        }
        let mut ordinary = ordinary_commands(spec, args, self.clients.management.is_some());
        let hidden = ordinary.find(|it| self.names.is_renamed(it))?;
        Some(format!(
            "unknown command '{}', because rename-command applies to '{}', whose effect it has",
            spec.name, hidden.name
        ))
    }

    /// Checks the ACL permissions for a command. If it is denied, adds an entry to the ACL log and
    /// returns the user, the reason, and the command that the user lacks.
    pub(crate) fn denied(
        &mut self,
        client: ClientId,
        db: usize,
        spec: &'static CommandSpec,
        args: Args<'_>,
        context: Context,
    ) -> Option<(Arc<User>, Denied, &'static CommandSpec)> {
        let user = self.user_of(client)?;
        let is_managed = self.clients.management.is_some();
        let (databases, is_standby) = (self.databases_from(db), self.settings.standby);
        let (denied, lacking) = check(user, databases, spec, args, is_managed, is_standby).err()?;
        let address = self.clients.peer_addr(client);
        self.outbox.record(|| {
            let event = Event::command(user.name(), address, spec, args);
            let event = event.in_database(db).deny();
            match context {
                Context::Lua => event.with_origin(b"script"),
                _ => self.access.with_port(event),
            }
        });
        let spec = lacking;
        let object = match denied.reason {
            Reason::Command | Reason::Auth => spec.name.as_bytes(),
            Reason::Database if denied.index == 0 => spec.name.as_bytes(),
            Reason::Database | Reason::Key | Reason::Channel => {
                args.get(denied.index).unwrap_or_default()
            }
        };
        let (reason, now) = (denied.reason, self.outbox.now);
        let line = self
            .clients
            .client_list_line(client, now.instant, encoded_len(args));
        let entry = Entry::new(reason, context, object, user.name(), line, now.unix());
        self.access.record_denial(entry);
        Some((Arc::clone(user), denied, spec))
    }
}

/// Checks a command of either port, and the [ordinary commands](super::effects) with its effects,
/// against the permissions of `user`. A denial names the command that the user lacks.
#[inline]
pub(crate) fn check<'a>(
    user: &User,
    databases: Databases,
    spec: &'a CommandSpec,
    args: Args<'_>,
    is_managed: bool,
    is_standby: bool,
) -> Result<(), (Denied, &'a CommandSpec)> {
    if is_extra(spec) {
        let (reason, index) = (Reason::Command, 0);
        let is_allowed = user.allows_extra_command(spec);
        return (is_allowed.then_some(())).ok_or((Denied { reason, index }, spec));
    }
    (user.check_in(databases, spec, args)).map_err(|it| (it, spec))?;
    if user.is_unrestricted() || matches!(spec.handler, Handler::Keyspace(_)) {
        return Ok(());
    }
    if is_managed && attributes(spec).contains(Attributes::MIGRATES_KEYS) {
        // Another member stores the keys for the user of nodes, and so checks no permission.
        let destination = args.get(4).and_then(|it| parse_i64(it)?.try_into().ok());
        let (selected, count) = (destination.unwrap_or(usize::MAX), databases.count);
        (user.check_in(Databases { selected, count }, spec, args)).map_err(|it| (it, spec))?;
    }
    implied_commands(spec, args, is_managed, is_standby).try_for_each(|ordinary| {
        let words = Vec::from_iter(ordinary.name.split('|').map(str::as_bytes));
        let args = Args::from_slices(&words);
        (user.check_in(databases, ordinary, args)).map_err(|it| (it, ordinary))
    })
}

/// Returns whether `spec` is `SENTINEL` or one of its subcommands, which have no number and no
/// attributes because the command table lacks them.
pub(crate) fn is_extra(spec: &CommandSpec) -> bool {
    spec.name.starts_with("sentinel")
}
