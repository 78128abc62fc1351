//! The ACL users and the options of a node, and their files in a backup.
//!
//! The file of users has the lines of `ACL LIST`. The file of options has one name and one quoted
//! value per line, and no secrets.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use sha2::{Digest, Sha256};
use shoal_config::{quote, split_args};
use shoal_observer::reply::acl_user;
use shoal_resp::Frame;

use super::checked::hex;
use super::destination::Destination;
use super::manifest::{Attachment, Manifest};
use crate::console::Console;
use crate::remote::{Access, Address, Client, Failure, text_of};
use crate::store::Store;

/// The names differ from those that a server's own files would have.
const USERS_FILE: &str = "backup-users.acl";
const OPTIONS_FILE: &str = "backup-options.conf";

/// ACL users by name.
pub(super) type Users = BTreeMap<Vec<u8>, User>;
/// The values of options by name.
pub(super) type Values = BTreeMap<String, Vec<u8>>;

/// The users and the options of a node or a backup. A part that is unknown is empty.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(super) users: Users,
    pub(super) options: Values,
    /// Whether this is a node of a managed cluster that has shared settings. A change of a user or
    /// of a shared option on one node then applies to all.
    pub(super) is_shared: bool,
}

impl Settings {
    pub(super) fn read(manifest: &Manifest, store: &Store) -> Result<Self, String> {
        let read =
            |file: &Option<Attachment>| file.as_ref().map_or(Ok(Vec::new()), |it| it.read(store));
        Ok(Self {
            users: parse_users(&read(&manifest.users)?),
            options: parse_options(&read(&manifest.options)?),
            is_shared: false,
        })
    }

    pub(super) fn is_managed(&self) -> bool {
        self.option("cluster-managed") == Some(b"yes")
    }

    /// Returns the value of an option, unless it is unknown or empty.
    pub(super) fn option(&self, name: &str) -> Option<&[u8]> {
        let value = self.options.get(name).filter(|value| !value.is_empty());
        value.map(Vec::as_slice)
    }
}

/// The rules of an ACL user, as `ACL LIST` prints them.
#[derive(Clone, Eq, PartialEq)]
pub(super) struct User {
    pub(super) rules: Vec<Vec<u8>>,
}

impl User {
    pub(super) fn has(&self, rule: &[u8]) -> bool {
        self.rules.iter().any(|own| own == rule)
    }

    /// Returns `true` if the user accepts any password.
    pub(super) fn is_open(&self) -> bool {
        self.has(b"on") && self.has(b"nopass")
    }

    /// Returns `true` if `password` is one of the user's own.
    pub(super) fn has_password(&self, password: &[u8]) -> bool {
        self.has(&Self::rule_for(password))
    }

    /// Returns the rule that adds the hash of `password`.
    pub(super) fn rule_for(password: &[u8]) -> Vec<u8> {
        format!("#{}", hex(Sha256::new_with_prefix(password))).into()
    }

    /// Returns the rules that add the hashes of the passwords.
    pub(super) fn hashes(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.rules.iter().filter(|rule| rule.starts_with(b"#"))
    }
}

/// Saves the users and the options of the first of `primaries`, and lists their files in `manifest`.
/// A command that the node refuses leaves the backup without that file, and unverified.
pub(super) async fn save(
    access: &Access,
    primaries: &[Address],
    destination: &Destination,
    manifest: &mut Manifest,
    console: &Console,
) -> Result<(), String> {
    let Some((node, others)) = primaries.split_first() else {
        return Ok(());
    };
    let failed = |failure| format!("{node}: {failure}. The backup is incomplete");
    let mut client = Client::connect(access, node).await.map_err(failed)?;
    let write = async |name: &str, what: &str, rights: &str, content: &Result<Vec<u8>, Failure>| {
        match content {
            Ok(bytes) => {
                let (name, mut file) = destination.create(name)?;
                let failed = |error| destination.describe(&name, &error);
                file.write(bytes).await.map_err(failed)?;
                file.finish().await.map_err(failed)?;
                Ok(Some(Attachment {
                    file: name,
                    node: node.to_string(),
                    bytes: bytes.len() as u64,
                    sha256: hex(Sha256::new_with_prefix(bytes)),
                }))
            }
            Err(Failure::Refused(error)) => {
                let error = error.replace(char::is_control, "?");
                console.unverified(&format!(
                    "The backup has no {what}, which need {rights} ({node}: {error}). To save only \
                     the data, add --skip-settings"
                ));
                Ok(None)
            }
            Err(failure) => Err(failed(failure.clone())),
        }
    };
    let users = query_users(&mut client).await;
    manifest.users = write(USERS_FILE, "ACL users", "+acl|list", &users).await?;
    let options = query_options(&mut client).await;
    let options = options.map(|text| without_secrets(&text));
    manifest.options = write(OPTIONS_FILE, "options", "+config|get", &options).await?;

    let Ok(saved) = users.map(|text| parse_users(&text)) else {
        return Ok(());
    };
    let query = async |other| query_users(&mut Client::connect(access, other).await?).await;
    for (other, text) in others.iter().zip(join_all(others.iter().map(query)).await) {
        if text.is_ok_and(|text| !parse_users(&text).keys().eq(saved.keys())) {
            console.unverified(&format!(
                "{other} has other ACL users than {node}, whose users are saved. Run 'shoal doctor'"
            ));
        }
    }
    Ok(())
}

/// Removes the lines of a file of options that may hold a secret.
fn without_secrets(text: &[u8]) -> Vec<u8> {
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    let public = lines.filter(|line| {
        let options = parse_options(line);
        !options.is_empty() && options.iter().all(|(name, value)| is_public(name, value))
    });
    public.flatten().copied().collect()
}

fn is_public(name: &str, value: &[u8]) -> bool {
    const SECRET_WORDS: [&str; 7] = [
        "auth",
        "credential",
        "key",
        "pass",
        "pwd",
        "secret",
        "token",
    ];
    match shoal_config::options::find(name.as_bytes()) {
        // The name of the replicas' user is in the file of users too.
        Some((option, _)) => {
            option.name == "masteruser" || !shoal_config::is_sensitive(name.as_bytes())
        }
        // Any text could be a secret in an option of another server, or of its modules.
        None if matches!(value, b"yes" | b"no") => true,
        None => {
            let name = name.to_ascii_lowercase();
            value
                .iter()
                .all(|byte| byte.is_ascii_digit() || *byte == b'-')
                && !SECRET_WORDS.iter().any(|word| name.contains(word))
        }
    }
}

/// Returns the node's users in the format of their file.
pub(super) async fn query_users(client: &mut Client) -> Result<Vec<u8>, Failure> {
    let reply = client.query_frame(&["ACL", "LIST"]).await?;
    let lines = reply.as_items().unwrap_or_default().iter();
    let lines = lines.filter_map(Frame::as_bytes);
    Ok(lines.flat_map(|line| [line, b"\n"].concat()).collect())
}

/// Returns the node's options in the format of their file.
pub(super) async fn query_options(client: &mut Client) -> Result<Vec<u8>, Failure> {
    let patterns = shoal_observer::Settings::patterns();
    let query = Vec::from_iter(["CONFIG", "GET"].into_iter().chain(patterns));
    let reply = match client.query_frame(&query).await {
        // Servers before Redis 7 take only one pattern, and hide no options.
        Err(Failure::Refused(_)) => client.query_frame(&["CONFIG", "GET", "*"]).await?,
        reply => reply?,
    };
    let line = |(name, value): (&Frame, &Frame)| {
        let mut line = format!("{} ", text_of(name)).into_bytes();
        quote(value.as_bytes().unwrap_or_default(), &mut line);
        line.push(b'\n');
        line
    };
    let mut lines = Vec::from_iter(reply.as_pairs().into_iter().flatten().map(line));
    lines.sort_unstable();
    Ok(lines.concat())
}

/// Parses the lines of `ACL LIST`.
pub(super) fn parse_users(text: &[u8]) -> Users {
    let user = |line: &[u8]| {
        let (name, rules) = acl_user(line)?;
        let rules = rules.map(<[u8]>::to_vec).collect();
        Some((name.to_vec(), User { rules }))
    };
    text.split(|byte| *byte == b'\n').filter_map(user).collect()
}

/// Parses a file of options. An option that has an alias is listed under its main name only.
pub(super) fn parse_options(text: &[u8]) -> Values {
    let option = |line: &[u8]| {
        let [name, value] = <[Vec<u8>; 2]>::try_from(split_args(line)?).ok()?;
        let name = match shoal_config::options::find(&name) {
            Some((option, _)) => option.name.to_owned(),
            None => name.escape_ascii().to_string(),
        };
        Some((name, value))
    };
    text.split(|byte| *byte == b'\n')
        .filter_map(option)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_of_known_and_unknown_options_are_removed() {
        let public = "hz \"10\"\nmasteruser \"copy\"\nmodule.limit \"5\"\nmodule.keys \"no\"\n";
        let secret =
            "primaryauth \"a\"\nrequirepass \"1\"\nldap.bind_passwd \"1\"\nmodule.url \"a\"\n";
        let text = without_secrets([secret, public].concat().as_bytes());
        assert_eq!(String::from_utf8(text).unwrap(), public);
    }
}
