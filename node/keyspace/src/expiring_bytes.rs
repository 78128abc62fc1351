//! The memory of the keys with a TTL, which is all that a `volatile-*` policy can free.

/// The bytes of a database's entries with a TTL.
#[derive(Debug, Default)]
pub(crate) struct ExpiringBytes {
    total: usize,
    /// The only table with such entries, while `by_table` is empty.
    only: usize,
    /// The part of each table, so that a whole table can be removed in constant time.
    by_table: Box<[usize]>,
}

impl ExpiringBytes {
    pub(crate) const fn total(&self) -> usize {
        self.total
    }

    /// Records that an entry of `table`, one of `tables`, has changed from `old` to `new` bytes.
    #[inline]
    pub(crate) fn change(&mut self, table: usize, tables: usize, old: usize, new: usize) {
        if table != self.only && self.by_table.is_empty() {
            self.include(table, tables);
        }
        self.total = (self.total + new).saturating_sub(old);
        if let Some(part) = self.by_table.get_mut(table) {
            *part = (*part + new).saturating_sub(old);
        }
    }

    #[cold]
    fn include(&mut self, table: usize, tables: usize) {
        if self.total == 0 {
            self.only = table;
        } else {
            let part = |it| if it == self.only { self.total } else { 0 };
            self.by_table = (0..tables).map(part).collect();
        }
    }

    pub(crate) fn remove_table(&mut self, table: usize) {
        match self.by_table.get_mut(table) {
            Some(part) => self.total = self.total.saturating_sub(core::mem::take(part)),
            None if table == self.only => self.total = 0,
            None => {}
        }
    }
}
