//! The means by which a session has logged in, so that a later change of its user can end the login.

use shoal_acl::{PasswordHash, User, UserFlags};
use shoal_relay::ClientState;

const NONE: &[u8] = b"none";
const CERTIFICATE: &[u8] = b"certificate";

/// The proof of identity that a client has given for its user.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) enum Credential {
    /// The client has not logged in, or has the `default` user because that needs no password.
    #[default]
    None,
    /// The hash is boxed because it would otherwise enlarge every session.
    Password(Box<PasswordHash>),
    Certificate,
}

impl Credential {
    pub(crate) fn of_password(password: &[u8]) -> Self {
        Self::Password(Box::new(PasswordHash::of(password)))
    }

    /// Returns the credential of a client that moves here from another node.
    pub(crate) fn of_state(state: &ClientState) -> Self {
        match &state.password {
            Some(password) => Self::of_password(password),
            None if state.user == b"default" && state.certified_names.is_empty() => Self::None,
            None => Self::Certificate,
        }
    }

    /// Returns whether a new client could log in as `user` with this credential.
    pub(crate) fn is_valid_for(&self, user: &User) -> bool {
        let is_enabled = !user.flags().contains(UserFlags::OFF);
        user.accepts_any_password()
            || match self {
                Self::None => false,
                Self::Password(hash) => is_enabled && user.passwords().contains(hash),
                Self::Certificate => is_enabled,
            }
    }

    /// Returns the credential as an argument of `CLUSTER MANAGER EDIT-AS`.
    pub(crate) fn encode(&self) -> &[u8] {
        match self {
            Self::None => NONE,
            Self::Password(hash) => hash.as_bytes(),
            Self::Certificate => CERTIFICATE,
        }
    }

    /// Parses the result of [`Self::encode`].
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes {
            NONE => Some(Self::None),
            CERTIFICATE => Some(Self::Certificate),
            digits => PasswordHash::from_digits(digits).map(|hash| Self::Password(Box::new(hash))),
        }
    }
}
