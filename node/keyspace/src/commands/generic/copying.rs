//! The RENAME, RENAMENX, COPY and MOVE commands.

use crate::access::Access;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::extension::ModuleBox;
use crate::room::PROPAGATED_COPIES;

/// Implements `RENAME key newkey`.
pub(crate) fn rename(ctx: &mut Ctx<'_>) -> Outcome {
    try_rename(ctx).map(|_| ctx.reply.ok())
}

/// Implements `RENAMENX key newkey`.
pub(crate) fn renamenx(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, from, to) = (ctx.access(), ctx.arg(1), ctx.arg(2));
    if !ctx
        .keyspace
        .find_for_write(access, from, ctx.effects)
        .exists()
    {
        return Err(ErrorReply::NoSuchKey);
    }
    let free = from != to
        && !ctx
            .keyspace
            .find_for_write(access, to, ctx.effects)
            .exists();
    if free {
        relocate(ctx, access, from, access, to);
        notify_rename(ctx, from, to);
    }
    ctx.reply.integer(free.into());
    Ok(())
}

fn try_rename(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, from, to) = (ctx.access(), ctx.arg(1), ctx.arg(2));
    let source = ctx.keyspace.find_for_write(access, from, ctx.effects);
    if !source.exists() {
        return Err(ErrorReply::NoSuchKey);
    }
    if from != to {
        let target = ctx.keyspace.find_for_write(access, to, ctx.effects);
        ctx.keyspace.delete(target);
        relocate(ctx, access, from, access, to);
        notify_rename(ctx, from, to);
    }
    Ok(())
}

fn notify_rename(ctx: &mut Ctx<'_>, from: &[u8], to: &[u8]) {
    ctx.effects.changed(1);
    ctx.notify(EventClass::GENERIC, "rename_from", from);
    ctx.notify(EventClass::GENERIC, "rename_to", to);
}

/// Moves the value and the TTL of key `from` to key `to`, which must not exist. The two keys may be
/// in different databases.
fn relocate(ctx: &mut Ctx<'_>, from_access: Access, from: &[u8], to_access: Access, to: &[u8]) {
    let source = ctx.keyspace.locate(from_access, from);
    if let Some(entry) = ctx.keyspace.remove(source) {
        let target = ctx.keyspace.locate(to_access, to);
        ctx.keyspace.insert_with_clock(target, entry.rekeyed(to));
        ctx.effects.event(EventClass::NEW, "new", to_access.db, to);
    }
}

/// Implements `COPY source destination [DB destination-db] [REPLACE]`.
pub(crate) fn copy(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, from, to) = (ctx.access(), ctx.arg(1), ctx.arg(2));
    let (db, replace) = copy_options(ctx)?;
    if db == access.db && from == to {
        return Err(ErrorReply::SameObject);
    }
    let (source, access) = (access, access.in_database(db));
    let may_copy = ctx.keyspace.read(source, from, ctx.effects).is_some()
        && (!ctx
            .keyspace
            .find_for_write(access, to, ctx.effects)
            .exists()
            || replace);
    // Deleting an expired target can have moved the source.
    let source = ctx.keyspace.locate(source, from);
    let Some(entry) = ctx.keyspace.entry(source).filter(|_| may_copy) else {
        ctx.reply.integer(0);
        return Ok(());
    };
    let is_propagated = db == ctx.db && ctx.effects.enabled && ModuleBox::of(entry).is_some();
    let copies = if is_propagated { PROPAGATED_COPIES } else { 0 };
    ctx.room()
        .admit(entry.memory(), entry.memory().saturating_mul(copies))?;
    let copied = entry.copied(to);
    let target = ctx.keyspace.locate(access, to);
    if db == ctx.db {
        // A Redis replica refuses to copy the values of some module types.
        ModuleBox::replicate(&copied, ctx.effects);
    }
    ctx.keyspace.delete(target);
    let target = ctx.keyspace.locate(access, to);
    ctx.keyspace.insert(target, access, copied);
    ctx.effects.event(EventClass::NEW, "new", db, to);
    ctx.effects.changed(1);
    ctx.effects.event(EventClass::GENERIC, "copy_to", db, to);
    ctx.reply.integer(1);
    Ok(())
}

fn copy_options(ctx: &Ctx<'_>) -> Result<(usize, bool), ErrorReply> {
    let (mut db, mut replace) = (ctx.db, false);
    let mut index = 3;
    while let Some(word) = ctx.args.get(index) {
        if is_word(word, "REPLACE") {
            replace = true;
        } else if is_word(word, "DB") && index + 1 < ctx.args.len() {
            index += 1;
            db = database_arg(ctx, index)?;
        } else {
            return Err(ErrorReply::Syntax);
        }
        index += 1;
    }
    Ok((db, replace))
}

/// Parses the argument at position `index` as a database number, and checks that it is in range.
fn database_arg(ctx: &Ctx<'_>, index: usize) -> Result<usize, ErrorReply> {
    let number = i32::try_from(ctx.int_arg(index)?);
    let number = number.map_err(|_| ErrorReply::NotBetween(i32::MIN.into(), i32::MAX.into()))?;
    let db = usize::try_from(number)
        .ok()
        .filter(|&db| ctx.keyspace.is_database_open(db));
    db.ok_or(ErrorReply::DbIndex)
}

/// Implements `MOVE key db`.
pub(crate) fn r#move(ctx: &mut Ctx<'_>) -> Outcome {
    if ctx.keyspace.is_cluster() && ctx.keyspace.database_count() == 1 {
        return Err(ErrorReply::Text("ERR MOVE is not allowed in cluster mode"));
    }
    let (access, key) = (ctx.access(), ctx.arg(1));
    let to_access = access.in_database(database_arg(ctx, 2)?);
    if to_access.db == access.db {
        return Err(ErrorReply::SameObject);
    }
    let free = ctx
        .keyspace
        .find_for_write(access, key, ctx.effects)
        .exists()
        && !ctx
            .keyspace
            .find_for_write(to_access, key, ctx.effects)
            .exists();
    if free {
        relocate(ctx, access, key, to_access, key);
        ctx.effects.changed(1);
        ctx.notify(EventClass::GENERIC, "move_from", key);
        ctx.effects
            .event(EventClass::GENERIC, "move_to", to_access.db, key);
    }
    ctx.reply.integer(free.into());
    Ok(())
}
