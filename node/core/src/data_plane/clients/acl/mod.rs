//! Authentication and access control lists (ACL).
//!
//! Each session (client connection) holds a reference to its user, which is replaced when the
//! user's rules change. Permissions are checked only if the user has restrictions, which
//! `Flags::ACL_RESTRICTED` indicates.

pub(crate) mod commands;
mod credential;
mod effects;
mod file;
mod inherited;
mod permissions;
mod reply;
mod rollback;

use std::sync::Arc;

use shoal_acl::audit::Event;
use shoal_acl::{
    Catalog, Changed, Context, Entry, Log, NodeLogin, PasswordGenerator, Policy, Reason, User,
    UserFlags, Users,
};
use shoal_config::{Config, options, read_text};
use shoal_relay::{ClientFlags, ClientState};

use self::rollback::PasswordRollback;
use super::management::loading_error;
use super::pubsub::Topic;
use super::{Clients, Flags, Session};
use crate::data_plane::base::{Call, ClientId, LogLevel, Outbox, Redaction, encoded_len, path_of};

pub(crate) use credential::Credential;
pub(crate) use effects::{implied_commands, may_run, ordinary_commands};
pub(crate) use file::AclFile;
pub(crate) use permissions::{Permissions, check, is_extra};

const USERS_AND_ACLFILE_ERROR: &str = "Configuring Shoal with users defined in redis.conf and at the same setting an ACL file path is \
     invalid. This setup is very likely to lead to configuration errors and security holes, please define either an \
     ACL file or declare users directly in your redis.conf, but not both.";

/// The ACL users, the ACL log and the denial counters.
#[derive(Debug)]
pub(crate) struct Access {
    users: Users,
    log: Log,
    /// The maximum number of entries in the ACL log (`acllog-max-len`).
    log_len_max: usize,
    tokens: PasswordGenerator,
    denials: Denials,
    /// Whether these are the users of the Sentinel port. They are unrelated to the data port's users,
    /// even if they have the same names.
    is_sentinel_port: bool,
    /// Present while the driver may still refuse a `CONFIG SET` that has changed `requirepass`.
    rollback: Option<PasswordRollback>,
    /// The error for every login, while the cluster may have revoked it without this node.
    login_refusal: Option<String>,
}

/// Counts of ACL denials by reason.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Denials {
    pub(crate) auth: u64,
    pub(crate) commands: u64,
    pub(crate) keys: u64,
    pub(crate) channels: u64,
    pub(crate) databases: u64,
    pub(crate) certificates: u64,
}

impl Access {
    /// Creates the `default` user with the configured password. `seed` initializes `ACL GENPASS`
    /// predictably, which is suitable only for tests.
    pub(crate) fn new(config: &Config, catalog: Catalog, seed: u64) -> Self {
        let users = Users::with_catalog(policy(config), catalog);
        Self::with_users(config, users, config.requirepass().as_deref(), seed)
    }

    /// Like [`Self::new`], for the Sentinel port. `commands` are the names of its own commands.
    pub(crate) fn for_sentinel_port(
        config: &Config,
        commands: &'static [&'static str],
        seed: u64,
    ) -> Self {
        let mut users = Users::with_extra_commands(policy(config), commands);
        if config.read(options::SENTINEL_ACLFILE).is_some() {
            // Keep the port closed until the driver has loaded the file.
            let disabled = users.set(b"default", &[b"off"]);
            debug_assert!(disabled.is_ok());
        }
        let password = config.read(options::SENTINEL_REQUIREPASS);
        Self {
            is_sentinel_port: true,
            ..Self::with_users(config, users, password.as_deref(), seed)
        }
    }

    fn with_users(config: &Config, mut users: Users, password: Option<&[u8]>, seed: u64) -> Self {
        if password.is_some() {
            users.set_default_password(password);
        }
        let mut secret = [0; 32];
        for (target, byte) in secret.iter_mut().zip(seed.to_le_bytes()) {
            *target = byte;
        }
        Self {
            users,
            log: Log::default(),
            log_len_max: config.read(options::ACLLOG_MAX_LEN),
            tokens: PasswordGenerator::new(secret),
            denials: Denials::default(),
            is_sentinel_port: false,
            rollback: None,
            login_refusal: None,
        }
    }

    /// Returns whether a session is authenticated against these users.
    const fn governs(&self, session: &Session) -> bool {
        session.flags.contains(Flags::SENTINEL) == self.is_sentinel_port
            && !session.flags.intersects(Flags::NODE.union(Flags::RELAYING))
    }

    /// Returns whether these users may list and close a session. Those of the data port manage the
    /// whole node, whereas those of the Sentinel port see only that port.
    pub(crate) const fn may_manage(&self, session: &Session) -> bool {
        !self.is_sentinel_port || self.governs(session)
    }

    /// Returns the path of the file with these users, if one is configured.
    pub(crate) fn file_path(&self, config: &Config) -> Option<String> {
        let name = match self.is_sentinel_port {
            true => config.read(options::SENTINEL_ACLFILE)?,
            false => config.aclfile()?,
        };
        if name.starts_with('/') {
            return Some(name);
        }
        Some(path_of(config, &name))
    }

    /// Applies a changed configuration.
    pub(crate) fn reconfigure(&mut self, config: &Config) {
        self.users.set_policy(policy(config));
        self.log_len_max = config.read(options::ACLLOG_MAX_LEN);
    }

    pub(crate) const fn users(&self) -> &Users {
        &self.users
    }

    pub(crate) const fn denials(&self) -> Denials {
        self.denials
    }

    pub(crate) fn reset_stats(&mut self) {
        self.denials = Denials::default();
    }

    /// Seeds `ACL GENPASS`.
    pub(crate) fn set_secret(&mut self, secret: [u8; 32]) {
        self.tokens = PasswordGenerator::new(secret);
    }

    /// Creates the ACL users at startup, either from the `user` directives in `lines` or from the
    /// ACL file. `path` is the path of that file, and `file` is its contents or the read error.
    pub(crate) fn start(
        &mut self,
        lines: &[Vec<Vec<u8>>],
        path: Option<String>,
        file: Option<Result<Vec<u8>, String>>,
        outbox: &mut Outbox,
    ) -> Result<(), String> {
        if path.is_some() && !lines.is_empty() {
            return Err(USERS_AND_ACLFILE_ERROR.to_owned());
        }
        let redaction = outbox.redaction;
        let shown = |why: String| match redaction {
            Redaction::Off => why,
            // Names and rules are quoted.
            Redaction::On => match why.split_once('\'') {
                Some((start, _)) => format!(
                    "{start}{}. Start with '--hide-user-data-from-log no' to see the details",
                    redaction.text("")
                ),
                None => why,
            },
        };
        let remarks = self.users.configure(lines).map_err(shown);
        for remark in
            remarks.map_err(|why| format!("{why}\nCritical error while loading ACLs. Exiting."))?
        {
            outbox.log(LogLevel::Notice, redaction.text(remark));
        }
        let Some((path, file)) = path.zip(file) else {
            return Ok(());
        };
        let loaded = match file {
            Ok(text) => self.load(&text, &path).map_err(shown),
            Err(why) => Err(format!("Error loading ACLs, opening file '{path}': {why}")),
        };
        loaded.map_err(|why| format!("Aborting Shoal startup because of ACL errors: {why}"))
    }

    /// Loads the users from the contents of an ACL file. `path` is used only in error messages.
    fn load(&mut self, file: &[u8], path: &str) -> Result<(), String> {
        let text = read_text(file).map_err(|error| format!("{path}: {error}"))?;
        self.users.load(&text, path)
    }

    /// Returns whether a managed cluster takes the edits of `client`. The users of the Sentinel port
    /// are local.
    fn is_shared(&self, clients: &Clients, client: ClientId) -> bool {
        !self.is_sentinel_port && clients.forwards_edits(clients.flags_of(client))
    }

    /// Replaces all users with those that a managed cluster shares, and returns the former ones if
    /// they differ. Unlike in Redis, this closes each client that could not log in again.
    ///
    /// `issuer` is logged in as a node.
    pub(crate) fn replace_users(
        &mut self,
        users: Users,
        issuer: ClientId,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> Option<Users> {
        let has_changed = !self.users.iter().eq(users.iter());
        let old = has_changed.then(|| core::mem::replace(&mut self.users, users));
        if let Some(old) = &old {
            self.users_replaced(old, issuer, clients, outbox);
        }
        // A local change before the first shared settings may have revoked a login too.
        let is_revoked = |session: &Session| {
            let user = self.users.get(session.user.name());
            !(session.flags).intersects(Flags::UNAUTHENTICATED | Flags::INTERNAL)
                && user.is_some_and(|user| loses_access(session, user))
        };
        self.end_logins(is_revoked, issuer, clients, outbox);
        old
    }

    /// Closes the clients for which `is_revoked` holds, and discards their unsent output.
    ///
    /// Returns `true` if `issuer` is among them, which the caller must close after its reply.
    fn end_logins(
        &self,
        is_revoked: impl Fn(&Session) -> bool,
        issuer: ClientId,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> bool {
        // A closing client that does not read would keep its connection and its replies.
        let is_open =
            |session: &Session| !session.is_closing() || clients.has_last_replies(session.id);
        let revoked = (clients.iter())
            .filter(|session| self.governs(session) && is_open(session) && is_revoked(session));
        let to_close = Vec::from_iter(revoked.map(|session| session.id));
        for id in &to_close {
            // Remove all permissions before closing the client. A closed client in the middle of
            // `EXEC` still runs its remaining commands, so those commands must be denied.
            if let Some(session) = clients.get_mut(*id) {
                let without_rights = User::new(session.user.name(), Policy::default());
                session.become_user(&Arc::new(without_rights));
                session.flags.insert(Flags::UNAUTHENTICATED);
            }
        }
        close_all(&to_close, issuer, clients, outbox)
    }

    /// Returns the error for a client that has not logged in, while no client can.
    pub(crate) fn login_refusal(&self) -> Option<&str> {
        self.login_refusal.as_deref()
    }

    /// Begins or ends the refusal of logins. The end closes the clients that have not logged in,
    /// because those without a password or with a certificate do so only when they connect.
    pub(crate) fn refuse_logins(
        &mut self,
        reason: Option<&str>,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        self.login_refusal = reason.map(loading_error);
        if let Some(reason) = reason {
            return outbox.log(LogLevel::Warning, format!("Refusing logins: {reason}"));
        }
        outbox.log(LogLevel::Notice, "Accepting logins again");
        let is_waiting = |session: &&Session| {
            self.governs(session) && session.flags.contains(Flags::UNAUTHENTICATED)
        };
        let waiting = clients.iter().filter(is_waiting).map(|session| session.id);
        close_all(&Vec::from_iter(waiting), ClientId::REPLAY, clients, outbox);
    }

    /// Takes the implicit login from a new client of the data port, while logins are refused.
    pub(crate) fn check_implicit_login(&self, clients: &mut Clients, client: ClientId) {
        if self.login_refusal.is_some() {
            clients.set_flag(client, Flags::UNAUTHENTICATED, true);
        }
    }

    /// Updates the clients after all users have been replaced. Clients of a user that still exists
    /// get its new rules, and clients of a removed user are closed.
    ///
    /// Returns `true` if the caller must close `issuer` after replying to it.
    fn users_replaced(
        &self,
        old: &Users,
        issuer: ClientId,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> bool {
        let replacement = |session: &Session| {
            let name = session.user.name();
            // Match sessions by user identity, not only by name. A client of a deleted user may
            // still be closing, and must not get the permissions of a newer user with the same
            // name.
            let is_current = name == b"default" || Arc::ptr_eq(old.get(name)?, &session.user);
            self.users.get(name).filter(|_| is_current)
        };
        let lost_channel = self.update_sessions(replacement, issuer, clients, outbox);
        let names = old.iter().map(|user| user.name().to_vec());
        let removed = Vec::from_iter(names.filter(|name| self.users.get(name).is_none()));
        users_removed(self, &removed, issuer, clients, outbox) || lost_channel
    }

    /// Returns each user as a `user` directive, without the leading keyword. A password that the
    /// driver may still refuse is left out.
    pub(crate) fn lines(&self) -> Vec<Vec<u8>> {
        let mut users = self.users.clone();
        if let Some(rollback) = &self.rollback {
            rollback.apply(&mut users);
        }
        let line = |line: Vec<u8>| line.strip_prefix(b"user ").map(<[u8]>::to_vec);
        let lines = users.iter().map(|user| user.line(users.policy()));
        lines.filter_map(line).collect()
    }

    /// Applies `CONFIG SET requirepass`.
    pub(crate) fn set_default_password(
        &mut self,
        password: Option<&[u8]>,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let changed = self.users.set_default_password(password);
        self.user_changed(&changed, ClientId::REPLAY, clients, outbox);
    }

    /// Remembers the `default` user from `before` a password change that the driver may refuse.
    pub(crate) fn await_password(&mut self, before: Arc<User>) {
        let after = Arc::clone(self.users.default_user());
        self.rollback = Some(PasswordRollback { before, after });
    }

    /// Ends [`Self::await_password`], and restores the earlier passwords if the change `is_refused`.
    pub(crate) fn finish_password(
        &mut self,
        is_refused: bool,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let rollback = self.rollback.take().filter(|_| is_refused);
        if let Some(changed) = rollback.and_then(|it| it.apply(&mut self.users)) {
            self.user_changed(&changed, ClientId::REPLAY, clients, outbox);
        }
    }

    /// Applies an ACL user's changed rules to the clients authenticated as that user.
    ///
    /// Returns `true` if the new rules forbid a subscription of `issuer`, the client that changed
    /// the rules. The caller must then close `issuer` after replying to it (see
    /// [`Self::update_sessions`]).
    fn user_changed(
        &self,
        changed: &Changed,
        issuer: ClientId,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> bool {
        let replacement =
            |session: &Session| belongs_to(session, changed).then_some(&changed.after);
        self.update_sessions(replacement, issuer, clients, outbox)
    }

    /// Gives each session the new ACL user that `replacement` returns for it, if any. Closes the
    /// sessions that have a subscription that their new user forbids.
    ///
    /// The client that changed the users, `issuer`, is never closed here. Returns `true` if the
    /// caller must close `issuer` after replying to it.
    fn update_sessions<'u>(
        &self,
        replacement: impl Fn(&Session) -> Option<&'u Arc<User>>,
        issuer: ClientId,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> bool {
        let mut to_close = Vec::new();
        // No client has to authenticate while the `default` user needs no password.
        let open = !self.users.must_authenticate() && self.login_refusal.is_none();
        for id in clients.ids() {
            let Some(session) = clients.get_mut(id).filter(|it| self.governs(it)) else {
                continue;
            };
            if let Some(user) = replacement(session) {
                if loses_channel(session, &session.user, user) {
                    to_close.push(id);
                }
                session.become_user(user);
            }
            if open {
                session.flags.remove(Flags::UNAUTHENTICATED);
            }
        }
        close_all(&to_close, issuer, clients, outbox)
    }

    /// Resets a session to the `default` user, and requires authentication if that user does.
    pub(crate) fn make_default(&self, session: &mut Session) {
        let user = self.users.default_user();
        session.become_user(user);
        session.info.credential = Credential::None;
        let is_open = user.accepts_any_password() && self.login_refusal.is_none();
        session.flags.set(Flags::UNAUTHENTICATED, !is_open);
    }

    /// Authenticates the calling client as the user `name`. A failure is added to the ACL log.
    pub(crate) fn authenticate(
        &mut self,
        clients: &mut Clients,
        call: &Call<'_>,
        name: &[u8],
        password: &[u8],
        outbox: &mut Outbox,
    ) -> Result<(), String> {
        let refusal = clients.refusal_for(Flags::empty());
        let refusal = refusal.filter(|_| !self.is_sentinel_port).map(String::from);
        let is_node = !self.is_sentinel_port
            && clients.management.is_some()
            && name == NodeLogin::USER.as_bytes();
        let user = if is_node {
            clients.log_in_node(call.client, password)
        } else if let Some(error) = clients.provisional_error(call.client) {
            return Err(error.into());
        } else if let Some(error) = refusal.or_else(|| self.login_refusal.clone()) {
            return Err(error);
        } else {
            self.users.authenticate(name, password).cloned()
        };
        outbox.record(|| {
            let known = (is_node || self.users.get(name).is_some()).then_some(name);
            let address = clients.peer_addr(call.client);
            self.with_port(Event::login(known, address, user.is_some()))
        });
        if let (Some(user), Some(session)) = (user, clients.get_mut(call.client)) {
            session.become_user(&user);
            session.info.credential = Credential::of_password(password);
            session.flags.remove(Flags::UNAUTHENTICATED);
            if session.flags.contains(Flags::ONE_SERVER) {
                session.info.password = Some(password.into());
            }
            if is_node {
                session.flags.insert(Flags::NODE);
                session.flags.remove(Flags::STANDALONE);
            }
            return Ok(());
        }
        let context = context_of(clients.flags_of(call.client));
        let object = call.arg(0).unwrap_or_default();
        let line = clients.client_list_line(call.client, call.now.instant, encoded_len(call.args));
        let entry = Entry::new(Reason::Auth, context, object, name, line, call.now.unix());
        self.record_denial(entry);
        Err("WRONGPASS invalid username-password pair or user is disabled.".into())
    }

    /// Authenticates a new client as the first enabled user among `names`, which come from its
    /// certificate. If there is none, the client stays as it is, and the ACL log gets an entry.
    pub(crate) fn authenticate_certificate(
        &mut self,
        clients: &mut Clients,
        client: ClientId,
        names: &[Vec<u8>],
        outbox: &mut Outbox,
    ) {
        if clients.provisional_error(client).is_some() || self.login_refusal.is_some() {
            return;
        }
        let (Some(session), Some(last)) = (clients.get_mut(client), names.last()) else {
            return;
        };
        let mut users = names.iter().filter_map(|name| self.users.get(name));
        if let Some(user) = users.find(|user| !user.flags().contains(UserFlags::OFF)) {
            session.become_user(user);
            session.info.credential = Credential::Certificate;
            session.flags.remove(Flags::UNAUTHENTICATED);
            let login = || Event::login(Some(user.name()), clients.peer_addr(client), true);
            outbox.record(|| login().with_origin(b"certificate"));
            let name = outbox.redaction.text(user.name().escape_ascii());
            let text = format!("TLS: Auto-authenticated client as {name}");
            return outbox.log(LogLevel::Verbose, text);
        }
        let login = || Event::login(Some(last), clients.peer_addr(client), false);
        outbox.record(|| login().with_origin(b"certificate"));
        let now = outbox.now;
        let line = clients.client_list_line(client, now.instant, 0);
        let entry = Entry::new(Reason::Auth, Context::Toplevel, b"", last, line, now.unix());
        self.record_denial(entry);
    }

    /// Gives a session the user with which its client has logged in on another node. Fails if that
    /// login has been revoked since.
    pub(crate) fn restore_login(
        &self,
        clients: &mut Clients,
        client: ClientId,
        state: &ClientState,
    ) -> Option<()> {
        let is_node = state.user == NodeLogin::USER.as_bytes();
        let user = match is_node {
            true => clients.log_in_node(client, state.password.as_ref()?)?,
            false => Arc::clone(self.users.get(&state.user)?),
        };
        let credential = Credential::of_state(state);
        if !state.flags.contains(ClientFlags::UNAUTHENTICATED) && !credential.is_valid_for(&user) {
            return None;
        }
        let session = clients.get_mut(client)?;
        session.become_user(&user);
        session.info.credential = credential;
        session.flags.set(Flags::NODE, is_node);
        Some(())
    }

    /// Marks an event of the Sentinel port, whose users can have the same names as the data port's.
    fn with_port(&self, event: Event) -> Event {
        match self.is_sentinel_port {
            true => event.with_origin(b"sentinel-port"),
            false => event,
        }
    }

    fn record_denial(&mut self, entry: Entry) {
        match entry.reason {
            _ if is_certificate_denial(&entry) => self.denials.certificates += 1,
            Reason::Auth => self.denials.auth += 1,
            Reason::Command => self.denials.commands += 1,
            Reason::Key => self.denials.keys += 1,
            Reason::Channel => self.denials.channels += 1,
            Reason::Database => self.denials.databases += 1,
        }
        self.log.add(entry, self.log_len_max);
    }
}

/// Returns whether an ACL log entry is about a certificate that names no user. [`Reason`] cannot
/// gain a variant, so such an entry is a failed authentication without a command.
fn is_certificate_denial(entry: &Entry) -> bool {
    entry.reason == Reason::Auth && entry.object.is_empty()
}

/// Fails if a node with `catalog` could not start with the `user` lines of `file`. The reason shows no
/// rule, because that may be a password.
pub(crate) fn check_user_lines(file: &Config, catalog: &Catalog) -> Result<(), String> {
    let lines = &file.directives().users;
    if !lines.is_empty() && file.read_bytes(options::ACLFILE).is_some() {
        return Err("it has both an aclfile and user lines".into());
    }
    let configured = Users::with_catalog(policy(file), catalog.clone()).configure(lines);
    configured
        .map(drop)
        .map_err(|_| "one of its user lines is invalid".into())
}

fn policy(config: &Config) -> Policy {
    Policy {
        open_channels: config.read(options::ACL_PUBSUB_DEFAULT) == "allchannels",
        as_7_0: config.read(options::ENCODING_VERSION) == "7.0",
    }
}

/// Closes the clients of deleted ACL users.
///
/// `issuer` is the client that deleted the users. If its own user is among them, this function
/// returns `true` instead of closing it, and the caller closes it after its reply.
fn users_removed(
    access: &Access,
    names: &[Vec<u8>],
    issuer: ClientId,
    clients: &mut Clients,
    outbox: &mut Outbox,
) -> bool {
    let is_removed = |session: &Session| names.iter().any(|name| name == session.user.name());
    access.end_logins(is_removed, issuer, clients, outbox)
}

fn close_all(
    to_close: &[ClientId],
    issuer: ClientId,
    clients: &mut Clients,
    outbox: &mut Outbox,
) -> bool {
    for id in to_close.iter().filter(|id| **id != issuer) {
        if !clients.close_after_edit(*id) {
            clients.force_close(*id, outbox);
        }
    }
    to_close.contains(&issuer)
}

/// Returns whether the session is authenticated as the ACL user whose rules have changed. If a user
/// was deleted and then created again, sessions of the old user do not match.
fn belongs_to(session: &Session, changed: &Changed) -> bool {
    match &changed.before {
        Some(before) if before.name() != b"default" => Arc::ptr_eq(before, &session.user),
        _ => changed.after.name() == b"default" && session.user.name() == b"default",
    }
}

/// Returns whether `user` refuses the session's login, or the command that feeds it all writes.
fn loses_access(session: &Session, user: &User) -> bool {
    let has = |flag| session.flags.contains(flag);
    !session.info.credential.is_valid_for(user)
        || (has(Flags::MONITOR) && !may_run(user, "monitor"))
        || (has(Flags::REPLICA) && !may_run(user, "psync") && !may_run(user, "sync"))
}

/// Returns whether the session is subscribed to a channel or pattern that `after` forbids.
fn loses_channel(session: &Session, before: &User, after: &User) -> bool {
    if !session.flags.contains(Flags::SUBSCRIBED) || after.allows_all_channels_of(before) {
        return false;
    }
    let Some(subscriptions) = &session.subscriptions else {
        return false;
    };
    [Topic::Pattern, Topic::Channel, Topic::Shard]
        .into_iter()
        .any(|topic| {
            let is_pattern = topic == Topic::Pattern;
            let mut names = subscriptions.of(topic).keys();
            names.any(|name| !after.may_subscribe(name, is_pattern))
        })
}

/// Returns the `context` field of `ACL LOG` (`multi` or `toplevel`) for a command that does not
/// come from a script.
const fn context_of(flags: Flags) -> Context {
    if flags.contains(Flags::MULTI) {
        Context::Multi
    } else {
        Context::Toplevel
    }
}
