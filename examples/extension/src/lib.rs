//! A data type that keeps the count and the sum of a series of integers.

use shoal_keyspace::extension::{Call, Edit, Error, Key, ModuleReader, ModuleWriter, ValueType};

/// The count and the sum.
#[derive(Clone, Copy, Debug, Default)]
struct Series(i64, i64);

impl ValueType for Series {
    const NAME: &str = "my-series";
    const VERSION: u16 = 1;

    fn save(&self, out: &mut ModuleWriter<'_>) {
        out.signed(self.0);
        out.signed(self.1);
    }

    fn load(input: &mut ModuleReader, version: u16) -> Result<Self, Error> {
        match version {
            1 => Ok(Self(input.signed()?, input.signed()?)),
            _ => Err(Error::new("unknown version")),
        }
    }

    fn heap_bytes(&self) -> usize {
        0
    }
}

fn get(call: &mut Call<'_>) -> Result<(), Error> {
    let Series(count, sum) = call.db.get(call.key()?)?.copied().unwrap_or_default();
    call.reply.array(2);
    call.reply.integer(count);
    call.reply.integer(sum);
    Ok(())
}

fn add(call: &mut Call<'_>) -> Result<(), Error> {
    extend(call, call.key()?, Series(1, call.integer(2)?))
}

fn merge(call: &mut Call<'_>) -> Result<(), Error> {
    let source = call.keys().nth(1).ok_or(Error::SYNTAX)?;
    let more = call.db.get(source)?.copied().unwrap_or_default();
    extend(call, call.key()?, more)
}

fn extend(call: &mut Call<'_>, key: Key<'_>, more: Series) -> Result<(), Error> {
    let updated = call.db.update(key, |it: &mut Edit<'_, Series>| {
        let totals = it.0.checked_add(more.0).zip(it.1.checked_add(more.1));
        (it.0, it.1) = totals.ok_or(Error::new("ERR the series would overflow"))?;
        Ok(())
    })?;
    updated.map_or_else(|| call.db.insert(key, more), Ok)
}

shoal_keyspace::extension! {
    /// The `SERIES.*` commands.
    pub static SERIES { name: "series", version: 1, category: "series", types: [Series] }
    /// Returns the count and the sum of a series.
    fn get "SERIES.GET key" { flags: "readonly fast", keys: "RO access" }
    /// Adds a number to a series.
    fn add "SERIES.ADD key number:integer" { flags: "write denyoom fast", keys: "RW update" }
    /// Adds the numbers of one series to another.
    fn merge "SERIES.MERGE key source:key" { flags: "write denyoom", keys: "RW update, RO access" }
}
