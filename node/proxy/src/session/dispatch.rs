//! Passes each command, and each of its later steps, to the code that handles it.

use shoal_commands::{Attributes, CommandError};
use shoal_resp::{Args, Version, is_cross_protocol};

use super::Session;
use crate::class::Class;
use crate::commands::{
    Access, Connection, Finish, Next, TOO_LARGE, Tracking, Transactions, answer, broadcast,
    clients, confirm, keys, not_forwarded, ping, refuse, scan, scripts, wait,
};
use crate::context::{Context, Errand};
use crate::exchange::{Abort, LONGEST_PAUSE, Replies, Target, Traits, UNREACHABLE};
use crate::request::Request;
use crate::wire;

impl Session {
    /// Adds a command to the job. `bytes` is the command as an array of bulk strings, and `is_alone`
    /// tells whether it has arrived without others. Returns `false` if the command must be planned
    /// again after the current job.
    #[inline]
    pub(crate) fn plan(
        &mut self,
        cx: &mut Context,
        args: Args<'_>,
        bytes: &[u8],
        is_alone: bool,
    ) -> bool {
        self.transactions.is_interactive = is_alone;
        match self.exchange.replies {
            Replies::On | Replies::Off => {}
            Replies::SkipNext => self.exchange.replies = Replies::Skipping,
            Replies::Skipping if self.is_idle() => self.exchange.replies = Replies::On,
            Replies::Skipping => return false,
        }
        let request = Request::new(cx, args, bytes);
        self.connection.last_command = request.as_ref().ok().map(|it| it.command);
        if let Ok(request) = request
            && self.access() == Access::Granted
            && let Some(next) = self.search.precede(cx, &mut self.exchange, request)
        {
            if self.exchange.replies == Replies::Skipping {
                self.exchange.replies = Replies::SkipNext;
            }
            self.follow(next);
            return false;
        }
        let next = match request {
            Ok(request) if self.access() != Access::Granted => self.plan_before_login(cx, request),
            Ok(request) if self.exchange.trail.is_some() => self.plan_audited(cx, request),
            Ok(request) => self.plan_request(cx, request),
            Err(_) if is_cross_protocol(args) => {
                self.abort(cx, Abort("it has sent an HTTP request"));
                Next::Done
            }
            Err(error) => self.reject(cx, &error),
        };
        let is_planned = !matches!(next, Next::Later);
        self.follow(next);
        cx.counters().commands += u64::from(is_planned);
        self.connection.traffic.commands += u64::from(is_planned);
        is_planned
    }

    /// Asks a node whether a client without a login may run commands.
    pub(crate) fn try_anonymous_login(&mut self) {
        let next = Connection::try_anonymous_login(&mut self.exchange);
        self.follow(next);
    }

    /// Answers a command with an error. An open transaction will fail.
    pub(crate) fn refuse_with(&mut self, error: &[u8]) {
        self.transactions.fail();
        self.exchange.reply(error);
    }

    /// Remembers the next step of the job's command, if it has one.
    #[inline]
    pub(super) fn follow(&mut self, next: Next) {
        if let Next::Finish(finish) = next {
            (self.exchange.job.mode, self.finish) = (finish.mode(), Some(finish));
        }
    }

    /// Returns whether the client may send only subscription commands.
    #[inline]
    fn is_in_subscriber_mode(&self) -> bool {
        self.subscriptions.is_some() && self.exchange.router.version() == Version::Resp2
    }

    fn plan_before_login(&mut self, cx: &mut Context, request: Request<'_>) -> Next {
        if !Connection::needs_login(request) {
            self.plan_class(cx, request)
        } else if self.access() == Access::Locked {
            Connection::demand_login(&mut self.exchange, request)
        } else {
            self.try_anonymous_login();
            Next::Later
        }
    }

    #[inline(always)]
    pub(super) fn plan_request(&mut self, cx: &mut Context, request: Request<'_>) -> Next {
        if self.is_in_subscriber_mode()
            && !request.attributes.contains(Attributes::ALLOW_SUBSCRIBED)
        {
            let text = format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
                 RESET are allowed in this context",
                request.command.name
            );
            return refuse(&mut self.exchange, &text);
        }
        if cx.topology.delays_replies && cx.topology.is_shoal {
            (cx.unanswered).classify(request, &cx.links, &mut self.exchange.job.access);
        }
        if self.transactions.is_open() && !request.attributes.contains(Attributes::NOT_QUEUED) {
            return self.transactions.queue(cx, &mut self.exchange, request);
        }
        self.exchange.job.caching = self.tracking.caching;
        let next = match request.class {
            // The most common class avoids the large stack frame of `plan_class`.
            Class::Keyed => keys::plan(cx, &mut self.exchange, request),
            _ => self.plan_class(cx, request),
        };
        if !self.tracking.caching.is_empty()
            && !matches!(next, Next::Later)
            && !self.transactions.is_open()
            && !request.attributes.contains(Attributes::KEEPS_CACHING)
        {
            self.tracking.caching = Traits::empty();
        }
        next
    }

    #[inline]
    fn plan_class(&mut self, cx: &mut Context, request: Request<'_>) -> Next {
        let Self {
            exchange,
            connection,
            transactions,
            subscriptions,
            tracking,
            ..
        } = self;
        match request.class {
            Class::Ping if subscriptions.is_some() || exchange.router.is_tracking() => {
                if !exchange.job.is_empty() {
                    return Next::Later;
                }
                ping::plan(cx, exchange, request, subscriptions.is_some())
            }
            Class::Keyed
            | Class::Split
            | Class::Script
            | Class::Blocking
            | Class::Object
            | Class::Publish => keys::plan(cx, exchange, request),
            Class::Any | Class::Ping => {
                let traits = Traits::REPEATABLE | Traits::WIDE;
                exchange.job.push(request.bytes, Target::Any, traits);
                Next::Done
            }
            Class::Multi => transactions.begin(cx, exchange),
            Class::Exec => transactions.exec(cx, exchange),
            Class::Discard => transactions.discard(cx, exchange),
            Class::Unwatch => {
                transactions.unwatch(cx, exchange);
                answer(exchange, wire::OK)
            }
            Class::Caching => tracking.set_caching(exchange, request),
            Class::Quit => {
                let has_reply = exchange.replies == Replies::On;
                self.close_with(if has_reply { wire::OK } else { &[] }.to_vec());
                Next::Done
            }
            Class::Cluster | Class::Refused => refuse(exchange, &not_forwarded(request)),
            // All other commands are jobs of their own.
            _ if !exchange.job.is_empty() => Next::Later,
            Class::Clients => clients::plan(exchange, request),
            Class::Broadcast(merge) => broadcast::plan(cx, exchange, request, merge),
            Class::Edit => keys::edit(cx, exchange, request),
            Class::Setting(setting) => Connection::change_setting(cx, exchange, request, setting),
            Class::Scan => scan::plan(cx, exchange, request),
            Class::Hello => Connection::hello(cx, exchange, request),
            Class::Reset => {
                (*transactions, *tracking) = (Transactions::default(), Tracking::default());
                *subscriptions = None;
                connection.reset(cx, exchange)
            }
            Class::Connection => connection.describe(exchange, request),
            Class::Watch => transactions.watch(cx, exchange, request),
            Class::Wait => wait::plan(cx, exchange, request),
            Class::Subscribe => {
                (subscriptions.get_or_insert_default()).subscribe(cx, exchange, request)
            }
            Class::Unsubscribe => {
                (subscriptions.get_or_insert_default()).unsubscribe(exchange, request)
            }
            Class::Tracking => tracking.plan(cx, exchange, request),
        }
    }

    /// Answers a request with a wrong name or number of arguments.
    fn reject(&mut self, cx: &mut Context, error: &CommandError) -> Next {
        cx.invalid_commands += 1;
        let reply = self.exchange.encode(|out| error.write(out));
        if let CommandError::WrongArity { name: "exec" } = error {
            return self.transactions.abort(cx, &mut self.exchange, &reply);
        }
        self.refuse_with(&reply);
        Next::Done
    }

    /// Runs the next step of the job's command, whose parts are all done.
    pub(super) fn finish(&mut self, cx: &mut Context, finish: Finish) -> Next {
        let Self {
            exchange,
            connection,
            transactions,
            subscriptions,
            tracking,
            ..
        } = self;
        let job = &exchange.job;
        if job.is_oversized
            && !matches!(
                finish,
                Finish::Setting(_) | Finish::WatchedExec | Finish::Batch(_) | Finish::ScriptSearch
            )
        {
            return Next::conclude(exchange, &wire::error(TOO_LARGE));
        }
        let has_failed = job
            .parts
            .first()
            .is_some_and(|it| wire::is_error(&it.reply));
        let next = match finish {
            Finish::Replace(_)
            | Finish::Label(..)
            | Finish::Replies(_)
            | Finish::Clients
            | Finish::Ping(_)
            | Finish::TrackingOff
                if has_failed =>
            {
                Next::forward(exchange, 0)
            }
            Finish::Replace(reply) => Next::conclude(exchange, &reply),
            Finish::Ping(ping) => ping.finish(cx, exchange),
            Finish::Label(label, value) => {
                connection.labels[label as usize] = value;
                Next::conclude(exchange, wire::OK)
            }
            Finish::Replies(mode) => Connection::finish_replies(exchange, mode),
            Finish::Select { query, until } => {
                Connection::finish_select(cx, exchange, query, until)
            }
            Finish::Clients => {
                cx.errands.push(Errand::Query(exchange.router.client));
                exchange.sleep(cx, LONGEST_PAUSE);
                Next::finish(finish)
            }
            Finish::Batch(batch) => {
                if batch.is_watched {
                    transactions.end_watch(cx, exchange);
                }
                batch.finish(cx, exchange)
            }
            Finish::Anonymous => {
                if let Some(error) = connection.finish_anonymous(cx, exchange) {
                    self.close_with(error);
                }
                Next::Done
            }
            Finish::Setting(change) => connection.finish_setting(cx, exchange, change),
            Finish::TrackingOn(activation) => tracking.finish_on(cx, exchange, activation),
            Finish::TrackingOff => tracking.finish_off(cx, exchange),
            Finish::Probe { needs_memory } => transactions.finish_probe(exchange, needs_memory),
            Finish::FailedExec => Transactions::finish_failed_exec(exchange),
            Finish::Upload => transactions.finish_upload(exchange),
            Finish::Watch => transactions.finish_watch(cx, exchange),
            Finish::WatchedExec => transactions.finish_exec(cx, exchange),
            Finish::Whole => keys::finish_whole(cx, exchange),
            Finish::Divide => {
                Transactions::divide(cx, exchange).unwrap_or_else(|| keys::divide(cx, exchange))
            }
            Finish::ConfigSet => keys::finish_config_set(cx, exchange),
            Finish::Split(split) => {
                let reply = split.merge(&job.replies(), exchange.router.version());
                Next::conclude(exchange, &reply)
            }
            Finish::Broadcast(merge, map) => broadcast::finish(cx, exchange, merge, map),
            Finish::Scan(cursor) => scan::finish(cx, exchange, cursor),
            Finish::ScriptSearch => self.search.finish(cx, exchange),
            Finish::ScriptChange { is_load } => scripts::finish_change(cx, exchange, is_load),
            Finish::Wait(state) => wait::finish(cx, exchange, state),
            Finish::Subscribe(topics) => {
                (subscriptions.get_or_insert_default()).finish_subscribe(cx, exchange, topics)
            }
            Finish::Unsubscribe(topics) => {
                (subscriptions.get_or_insert_default()).finish_unsubscribe(exchange, topics)
            }
            Finish::Confirm(confirm) => confirm.finish(cx, exchange),
            Finish::Again { query } if cx.discovery.has_confirmed(query) => self.plan_again(cx),
            Finish::Again { .. } => confirm::await_query(cx, exchange, finish, UNREACHABLE),
        };
        self.subscriptions.take_if(|it| it.is_empty());
        next
    }

    /// Plans the job's original request from the start.
    fn plan_again(&mut self, cx: &mut Context) -> Next {
        self.exchange.job.clear_parts();
        let original = self.exchange.job.original.clone();
        match Request::with(cx, &original, |cx, request| self.plan_class(cx, request)) {
            Some(next @ Next::Finish(_)) => next,
            // The command has been answered without a node, and pushes may have waited for that.
            _ if self.exchange.job.is_empty() => Next::conclude(&mut self.exchange, &[]),
            _ => Next::Done,
        }
    }
}
