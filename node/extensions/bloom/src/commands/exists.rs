//! `BF.EXISTS` and `BF.MEXISTS`.

use shoal_keyspace::extension::{Call, Error};

use crate::filter::Filter;

pub(crate) fn exists(call: &mut Call<'_>) -> Result<(), Error> {
    let key = call.key()?;
    // Redis treats a key of another type as an empty filter.
    let filter = call.db.get::<Filter>(key).ok().flatten();
    for item in call.args.slice(2..).iter() {
        call.reply
            .boolean(filter.is_some_and(|it| it.contains(item)));
    }
    Ok(())
}

pub(crate) fn mexists(call: &mut Call<'_>) -> Result<(), Error> {
    call.reply.array(call.args.len() - 2);
    exists(call)
}
