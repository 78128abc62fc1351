//! Tries edits of the shared settings with the nodes' own code, but without a node.

use std::sync::Arc;

use shoal_config::Config;
use shoal_settings::document::{Document, EditError, EditHost, EditReply, Libraries, LibraryEdit};
use shoal_settings::shoal_acl::{Catalog, Policy, User, Users};

use crate::io::printable;

pub(super) struct Editor {
    empty: Document,
    config: Config,
    policy: Policy,
    catalog: Catalog,
}

impl Editor {
    pub(super) fn new(policy: Policy, catalog: Catalog) -> Self {
        let (config, users) = (Config::new(), Users::with_catalog(policy, catalog.clone()));
        let empty = Document::export(&users, &config, Libraries::new());
        Self {
            empty: empty.expect("the default settings are small"),
            config,
            policy,
            catalog,
        }
    }

    /// Returns the user that has only `rules`, or an error text that has no password.
    pub(super) fn user(
        &self,
        name: &[u8],
        rules: &[impl AsRef<[u8]>],
    ) -> Result<Arc<User>, String> {
        let rules = rules.iter().map(AsRef::as_ref);
        let args = Vec::from_iter([name, b"reset"].into_iter().chain(rules));
        let edited = self.edit("acl|setuser", &args).map_err(hide_rule)?;
        let user = edited.user_with(name, &self.catalog);
        user.ok_or_else(|| "the rules are invalid".into())
    }

    /// Fails if the nodes would refuse to share this value.
    pub(super) fn check_option(&self, name: &str, value: &[u8]) -> Result<(), String> {
        (self.edit("cluster|config-set", &[name.as_bytes(), value])).map(drop)
    }

    fn edit(&self, name: &str, args: &[&[u8]]) -> Result<Document, String> {
        let edited = self.empty.edit(name, args, &mut &*self);
        let reason = |error: EditError| {
            let text = error.as_bytes();
            printable(text.strip_prefix(b"ERR ").unwrap_or(text))
        };
        edited.map(|(document, _)| document).map_err(reason)
    }
}

/// Removes the quoted rule from an error, unless it names a command. Any other invalid word may be a
/// password whose `>` is missing.
fn hide_rule(error: String) -> String {
    let quoted = error.strip_prefix("Error in ACL SETUSER modifier '");
    match quoted.and_then(|it| it.rsplit_once("': ")) {
        Some((rule, reason)) if !rule.starts_with(['+', '-']) => {
            format!("a rule is invalid: {reason}")
        }
        _ => error,
    }
}

impl EditHost for &Editor {
    fn config(&self) -> &Config {
        &self.config
    }

    fn policy(&self) -> Policy {
        self.policy
    }

    fn catalog(&self) -> Catalog {
        self.catalog.clone()
    }

    fn compile(
        &mut self,
        _: LibraryEdit,
        _: &[&[u8]],
        _: &mut Libraries,
    ) -> Result<EditReply, EditError> {
        unreachable!("a configuration file has no function library")
    }
}
