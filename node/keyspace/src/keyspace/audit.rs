//! Verifies the key counts and the memory accounting by scanning every key. For fuzzing and tests.

use crate::database::Database;
use crate::keyspace::Keyspace;
use crate::table::Table;

/// The key counts and the memory usage of a database.
#[derive(Debug, Default, Eq, PartialEq)]
struct Totals {
    keys: usize,
    expiring: usize,
    memory: usize,
    expiring_memory: usize,
}

impl Keyspace {
    /// Recounts all keys and their memory, and compares the results with the running totals.
    ///
    /// # Errors
    ///
    /// Returns a description of the first inconsistency.
    #[doc(hidden)]
    pub fn audit(&self) -> Result<(), String> {
        for (number, database) in self.tables.databases().iter().enumerate() {
            let recorded = Totals {
                keys: database.len(),
                expiring: database.expiring(),
                memory: database.memory(),
                expiring_memory: database.expiring_memory(),
            };
            let counted = self.count(number, database)?;
            if recorded != counted {
                return Err(format!(
                    "database {number}: the running totals are {recorded:?}, but a recount gives {counted:?}"
                ));
            }
        }
        Ok(())
    }

    fn count(&self, db: usize, database: &Database) -> Result<Totals, String> {
        let mut totals = Totals::default();
        for (index, table) in database.tables() {
            let before = (totals.keys, totals.expiring);
            totals.memory += size_of::<Table>() + table.bytes();
            for entry in table.iter() {
                totals.keys += 1;
                totals.expiring += usize::from(entry.has_expiry());
                totals.memory += entry.memory();
                totals.expiring_memory += usize::from(entry.has_expiry()) * entry.memory();
                if entry.mark() != 0 && !self.tables.databases().may_have_marks() {
                    let key = entry.key().escape_ascii();
                    return Err(format!(
                        "key {key} has a snapshot mark, but no snapshot is in progress"
                    ));
                }
                let found = self.tables.get(db, entry.key());
                if !found.is_some_and(|it| core::ptr::eq(it, entry)) {
                    let key = entry.key().escape_ascii();
                    return Err(format!(
                        "key {key} is in table {index}, but a lookup does not find it"
                    ));
                }
            }
            let counted = (totals.keys - before.0, totals.expiring - before.1);
            if counted != (table.len(), table.expiring()) {
                return Err(format!(
                    "table {index}: key counts differ from the recount {counted:?}"
                ));
            }
        }
        Ok(totals)
    }
}
