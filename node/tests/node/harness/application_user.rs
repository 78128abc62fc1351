//! The ACL user that the manual recommends for applications. The rules are read from the manual, so
//! that the tests run what a reader would.

use super::{Client, words};

/// The rules for an application that chooses its own names in database 0.
pub(crate) const ALL_NAMES: &str = "allkeys allchannels";

/// Returns the text between the first `start` and the next `end` in the manual's section.
fn excerpt(start: &str, end: &str) -> String {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guide/connect.md");
    let page = std::fs::read_to_string(page).unwrap();
    let heading = "## Create a user for an application";
    let (_, section) = page.split_once(heading).unwrap();
    let (_, rest) = section.split_once(start).unwrap();
    rest.split_once(end).unwrap().0.to_owned()
}

/// Returns the rules that confine an application to database 1.
pub(crate) fn own_database() -> String {
    excerpt("by appending `", "`")
}

/// Gives the user `name` the manual's rules, followed by `more`. The password is `app-secret`.
pub(crate) fn create(admin: &mut Client, name: &str, more: &str) {
    let rules = excerpt("\nuser app ", "\n");
    let command = format!("ACL SETUSER {name} {rules} {more}");
    admin.ok(&Vec::from_iter(command.split_whitespace()));
}

/// Applies the rules to the user `default` of unmanaged nodes, for the examples that take no login.
/// The replicas first reconnect as a user of their own, because the rules would break their links.
pub(crate) fn restrict_default(admins: impl IntoIterator<Item = Client>) {
    let mut admins = Vec::from_iter(admins);
    for command in [
        "ACL SETUSER replica on >secret +psync +replconf +ping",
        "CONFIG SET masteruser replica masterauth secret",
    ] {
        admins.iter_mut().for_each(|it| it.ok(&words(command)));
    }
    for admin in &mut admins {
        let count = admin.text(&words("CLIENT KILL TYPE replica"));
        let count: usize = count.parse().unwrap();
        admin.wait_until(&["INFO", "replication"], |info| {
            info.matches("state=online").count() >= count
        });
        create(admin, "default", &format!("nopass {ALL_NAMES}"));
    }
}
