//! Errors in ACL rules. The messages match Redis, because clients and tests depend on them.

/// An error in a single ACL rule.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RuleError {
    /// The command or category does not exist.
    #[error("Unknown command or category name in ACL")]
    Unknown,
    /// The rule is malformed, or its pattern contains spaces.
    #[error("Syntax error")]
    Syntax,
    /// A key pattern was added although all keys are already allowed.
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. \
         Try 'resetkeys' to start with an empty list of patterns"
    )]
    AllKeysAlready,
    /// A channel pattern was added although all channels are already allowed.
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. \
         Try 'resetchannels' to start with an empty list of channels"
    )]
    AllChannelsAlready,
    /// The user does not have the password that the rule removes.
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    /// The database index is out of range.
    #[error("The provided database ID is out of range")]
    NoSuchDatabase,
    /// The hash is not a SHA-256 digest in lowercase hexadecimal.
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    BadHash,
    /// A file defines the same user twice.
    #[error("Duplicate user found. A user can only be defined once in config files")]
    DuplicateUser,
    /// The rule allows a first argument of a subcommand, as in `+config|get|x`.
    #[error("Allowing first-arg of a subcommand is not supported")]
    FirstArgOfSubcommand,
}

/// An error from `ACL SETUSER`. The user is left unchanged.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum SetUserError {
    /// A rule is invalid.
    #[error("Error in ACL SETUSER modifier '{rule}': {error}")]
    Rule {
        /// The text of the invalid rule.
        rule: String,
        /// The reason that the rule is invalid.
        error: RuleError,
    },
    /// A selector has no closing parenthesis.
    #[error("Unmatched parenthesis in acl selector starting at '{start}'.")]
    Unmatched {
        /// The argument that opens the selector.
        start: String,
    },
}
