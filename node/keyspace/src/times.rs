//! Parsing and validation of expiry times, and of the options of `SET` and `GETEX`.

use shoal_resp::Args;
use shoal_slots::UnixMillis;

use crate::commands::is_word;
use crate::commands::strings::Condition;
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// The unit and the origin of a time argument.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct TimeForm {
    pub(crate) seconds: bool,
    /// Whether the time is relative to now instead of the Unix epoch.
    pub(crate) relative: bool,
}

impl TimeForm {
    pub(crate) const SECONDS: Self = Self {
        seconds: true,
        relative: true,
    };
    pub(crate) const MILLIS: Self = Self {
        seconds: false,
        relative: true,
    };
    pub(crate) const UNIX_SECONDS: Self = Self {
        seconds: true,
        relative: false,
    };
    pub(crate) const UNIX_MILLIS: Self = Self {
        seconds: false,
        relative: false,
    };

    /// Converts `amount` to milliseconds since the Unix epoch. Returns `None` on overflow.
    pub(crate) fn resolve(self, amount: i64, now: UnixMillis) -> Option<i64> {
        let millis = if self.seconds {
            amount.checked_mul(1000)?
        } else {
            amount
        };
        if self.relative {
            millis.checked_add(now.0)
        } else {
            Some(millis)
        }
    }

    /// Parses and [resolves](Self::resolve) a time argument that must not be negative.
    fn resolve_from_zero(
        self,
        arg: &[u8],
        now: UnixMillis,
        command: &'static str,
    ) -> Result<i64, ErrorReply> {
        let amount = parse_int(arg).ok_or(ErrorReply::NotInteger)?;
        let when = (amount >= 0).then(|| self.resolve(amount, now)).flatten();
        when.ok_or(ErrorReply::ExpireTime(command))
    }

    /// Parses and [resolves](Self::resolve) a time argument that must be positive.
    pub(crate) fn resolve_positive(
        self,
        arg: &[u8],
        now: UnixMillis,
        command: &'static str,
    ) -> Result<i64, ErrorReply> {
        let amount = parse_int(arg).ok_or(ErrorReply::NotInteger)?;
        let when = if amount > 0 {
            self.resolve(amount, now)
        } else {
            None
        };
        when.ok_or(ErrorReply::ExpireTime(command))
    }
}

/// Returns `true` if the expiry time `when` has already passed, so that the command must delete the
/// key immediately.
///
/// Always returns `false` on a replica, during AOF replay, and for commands from the source of a
/// slot migration. In those cases, the deletion arrives as a separate command.
pub(crate) const fn is_past(when: i64, ctx: &Ctx<'_>) -> bool {
    when <= ctx.now.0 && !ctx.from_primary && !ctx.keyspace.is_replica()
}

/// The command whose options are parsed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Target {
    /// `SET`: all options except `PERSIST`, `FNX` and `FXX`.
    Set,
    /// `GETEX` and `HGETEX`, whose only options are an expiry time and `PERSIST`.
    Get,
    /// `HSETEX`: an expiry time, `KEEPTTL`, `NX`, `XX`, `FNX` and `FXX`.
    Fields,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SetOptions<'a> {
    pub(crate) only_new: bool,
    pub(crate) only_existing: bool,
    /// `FNX`: set the hash fields only if none of them exists.
    pub(crate) only_new_fields: bool,
    /// `FXX`: set the hash fields only if all of them exist.
    pub(crate) only_existing_fields: bool,
    pub(crate) get: bool,
    pub(crate) keep_ttl: bool,
    pub(crate) persist: bool,
    /// A condition on the key's current value, such as `IFEQ`.
    pub(crate) condition: Option<Condition<'a>>,
    time: Option<(TimeForm, &'a [u8])>,
}

impl<'a> SetOptions<'a> {
    pub(crate) fn parse(args: Args<'a>, target: Target) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        let mut args = args.iter();
        while let Some(token) = args.next() {
            if !options.take(token, &mut args, target)? {
                return Err(ErrorReply::Syntax);
            }
        }
        Ok(options)
    }

    /// Parses the option `token`, taking its value from `args` if it has one. Returns `false` if
    /// the command `target` does not accept the option, or if it conflicts with an earlier option.
    pub(crate) fn take(
        &mut self,
        token: &[u8],
        args: &mut impl Iterator<Item = &'a [u8]>,
        target: Target,
    ) -> Result<bool, ErrorReply> {
        let form = [
            ("EX", TimeForm::SECONDS),
            ("PX", TimeForm::MILLIS),
            ("EXAT", TimeForm::UNIX_SECONDS),
            ("PXAT", TimeForm::UNIX_MILLIS),
        ];
        if let Some((_, form)) = form.into_iter().find(|(name, _)| is_word(token, name)) {
            let fits = self.time.is_none_or(|(earlier, _)| earlier == form);
            self.time = Some((form, args.next().ok_or(ErrorReply::Syntax)?));
            return Ok(fits && !self.keep_ttl && !self.persist);
        }
        Ok(match target {
            Target::Set | Target::Fields if is_word(token, "NX") => {
                self.only_new = true;
                !self.only_existing
            }
            Target::Set | Target::Fields if is_word(token, "XX") => {
                self.only_existing = true;
                !self.only_new
            }
            Target::Set if is_word(token, "GET") => {
                self.get = true;
                true
            }
            Target::Fields if is_word(token, "FNX") => {
                self.only_new_fields = true;
                !self.only_existing_fields
            }
            Target::Fields if is_word(token, "FXX") => {
                self.only_existing_fields = true;
                !self.only_new_fields
            }
            Target::Set | Target::Fields if is_word(token, "KEEPTTL") => {
                self.keep_ttl = true;
                self.time.is_none()
            }
            Target::Get if is_word(token, "PERSIST") => {
                self.persist = true;
                self.time.is_none()
            }
            // Parse a value condition such as `IFEQ`. As in Redis, a condition is rejected after
            // `NX` or `XX`. A second condition is accepted only if it has the same keyword as the
            // first.
            Target::Set if !self.only_new && !self.only_existing => {
                let earlier = self.condition.take();
                self.condition = Condition::parse(token, args)?;
                self.condition.is_some_and(|condition| {
                    earlier.is_none_or(|earlier| earlier.is_like(&condition))
                })
            }
            _ => false,
        })
    }

    pub(crate) const fn has_time(&self) -> bool {
        self.time.is_some()
    }

    /// Returns the expiry time from the `EX`, `PX`, `EXAT` or `PXAT` option, in milliseconds since
    /// the Unix epoch.
    pub(crate) fn when(
        &self,
        now: UnixMillis,
        command: &'static str,
    ) -> Result<Option<i64>, ErrorReply> {
        self.time
            .map(|(form, arg)| form.resolve_positive(arg, now, command))
            .transpose()
    }

    /// Like [`Self::when`], but for hash fields, which also accept a time of zero.
    pub(crate) fn when_for_fields(
        &self,
        now: UnixMillis,
        command: &'static str,
    ) -> Result<Option<i64>, ErrorReply> {
        self.time
            .map(|(form, arg)| form.resolve_from_zero(arg, now, command))
            .transpose()
    }
}
