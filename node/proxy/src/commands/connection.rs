//! Logins, and the other commands about the client's connection.

use core::net::SocketAddr;
use core::time::Duration;

use shoal_acl::audit::Event;
use shoal_commands::Command;
use shoal_resp::{Args, Frame, Version, canonical_integer, encode};
use shoal_slots::Instant;

use super::{Finish, Next, answer, refuse};
use crate::Output;
use crate::class::Class;
use crate::context::Context;
use crate::exchange::{Exchange, LONGEST_PAUSE, Replies, Target, Traits};
use crate::profile::Setting;
use crate::request::Request;
use crate::wire::{self, is_word};

const NO_AUTH: &str = "NOAUTH Authentication required.";
const HELLO_NEEDS_AUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, \
    otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
    select the RESP protocol version at the same time";
const BAD_NAME: &str = "ERR Client names cannot contain spaces, newlines or special characters.";
/// The longest command that can change a setting. A node accepts no longer one before the login.
const SETTING_MAX: usize = 40 << 10;
/// The age of the topology from which `SELECT` waits for a new one. A managed cluster confirms a change
/// of its unsharded databases later than that.
const LAYOUT_AGE_MAX: Duration = Duration::from_millis(100);
/// The time for which `SELECT` of an unsharded database waits for that topology.
const LAYOUT_WAIT_MAX: Duration = LONGEST_PAUSE;
const DEFAULT_USER: &[u8] = b"default";
/// The origin of the proxy's lines in the audit log.
const ORIGIN: &[u8] = b"proxy";
/// The number of user names that the proxy remembers for the audit log, and their length.
const KNOWN_USERS_MAX: usize = 1024;
const KNOWN_NAME_MAX: usize = 128;

/// The identity of a client, and the state of its login.
pub(crate) struct Connection {
    /// The reply to `CLIENT ID`.
    pub(crate) number: u64,
    pub(crate) peer: SocketAddr,
    /// The address to which the client has connected, if the driver has reported it.
    pub(crate) local: Option<SocketAddr>,
    pub(crate) connected_at: Instant,
    /// The value of each [`Label`].
    pub(crate) labels: [Vec<u8>; 3],
    pub(crate) user: Vec<u8>,
    pub(crate) access: Access,
    pub(crate) last_command: Option<&'static Command>,
    /// Whether the client has sent `CLIENT CAPA redirect`.
    pub(crate) follows_redirects: bool,
    pub(crate) traffic: Traffic,
}

/// The totals of a client.
#[derive(Default)]
pub(crate) struct Traffic {
    pub(crate) bytes_received: u64,
    pub(crate) bytes_sent: u64,
    pub(crate) commands: u64,
}

/// A text with which a client describes itself.
#[derive(Clone, Copy)]
pub(crate) enum Label {
    Name,
    LibraryName,
    LibraryVersion,
}

/// What is known about a client's login.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Access {
    /// Protected mode applies to the client, and no node has been asked yet.
    Unscreened,
    /// The client has not logged in, and may not have to.
    Unknown,
    /// The client has to log in.
    Locked,
    Granted,
}

/// A change of the profile that a node has yet to accept.
#[derive(Default)]
pub(crate) struct Change {
    is_hello: bool,
    is_select: bool,
    /// The user of a login.
    user: Option<Vec<u8>>,
    name: Option<Vec<u8>>,
}

impl Connection {
    pub(crate) fn new(cx: &mut Context, peer: SocketAddr) -> Self {
        let is_trusted = !cx.config.protected_mode || peer.ip().to_canonical().is_loopback();
        cx.counters().connections += 1;
        Self {
            number: cx.id_base + cx.counters().connections,
            peer,
            local: None,
            connected_at: cx.now,
            labels: Default::default(),
            last_command: None,
            follows_redirects: false,
            traffic: Traffic::default(),
            user: DEFAULT_USER.into(),
            access: if is_trusted {
                Access::Unknown
            } else {
                Access::Unscreened
            },
        }
    }

    #[inline]
    pub(crate) const fn memory(&self) -> usize {
        let [name, library, version] = &self.labels;
        name.capacity() + library.capacity() + version.capacity() + self.user.capacity()
    }

    /// Returns whether a command is refused before the login.
    pub(crate) fn needs_login(request: Request<'_>) -> bool {
        match request.class {
            Class::Setting(Setting::Login) | Class::Quit | Class::Reset => false,
            Class::Hello => Hello::parse(request.args).is_ok_and(|it| it.login.is_none()),
            _ => true,
        }
    }

    /// Refuses a command that [needs a login](Self::needs_login).
    pub(crate) fn demand_login(exchange: &mut Exchange, request: Request<'_>) -> Next {
        match request.class {
            Class::Hello => refuse(exchange, HELLO_NEEDS_AUTH),
            _ => refuse(exchange, NO_AUTH),
        }
    }

    /// Asks a node whether a client without a login may run commands.
    pub(crate) fn try_anonymous_login(exchange: &mut Exchange) -> Next {
        exchange.job.push(
            &[],
            Target::Any,
            Traits::PROBE | Traits::SHARED | Traits::ACCESS_CHECK,
        );
        Next::finish(Finish::Anonymous)
    }

    /// Returns the error with which the client must be closed, if any.
    pub(crate) fn finish_anonymous(
        &mut self,
        cx: &mut Context,
        exchange: &mut Exchange,
    ) -> Option<Vec<u8>> {
        let reply = core::mem::take(&mut exchange.job.parts[0].reply);
        exchange.conclude(&[]);
        if wire::has_code(&reply, "NOAUTH") || wire::has_code(&reply, "WRONGPASS") {
            self.access = Access::Locked;
        } else if wire::is_error(&reply) {
            cx.counters().refused_connections += u64::from(wire::has_code(&reply, "DENIED"));
            return Some(reply);
        } else {
            self.access = Access::Granted;
        }
        None
    }

    pub(crate) fn change_setting(
        cx: &mut Context,
        exchange: &mut Exchange,
        request: Request<'_>,
        setting: Setting,
    ) -> Next {
        if request.bytes.len() > SETTING_MAX {
            return refuse(
                exchange,
                &format!("ERR The arguments of {} are too long", request.title()),
            );
        }
        let mut profile = exchange.router.profile(cx);
        profile.set(setting, request.bytes.to_vec());
        if setting == Setting::ReplicaReads {
            profile.reads_replicas = request.command.name == "readonly";
        } else if setting == Setting::Database {
            let number = request.args.get(1).and_then(canonical_integer);
            profile.database = number.and_then(|it| it.try_into().ok()).unwrap_or(0);
        }
        let mut traits = Traits::PROBE | Traits::SHARED;
        traits.set(Traits::ACCESS_CHECK, setting == Setting::Login);
        exchange.job.push(&[], Target::Any, traits);
        exchange.router.propose_profile(cx, profile);
        let named = request.args.get(1).filter(|_| request.args.len() == 3);
        let user = (setting == Setting::Login).then(|| named.unwrap_or(DEFAULT_USER).to_vec());
        Next::finish(Finish::Setting(Change {
            user,
            is_select: setting == Setting::Database,
            ..Change::default()
        }))
    }

    pub(crate) fn hello(cx: &mut Context, exchange: &mut Exchange, request: Request<'_>) -> Next {
        let hello = match Hello::parse(request.args) {
            Ok(_) if request.bytes.len() > SETTING_MAX => {
                Err("ERR The arguments of HELLO are too long".into())
            }
            other => other,
        };
        let hello = match hello {
            Ok(hello) => hello,
            Err(text) => return refuse(exchange, &text),
        };
        let mut profile = exchange.router.profile(cx);
        if let Some([user, password]) = hello.login {
            profile.set(Setting::Login, wire::command(&[b"AUTH", user, password]));
        }
        if let Some(version) = hello.version.filter(|it| *it != profile.version) {
            let number = if version == Version::Resp3 {
                b"3"
            } else {
                b"2"
            };
            profile.set(Setting::Protocol, wire::command(&[b"HELLO", number]));
            profile.version = version;
        }
        exchange.job.caching = Traits::empty();
        exchange.job.push(
            &wire::command(&[b"HELLO"]),
            Target::Any,
            Traits::REPEATABLE | Traits::SHARED,
        );
        exchange.router.propose_profile(cx, profile);
        Next::finish(Finish::Setting(Change {
            is_hello: true,
            is_select: false,
            user: hello.login.map(|[user, _]| user.to_vec()),
            name: hello.name.map(<[u8]>::to_vec),
        }))
    }

    pub(crate) fn finish_setting(
        &mut self,
        cx: &mut Context,
        exchange: &mut Exchange,
        change: Change,
    ) -> Next {
        let part = &exchange.job.parts[0];
        // A client keeps its database when it logs in as a user that may not run `SELECT`.
        if change.user.is_some() && wire::has_code(&part.reply, "NOPERM") {
            let mut profile = exchange.router.profile(cx);
            exchange.router.revert_profile(cx);
            if profile.select_as(&exchange.router.profile(cx)) {
                let (request, traits) = (exchange.job.requests.clone(), part.traits);
                exchange.job.clear_parts();
                exchange.job.push(&request, Target::Any, traits);
                exchange.router.propose_profile(cx, profile);
                return Next::finish(Finish::Setting(change));
            }
        }
        let reply = &part.reply;
        if let Some(user) = change.user.as_ref().filter(|_| cx.config.audit.is_some()) {
            self.record_login(cx, user, reply);
        }
        if wire::is_error(reply) {
            exchange.router.revert_profile(cx);
            return Next::forward(exchange, 0);
        }
        exchange.router.keep_profile(cx);
        exchange.written.note_new_profile();
        self.access = Access::Granted;
        if let Some(name) = change.name {
            self.labels[Label::Name as usize] = name;
        }
        if let Some(user) = change.user {
            self.user = user;
        }
        let router = &exchange.router;
        // The database may just have become unsharded, or the reverse. No node would correct a wrong
        // `CROSSSLOT`, or the `DBSIZE` of one shard.
        if change.is_select && router.database() > 0 && cx.topology.is_shoal {
            let since = cx
                .now
                .as_micros()
                .saturating_sub(LAYOUT_AGE_MAX.as_micros() as u64);
            let query = cx.discovery.confirm_since(Instant::from_micros(since));
            return Self::finish_select(cx, exchange, query, cx.now + LAYOUT_WAIT_MAX);
        }
        let reply = match change.is_hello {
            true => &self.standalone_hello(reply, exchange.router.version()),
            false => wire::OK,
        };
        Next::conclude(exchange, reply)
    }

    pub(crate) fn finish_select(
        cx: &mut Context,
        exchange: &mut Exchange,
        query: u64,
        until: Instant,
    ) -> Next {
        // A node that hangs must not delay the clients of a database that is on another shard.
        let is_late = cx.now >= until && exchange.router.database_slot(cx).is_some();
        if cx.discovery.has_answered(query) || cx.discovery.has_failed() || is_late {
            return Next::conclude(exchange, wire::OK);
        }
        exchange.sleep(cx, LONGEST_PAUSE);
        Next::finish(Finish::Select { query, until })
    }

    /// Returns the event of the audit log for one of the client's commands.
    pub(crate) fn event(&self, command: &Command, args: Args<'_>) -> Event {
        Event::command(&self.user, &self.peer.to_string(), command, args).with_origin(ORIGIN)
    }

    fn record_login(&self, cx: &mut Context, user: &[u8], reply: &[u8]) {
        let has_succeeded = !wire::is_error(reply);
        if has_succeeded && cx.known_users.len() < KNOWN_USERS_MAX && user.len() <= KNOWN_NAME_MAX {
            cx.known_users.insert(user.to_vec());
        }
        // Any other name could be a password.
        let is_known = has_succeeded || user == DEFAULT_USER || cx.known_users.contains(user);
        let event = Event::login(
            is_known.then_some(user),
            &self.peer.to_string(),
            has_succeeded,
        );
        (cx.outbox).push_back(Output::Audit(
            event.finish(reply).with_origin(ORIGIN).into(),
        ));
    }

    /// Returns a node's reply to `HELLO`, as a standalone primary would give it.
    fn standalone_hello(&self, reply: &[u8], version: Version) -> Vec<u8> {
        let frame = wire::decode(reply).unwrap_or(Frame::Null);
        let pairs = Vec::from_iter(frame.as_pairs().into_iter().flatten());
        let mut out = wire::reply(version, |out| out.map(pairs.len()));
        for (name, value) in pairs {
            let value = match name.as_bytes() {
                Some(b"id") => &Frame::Integer(self.number as i64),
                Some(b"mode") => &Frame::from("standalone"),
                Some(b"role") => &Frame::from("master"),
                _ => value,
            };
            encode(name, version, &mut out);
            encode(value, version, &mut out);
        }
        out
    }

    pub(crate) fn reset(&mut self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        (self.labels[Label::Name as usize], self.access) = (Vec::new(), Access::Unknown);
        if exchange.replies == Replies::Off {
            exchange.replies = Replies::On;
        }
        self.user = DEFAULT_USER.into();
        exchange.router.reset(cx);
        exchange.written.note_new_profile();
        answer(exchange, b"+RESET\r\n")
    }

    /// Handles a command whose reply the proxy knows. A node still checks the permission.
    pub(crate) fn describe(&mut self, exchange: &mut Exchange, request: Request<'_>) -> Next {
        let (version, mut bytes) = (exchange.router.version(), request.bytes.to_vec());
        let own_name = &self.labels[Label::Name as usize];
        let finish = match request.command.name {
            // A capability would change how the node treats a shared link.
            "client|capa" => {
                let mut capabilities = request.args.iter().skip(2);
                self.follows_redirects |= capabilities.any(|word| is_word(Some(word), "REDIRECT"));
                return answer(exchange, wire::OK);
            }
            "client|reply" => {
                let modes = [
                    ("ON", Replies::On),
                    ("OFF", Replies::Off),
                    ("SKIP", Replies::SkipNext),
                ];
                let Some(mode) = modes.iter().find(|it| is_word(request.args.get(2), it.0)) else {
                    return refuse(exchange, "ERR syntax error");
                };
                bytes = wire::with_argument(request.args, 2, b"ON");
                Finish::Replies(mode.1)
            }
            name @ ("client|setinfo" | "client|setname") => {
                let (args, value) = (request.args, request.args.last().unwrap_or_default());
                let label = match is_word(args.get(2), "LIB-NAME") {
                    _ if name == "client|setname" => Label::Name,
                    true => Label::LibraryName,
                    false => Label::LibraryVersion,
                };
                match label {
                    _ if is_valid_name(value) => {
                        bytes = wire::with_argument(args, args.len() - 1, b"")
                    }
                    Label::Name => return refuse(exchange, BAD_NAME),
                    // A node words the error.
                    _ => {}
                }
                Finish::Label(label, value.to_vec())
            }
            name => Finish::Replace(wire::reply(version, |out| match name {
                "client|id" => out.integer(self.number as i64),
                "client|getname" if own_name.is_empty() => out.null(),
                "client|getname" => out.bulk(own_name),
                _ => out.raw(b"*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"),
            })),
        };
        exchange.job.push(&bytes, Target::Any, Traits::REPEATABLE);
        Next::finish(finish)
    }

    pub(crate) fn finish_replies(exchange: &mut Exchange, mode: Replies) -> Next {
        if (exchange.replies, mode) != (Replies::Off, Replies::SkipNext) {
            exchange.replies = mode;
        }
        Next::conclude(exchange, wire::OK)
    }
}

/// The arguments of `HELLO`.
#[derive(Default)]
struct Hello<'a> {
    version: Option<Version>,
    login: Option<[&'a [u8]; 2]>,
    name: Option<&'a [u8]>,
}

impl<'a> Hello<'a> {
    fn parse(args: Args<'a>) -> Result<Self, String> {
        let version = match args.get(1).map(canonical_integer) {
            None => None,
            Some(Some(2)) => Some(Version::Resp2),
            Some(Some(3)) => Some(Version::Resp3),
            Some(Some(_)) => return Err("NOPROTO unsupported protocol version".into()),
            Some(None) => {
                return Err("ERR Protocol version is not an integer or out of range".into());
            }
        };
        let mut hello = Self {
            version,
            ..Self::default()
        };
        let mut words = args.iter().skip(2);
        while let Some(word) = words.next() {
            let invalid = || {
                format!(
                    "ERR Syntax error in HELLO option '{}'",
                    String::from_utf8_lossy(word)
                )
            };
            let mut value = || words.next().ok_or_else(invalid);
            if is_word(Some(word), "AUTH") {
                hello.login = Some([value()?, value()?]);
            } else if is_word(Some(word), "SETNAME") {
                hello.name = Some(value()?);
            } else {
                return Err(invalid());
            }
        }
        match hello.name.is_none_or(is_valid_name) {
            true => Ok(hello),
            false => Err(BAD_NAME.into()),
        }
    }
}

fn is_valid_name(name: &[u8]) -> bool {
    name.iter().all(u8::is_ascii_graphic)
}
