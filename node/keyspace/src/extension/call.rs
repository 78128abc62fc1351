//! The execution of an extension's command.

use shoal_commands::{Command, CommandFlags, KeyFlags};
use shoal_resp::{Args, ReplyWriter};
use shoal_slots::UnixMillis;

use super::database::Database;
use super::error::Error;
use super::expiry;
use crate::ctx::Ctx;
use crate::numbers::parse_int;
use crate::room::Room;

/// One call of a command. The host has checked its arity, permissions and routing.
///
/// A handler writes one reply. If it writes none, the reply is `OK`. If it returns an error, that
/// error replaces whatever it has written.
#[derive(Debug)]
pub struct Call<'a> {
    /// The arguments, the command's name first.
    pub args: Args<'a>,
    /// The database that the client has selected.
    pub db: Database<'a>,
    /// The writer for the reply, in the client's protocol version.
    pub reply: ReplyWriter<'a>,
    /// The request in which the host has checked the keys, even if a handler changes `args`.
    request: Args<'a>,
    spec: &'static Command,
    now: UnixMillis,
    is_replay: bool,
    room: Room,
}

/// A key that a command declares. A handler can access no other keys.
#[derive(Clone, Copy, Debug)]
pub struct Key<'a> {
    name: &'a [u8],
    index: usize,
    pub(super) is_writable: bool,
}

impl<'a> Key<'a> {
    /// Returns the name of the key.
    #[must_use]
    pub const fn name(self) -> &'a [u8] {
        self.name
    }

    /// Returns the position of the key among the arguments.
    #[must_use]
    pub const fn index(self) -> usize {
        self.index
    }
}

impl<'a> Call<'a> {
    /// Returns the argument at `index`, or an empty slice if there is none. The command's name is
    /// at index 0.
    #[inline]
    #[must_use]
    pub fn arg(&self, index: usize) -> &'a [u8] {
        self.args.get(index).unwrap_or_default()
    }

    /// Parses the argument at `index` as a decimal integer.
    ///
    /// # Errors
    /// Returns [`Error::NOT_INTEGER`] for anything else.
    pub fn integer(&self, index: usize) -> Result<i64, Error> {
        parse_int(self.arg(index)).ok_or(Error::NOT_INTEGER)
    }

    /// Returns the first key of the request.
    ///
    /// # Errors
    /// Returns [`Error::SYNTAX`] if the request has no key.
    pub fn key(&self) -> Result<Key<'a>, Error> {
        self.keys().next().ok_or(Error::SYNTAX)
    }

    /// Returns the keys of the request, in the order in which the command declares them.
    pub fn keys(&self) -> impl Iterator<Item = Key<'a>> + Clone + use<'a> {
        let writes = self.spec.flags.contains(CommandFlags::WRITE);
        let keys = self.spec.keys(self.request);
        let keys = keys.filter(|found| !found.rule.flags.contains(KeyFlags::NOT_KEY));
        keys.map(move |found| Key {
            name: found.key,
            index: found.index,
            is_writable: writes && !found.rule.flags.contains(KeyFlags::RO),
        })
    }

    /// Returns the wall-clock time. A command whose effect depends on it must call
    /// [`Database::replicate_as`], unless it uses the time only for [`Database::set_expiry`].
    #[must_use]
    pub const fn now(&self) -> UnixMillis {
        self.now
    }

    /// Returns whether the command comes from a primary, the AOF or a slot migration. It has then
    /// succeeded elsewhere, so refusing it for exceeding a limit would lose the write.
    #[must_use]
    pub const fn is_replay(&self) -> bool {
        self.is_replay
    }

    /// Returns the memory that the command may allocate. It is unlimited for a replayed command.
    /// The one exception is `BF.RESERVE`, which a replica repeats once it has the room.
    #[must_use]
    pub const fn room(&self) -> Room {
        self.room
    }
}

/// Runs the handler of the command `spec`.
pub fn run(
    ctx: &mut Ctx<'_>,
    spec: &'static Command,
    handler: fn(&mut Call<'_>) -> Result<(), Error>,
) {
    let (access, start, dirty) = (ctx.access(), ctx.reply.len(), ctx.effects.dirty);
    let mut shortage = None;
    let mut call = Call {
        room: ctx.room(),
        args: ctx.args,
        db: Database::new(ctx.keyspace, ctx.effects, access),
        reply: ctx.reply.reborrow(),
        request: ctx.args,
        spec,
        now: ctx.now,
        is_replay: ctx.from_primary,
    };
    match handler(&mut call) {
        Ok(()) if call.reply.len() == start => call.reply.ok(),
        Ok(()) => {}
        Err(error) => {
            call.reply.truncate(start);
            call.reply.error(error.as_str());
            // A replica would take the failure of the replicated command for a sign of divergence.
            let keys = call.keys();
            if call.db.changes() > dirty {
                call.db.replicate_values(keys);
            } else {
                shortage = error.1;
            }
        }
    }
    let (has_changed, expiries) = (call.db.changes() > dirty, call.db.into_expiries());
    if !expiries.is_empty() && !ctx.from_primary {
        expiry::apply(ctx, expiries, has_changed);
    } else {
        ctx.keyspace.call.shortage = shortage;
    }
}
