//! The settings of a connection that every link has to repeat.

use sha2::{Digest, Sha256};
use shoal_resp::Version;

use crate::wire;

/// The commands that make up a profile, in the order in which a link sends them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Setting {
    Login,
    Protocol,
    Database,
    NoEvict,
    NoTouch,
    SyncReplication,
    ReplicaReads,
}

/// Succeeds exactly if the `default` user needs no password. Without it, a link could keep a login
/// that new connections no longer get, or have the user of the proxy's TLS certificate.
pub(crate) const ANONYMOUS: &[u8] = b"*3\r\n$4\r\nAUTH\r\n$7\r\ndefault\r\n$0\r\n\r\n";

/// The last command of each [`Setting`]. Sending a profile twice has the same effect as sending it
/// once.
#[derive(Clone)]
pub(crate) struct Profile {
    /// An empty command stands for a setting that the client has never changed.
    commands: [Vec<u8>; Setting::ReplicaReads as usize + 1],
    /// The client's earlier login that has selected the database, if the current one may not.
    selector: Option<Vec<u8>>,
    pub(crate) version: Version,
    pub(crate) reads_replicas: bool,
    pub(crate) database: usize,
}

impl Profile {
    /// Creates the profile of a new connection.
    pub(crate) fn anonymous() -> Self {
        let mut profile = Self::screening();
        profile.set(Setting::Login, ANONYMOUS.to_vec());
        profile
    }

    /// Creates the profile of the links that never log in, and only apply protected mode.
    pub(crate) fn screening() -> Self {
        Self {
            commands: Default::default(),
            selector: None,
            version: Version::Resp2,
            reads_replicas: false,
            database: 0,
        }
    }

    pub(crate) fn set(&mut self, setting: Setting, command: Vec<u8>) {
        self.commands[setting as usize] = command;
        if matches!(setting, Setting::Login | Setting::Database) {
            self.selector = None;
        }
    }

    /// Makes links select the database as they did with the `earlier` profile, before they log in.
    /// Returns `false` if they already do, or if the client has selected none.
    pub(crate) fn select_as(&mut self, earlier: &Self) -> bool {
        if self.selector.is_some() || self.commands[Setting::Database as usize].is_empty() {
            return false;
        }
        self.selector = Some(
            earlier
                .selector
                .as_deref()
                .unwrap_or_else(|| earlier.login())
                .to_vec(),
        );
        true
    }

    /// Returns whether the last command of `setting` ends with `ON`.
    pub(crate) fn is_on(&self, setting: Setting) -> bool {
        wire::is_word(wire::bulks(&self.commands[setting as usize]).last(), "ON")
    }

    pub(crate) fn login(&self) -> &[u8] {
        &self.commands[Setting::Login as usize]
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        self.login() == ANONYMOUS
    }

    /// Returns the commands to send. A `SELECT` that needs an earlier login is among them only if
    /// the link `may_change_login`.
    pub(crate) fn commands(&self, may_change_login: bool) -> impl Iterator<Item = &[u8]> {
        let mut own = self.commands.each_ref().map(Vec::as_slice);
        let earlier = self
            .selector
            .as_deref()
            .map(|login| [login, core::mem::take(&mut own[Setting::Database as usize])]);
        let earlier = earlier.filter(|_| may_change_login);
        let commands = earlier.into_iter().flatten().chain(own);
        commands.filter(|it| !it.is_empty())
    }

    /// Returns the size of the commands in bytes.
    pub(crate) fn size(&self) -> usize {
        self.commands(true).map(<[u8]>::len).sum()
    }

    /// Returns a key for finding equal profiles. It is a hash, so that the time of a comparison
    /// reveals nothing about another client's password.
    pub(crate) fn key(&self) -> [u8; 32] {
        let mut hasher = Sha256::new();
        self.commands(true)
            .for_each(|command| hasher.update(command));
        hasher.finalize().into()
    }
}
