//! Turns a client's command into the parts of a job, and their replies into the client's reply.

mod blocking;
mod broadcast;
mod connection;
mod finish;
mod keys;
mod pubsub;
mod scan;
mod tracking;
mod transaction;
mod wait;

use shoal_commands::{Attributes, Command, CommandError, TABLE};
use shoal_resp::{Args, is_cross_protocol};

pub(super) use blocking::Blocking;
pub(super) use finish::Finish;
pub(super) use pubsub::Subscriptions;
pub(super) use tracking::Tracking;
pub(super) use transaction::{Transaction, Watch};
pub(super) use wait::Written;

use super::job::{Target, Traits};
use super::{Access, Session};
use crate::class::Class;
use crate::context::Context;
use crate::wire;

/// A client's command that has passed the checks of name and arity.
#[derive(Clone, Copy)]
struct Request<'a> {
    command: &'static Command,
    class: Class,
    attributes: Attributes,
    args: Args<'a>,
    /// The command as an array of bulk strings.
    bytes: &'a [u8],
}

impl<'a> Request<'a> {
    #[inline]
    fn new(cx: &Context, args: Args<'a>, bytes: &'a [u8]) -> Result<Self, Box<CommandError>> {
        let command = TABLE.resolve(args)?;
        let number = TABLE.number_of(command);
        Ok(Self {
            command,
            class: cx.classes[number],
            attributes: Attributes::of(number),
            args,
            bytes,
        })
    }

    /// Returns the command's name as a user would write it.
    fn title(&self) -> String {
        self.command.name.replace('|', " ").to_uppercase()
    }
}

/// The result of planning a command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Planned {
    Yes,
    /// The command must be planned again after the current job.
    Later,
}

impl Session {
    /// Adds a command to the job. `bytes` is the command as an array of bulk strings. Returns
    /// `false` if the command must be planned again after the current job.
    #[inline]
    pub(crate) fn plan(&mut self, cx: &mut Context, args: Args<'_>, bytes: &[u8]) -> bool {
        let planned = match Request::new(cx, args, bytes) {
            Ok(request) if self.access != Access::Granted => self.plan_before_login(cx, request),
            Ok(request) => self.plan_request(cx, request),
            Err(_) if is_cross_protocol(args) => {
                self.abort(cx, "it has sent an HTTP request");
                Planned::Yes
            }
            Err(error) => self.reject(cx, &error),
        };
        cx.counters().commands += u64::from(planned == Planned::Yes);
        planned == Planned::Yes
    }

    #[inline]
    fn plan_request(&mut self, cx: &mut Context, request: Request<'_>) -> Planned {
        if self.is_in_subscriber_mode()
            && !request.attributes.contains(Attributes::ALLOW_SUBSCRIBED)
        {
            return self.refuse(&format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
                 RESET are allowed in this context",
                request.command.name
            ));
        }
        if self.transaction.is_some() && !request.attributes.contains(Attributes::NOT_QUEUED) {
            return self.queue(cx, request);
        }
        self.job.caching = self
            .tracking
            .as_ref()
            .map_or(Traits::empty(), |it| it.caching);
        let planned = self.plan_class(cx, request);
        if let Some(tracking) = &mut self.tracking
            && planned == Planned::Yes
            && self.transaction.is_none()
            && !request.attributes.contains(Attributes::KEEPS_CACHING)
        {
            tracking.caching = Traits::empty();
        }
        planned
    }

    #[inline]
    fn plan_class(&mut self, cx: &mut Context, request: Request<'_>) -> Planned {
        match request.class {
            Class::Keyed | Class::Split | Class::Script | Class::Blocking => {
                return self.plan_keyed(cx, request);
            }
            Class::Any if !self.is_in_subscriber_mode() => {
                self.job.push(
                    request.bytes,
                    Target::Any,
                    Traits::REPEATABLE | Traits::WIDE,
                );
            }
            Class::Multi => self.begin_transaction(),
            Class::Exec => return self.exec(cx),
            Class::Discard => self.discard(cx),
            Class::Unwatch => {
                self.unwatch(cx);
                self.reply(wire::OK);
            }
            Class::Caching => self.set_caching(request),
            Class::Quit => self.close_with(wire::OK.to_vec()),
            Class::Cluster => self.reply_error(NO_CLUSTER),
            Class::Refused => self.reply_error(&not_forwarded(request)),
            // All other commands are jobs of their own.
            _ if !self.job.is_empty() => return Planned::Later,
            Class::Any => self.ping_as_subscriber(request),
            Class::Broadcast(merge) => self.broadcast(cx, request, merge),
            Class::Edit => self.edit(cx, request),
            Class::Setting(setting) => self.change_setting(cx, request, setting),
            Class::Scan => self.scan(cx, request),
            Class::Hello => self.hello(cx, request),
            Class::Reset => self.reset(cx),
            Class::Connection => self.describe_connection(request),
            Class::Watch => self.watch(cx, request),
            Class::Wait => self.wait(cx, request),
            Class::Subscribe => self.subscribe(cx, request),
            Class::Unsubscribe => self.unsubscribe(request),
            Class::Tracking => self.track(cx, request),
        }
        Planned::Yes
    }

    /// Answers with an error. An open transaction will fail.
    fn reply_error(&mut self, text: &str) {
        self.refuse_with(&wire::error(text));
    }

    /// Like [`Self::reply_error`], as the result of planning.
    fn refuse(&mut self, text: &str) -> Planned {
        self.refuse_with(&wire::error(text))
    }

    pub(crate) fn refuse_with(&mut self, error: &[u8]) -> Planned {
        if let Some(transaction) = &mut self.transaction {
            transaction.fail();
        }
        self.reply(error);
        Planned::Yes
    }

    /// Answers a request with a wrong name or number of arguments.
    fn reject(&mut self, cx: &mut Context, error: &CommandError) -> Planned {
        let reply = wire::reply(self.membership.version, |out| error.write(out));
        match error {
            CommandError::WrongArity { name: "exec" } => self.abort_transaction(cx, &reply),
            _ => self.refuse_with(&reply),
        }
    }

    /// Makes the job one command, whose reply `finish` builds.
    fn finish_with(&mut self, finish: Finish) {
        self.job.finish = Some(Box::new(finish));
    }
}

/// The error by which clients recognize a standalone server.
const NO_CLUSTER: &str = "ERR This instance has cluster support disabled";

fn not_forwarded(request: Request<'_>) -> String {
    let title = request.title();
    format!(
        "ERR {title} concerns a single node, so the proxy does not forward it. Connect to a node directly."
    )
}
