//! A client's command.

use shoal_commands::{Attributes, Command, CommandError, CommandFlags, TABLE};
use shoal_resp::Args;

use crate::class::Class;
use crate::context::Context;
use crate::scripts::{Sha, parse_sha};
use crate::wire;

/// A client's command that has passed the checks of name and arity.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) command: &'static Command,
    pub(crate) class: Class,
    pub(crate) attributes: Attributes,
    pub(crate) args: Args<'a>,
    /// The command as an array of bulk strings.
    pub(crate) bytes: &'a [u8],
}

impl<'a> Request<'a> {
    #[inline(always)]
    pub(crate) fn new(
        cx: &Context,
        args: Args<'a>,
        bytes: &'a [u8],
    ) -> Result<Self, Box<CommandError>> {
        let command = cx.config.catalog.resolve(args)?;
        let number = TABLE.number_of(command);
        let built_in = cx.classes.get(number).copied();
        Ok(Self {
            command,
            class: built_in.unwrap_or_else(|| Class::of_extension(command)),
            attributes: Attributes::of(number),
            args,
            bytes,
        })
    }

    /// Calls `visit` with an encoded command that has passed the checks before.
    pub(crate) fn with<T>(
        cx: &mut Context,
        bytes: &[u8],
        visit: impl FnOnce(&mut Context, Request<'_>) -> T,
    ) -> Option<T> {
        wire::with_args(bytes, |args| {
            let request = Request::new(cx, args, bytes).ok()?;
            Some(visit(cx, request))
        })?
    }

    /// Returns the command's name as a user would write it.
    pub(crate) fn title(&self) -> String {
        self.command.name.replace('|', " ").to_uppercase()
    }

    #[inline]
    pub(crate) const fn is_read(&self) -> bool {
        self.command.flags.contains(CommandFlags::READONLY)
    }

    /// Returns whether the command reads or deletes all keys of the client's database.
    pub(crate) const fn covers_database(&self) -> bool {
        self.attributes.contains(Attributes::COVERS_DATABASE)
    }

    /// Caches the script that the request contains. Returns the script that it refers to.
    pub(crate) fn note_script(&self, cx: &mut Context) -> Option<Sha> {
        let script = self.args.get(1)?;
        if self.attributes.contains(Attributes::RUNS_SCRIPT) {
            cx.cache_script(script);
        }
        self.digest()
    }

    /// Returns the cached script that the request runs.
    pub(crate) fn digest(&self) -> Option<Sha> {
        parse_sha(self.args.get(1)?)
            .filter(|_| self.attributes.contains(Attributes::RUNS_CACHED_SCRIPT))
    }
}
