//! The login that the Sentinel port inherits from the data port, unless it has users of its own.

use shoal_acl::UserFlags;

use super::{Access, users_removed};
use crate::data_plane::base::{ClientId, Outbox};
use crate::data_plane::clients::Clients;

impl Access {
    /// Returns the ACL rules that make another user accept the same logins as the `default` user.
    pub(crate) fn default_login(&self) -> Vec<Vec<u8>> {
        let user = self.users.default_user();
        let is_off = user.flags().contains(UserFlags::OFF);
        let state = if is_off { "off" } else { "on" };
        let mut rules = vec![b"resetpass".to_vec(), state.into()];
        rules.extend(user.accepts_any_password().then(|| b"nopass".to_vec()));
        let hashes = user.passwords().iter();
        rules.extend(hashes.map(|hash| [b"#", hash.as_bytes()].concat()));
        rules
    }

    /// Applies the result of [`Self::default_login`] to the `default` user. If that revokes a login,
    /// closes the user's clients.
    pub(crate) fn set_default_login(
        &mut self,
        rules: &[Vec<u8>],
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let has = |rule: &[u8]| rules.iter().any(|own| own == rule);
        let is_open = has(b"on") && has(b"nopass");
        let keeps_logins = is_open || self.default_login().iter().all(|rule| has(rule));
        let rules = Vec::from_iter(rules.iter().map(Vec::as_slice));
        let Ok(changed) = self.users.set(b"default", &rules) else {
            return;
        };
        self.user_changed(&changed, ClientId::REPLAY, clients, outbox);
        if !keeps_logins {
            let names = [b"default".to_vec()];
            users_removed(self, &names, ClientId::REPLAY, clients, outbox);
        }
    }
}
