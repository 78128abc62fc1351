//! Database permission checks.

use std::collections::BTreeSet;

use shoal_commands::{AclCategories, Attributes, Command, KeyFlags, KeySpec};
use shoal_resp::Args;

/// The selected database and the number of databases, as input to a permission check.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Databases {
    /// The index of the database that the client has selected.
    pub selected: usize,
    /// The number of databases on the server.
    pub count: usize,
}

impl Default for Databases {
    fn default() -> Self {
        Self {
            selected: 0,
            count: 1,
        }
    }
}

impl Databases {
    /// Checks whether a request accesses only the `allowed` databases. Returns `None` if it does.
    ///
    /// If an argument names a denied database, returns the index of the first such argument.
    ///
    /// Returns `Some(0)` for a denial that no argument causes. Either the selected database is
    /// denied, or the command accesses all databases and one of them is denied.
    pub(crate) fn first_denied(
        self,
        spec: &Command<impl Sized>,
        attributes: Attributes,
        args: Args<'_>,
        allowed: &BTreeSet<usize>,
    ) -> Option<usize> {
        let named = self.database_arguments(spec, attributes, args);
        let denied = named.iter().find(|(_, db)| !allowed.contains(db));
        if let Some((index, _)) = denied {
            return Some(*index);
        }
        let allows = if attributes.contains(Attributes::ALL_DATABASES) {
            (0..self.count).all(|db| allowed.contains(&db))
        } else {
            attributes.contains(Attributes::DATABASE_ARGS)
                || !touches_selected(spec)
                || allowed.contains(&self.selected)
        };
        (!allows).then_some(0)
    }

    /// Returns the databases that a request names, as in `SELECT 1` or `MOVE key 2`. The result is
    /// a list of (argument index, database) pairs.
    ///
    /// If any of these arguments is not a valid database, the list is empty. The client then
    /// receives the command's own error for the invalid argument, rather than a permission error.
    fn database_arguments(
        self,
        spec: &Command<impl Sized>,
        attributes: Attributes,
        args: Args<'_>,
    ) -> Vec<(usize, usize)> {
        let indices = if attributes.contains(Attributes::DATABASE_ARGS) {
            (1..usize::from(spec.arity.unsigned_abs())).collect()
        } else if attributes.contains(Attributes::TARGET_DATABASE_ARG) {
            vec![2]
        } else if attributes.contains(Attributes::TARGET_DATABASE_OPTION) {
            let is_db = |index: &usize| {
                let word = args.get(index - 1);
                word.is_some_and(|word| word.eq_ignore_ascii_case(b"db"))
            };
            (4..args.len()).filter(is_db).collect()
        } else {
            return Vec::new();
        };
        let named = indices.into_iter().map(|index| {
            let text = core::str::from_utf8(args.get(index)?).ok()?;
            let db = text.parse().ok().filter(|db| *db < self.count)?;
            Some((index, db))
        });
        named.collect::<Option<_>>().unwrap_or_default()
    }
}

/// Returns whether a command accesses the client's selected database. Commands such as `SPUBLISH`
/// do not, although they have a key specification for their shard channel.
fn touches_selected(spec: &Command<impl Sized>) -> bool {
    let about_keys = AclCategories::KEYSPACE | AclCategories::READ | AclCategories::WRITE;
    let has_keys = |rule: &KeySpec| !rule.flags.contains(KeyFlags::NOT_KEY);
    spec.categories().intersects(about_keys) || spec.key_specs.iter().any(has_keys)
}

#[cfg(test)]
mod tests {
    use shoal_commands::TABLE;

    use super::*;
    use crate::{Denied, Policy, Reason, Users};

    /// The expected results were captured from Valkey 9.1.2 with 16 databases. Each denial has its
    /// reason and the index of the denied argument, which is 0 if no argument is at fault.
    #[test]
    fn database_permissions_deny_same_requests_as_valkey() {
        use Reason::{Command, Database, Key};
        let mut users = Users::new(Policy::default());
        for (rules, selected, request, denied) in [
            ("+@all ~* db=1,2", 0, "GET k", Some((Database, 0))),
            ("+@all ~* db=1,2", 1, "GET k", None),
            ("+@all ~* db=1,2", 0, "PING", None),
            ("+@all ~* db=1,2", 0, "INFO", None),
            ("+@all ~* db=1,2", 0, "DBSIZE", Some((Database, 0))),
            ("+@all ~* db=1,2", 0, "WATCH k", Some((Database, 0))),
            ("+@all ~* db=1,2", 0, "EVAL x 0", Some((Database, 0))),
            ("+@all ~* &* db=1,2", 0, "SPUBLISH a b", None),
            ("+@all ~* db=1,2", 0, "SELECT 2", None),
            ("+@all ~* db=1,2", 1, "SELECT 0", Some((Database, 1))),
            ("+@all ~* db=1,2", 1, "SELECT 99", None),
            ("+@all ~* db=1,2", 0, "SWAPDB 1 2", None),
            ("+@all ~* db=1,2", 1, "SWAPDB 1 0", Some((Database, 2))),
            ("+@all ~* db=1,2", 1, "SWAPDB 3 99", None),
            ("+@all ~* db=1,2", 1, "MOVE k 0", Some((Database, 2))),
            ("+@all ~* db=1,2", 0, "MOVE k 1", Some((Database, 0))),
            ("+@all ~* db=1,2", 1, "MOVE k 2", None),
            ("+@all ~* db=1,2", 1, "COPY k k DB 0", Some((Database, 4))),
            (
                "+@all ~* db=1,2",
                1,
                "COPY k k REPLACE DB 3",
                Some((Database, 5)),
            ),
            ("+@all ~* db=1,2", 1, "COPY k db DB 2", None),
            ("+@all ~* db=1,2", 1, "FLUSHDB", None),
            ("+@all ~* db=1,2", 1, "FLUSHALL", Some((Database, 0))),
            (
                "+@all ~* db=0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15",
                1,
                "FLUSHALL",
                None,
            ),
            ("+@all ~* resetdbs", 0, "GET k", Some((Database, 0))),
            ("+@all -select ~* db=0", 0, "SELECT 1", Some((Database, 1))),
            // If several selectors deny a request, a denied command or key is reported in
            // preference to a denied database.
            ("+get ~* db=0 (+set db=1)", 0, "SET a b", Some((Command, 0))),
            ("+get ~* db=0 (+set db=1)", 1, "SET a b", Some((Key, 1))),
            ("+get ~* db=0 (+set db=1)", 1, "GET a", Some((Command, 0))),
            (
                "+@all ~* db=0 (+@all ~* db=1)",
                0,
                "MOVE k 1",
                Some((Database, 2)),
            ),
            ("+@all ~* db=0 (+@all ~* db=1)", 0, "SELECT 1", None),
        ] {
            users.remove(b"alice");
            let rules: Vec<&[u8]> = rules.split(' ').map(str::as_bytes).collect();
            let user = users.set(b"alice", &rules).expect("valid rules").after;
            let words: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
            let args = Args::from_slices(&words);
            let databases = Databases {
                selected,
                count: 16,
            };
            let found = user.check_in(databases, TABLE.find(args).expect(request), args);
            let denied = denied.map(|(reason, index)| Denied { reason, index });
            assert_eq!(
                found.err(),
                denied,
                "{request} in {selected} with {rules:?}"
            );
        }
    }

    #[test]
    fn database_rules_are_formatted_as_in_valkey() {
        let mut users = Users::new(Policy::default());
        for (rule, shown) in [
            ("+get", "-@all +get"),
            ("db=3,1,01", "db=1,3 -@all +get"),
            ("DB=2", "db=2 -@all +get"),
            ("resetdbs", "resetdbs -@all +get"),
            ("AllDBs", "-@all +get"),
            ("(db=1 +set)", "-@all +get (resetchannels db=1 -@all +set)"),
        ] {
            let user = users
                .set(b"alice", &[rule.as_bytes()])
                .expect("valid rules")
                .after;
            let line = String::from_utf8(user.describe(Policy::default())).expect("text");
            let expected = format!("resetchannels {shown}");
            assert!(line.ends_with(&expected), "{line}, not {expected}");
        }
    }
}
