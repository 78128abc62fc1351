//! Logins, and the other commands about the client's connection.

use shoal_resp::{Args, Frame, Version, canonical_integer, encode};

use super::{Finish, Planned, Request};
use crate::class::Class;
use crate::context::Context;
use crate::profile::{Profile, Setting};
use crate::session::job::{Target, Traits};
use crate::session::{Access, Membership, Session};
use crate::wire::{self, is_word};

const NO_AUTH: &str = "NOAUTH Authentication required.";
const HELLO_NEEDS_AUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, \
    otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
    select the RESP protocol version at the same time";
const BAD_NAME: &str = "ERR Client names cannot contain spaces, newlines or special characters.";
/// The longest command that can change a setting. A node accepts no longer one before the login.
const SETTING_MAX: usize = 40 << 10;

/// A change of the profile that a node has yet to accept.
pub(crate) struct Change {
    pub(in crate::session) previous: Membership,
    is_hello: bool,
    name: Option<Vec<u8>>,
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

impl Session {
    pub(super) fn plan_before_login(&mut self, cx: &mut Context, request: Request<'_>) -> Planned {
        let needs_login = match request.class {
            Class::Setting(Setting::Login) | Class::Quit | Class::Reset => false,
            Class::Hello => Hello::parse(request.args).is_ok_and(|it| it.login.is_none()),
            _ => true,
        };
        match self.access {
            _ if !needs_login => self.plan_class(cx, request),
            Access::Locked if request.class == Class::Hello => self.refuse(HELLO_NEEDS_AUTH),
            Access::Locked => self.refuse(NO_AUTH),
            _ => {
                self.try_anonymous_login();
                Planned::Later
            }
        }
    }

    /// Asks a node whether a client without a login may run commands.
    pub(crate) fn try_anonymous_login(&mut self) {
        self.job
            .push(&[], Target::Any, Traits::PROBE | Traits::SHARED);
        self.finish_with(Finish::Anonymous);
    }

    pub(super) fn finish_anonymous(&mut self, cx: &mut Context) {
        let reply = core::mem::take(&mut self.job.parts[0].reply);
        self.conclude(&[]);
        if wire::has_code(&reply, "NOAUTH") || wire::has_code(&reply, "WRONGPASS") {
            self.access = Access::Locked;
        } else if wire::is_error(&reply) {
            cx.counters().refused_connections += u64::from(wire::has_code(&reply, "DENIED"));
            self.close_with(reply);
        } else {
            self.access = Access::Granted;
        }
    }

    pub(super) fn change_setting(
        &mut self,
        cx: &mut Context,
        request: Request<'_>,
        setting: Setting,
    ) {
        if request.bytes.len() > SETTING_MAX {
            self.refuse(&format!(
                "ERR The arguments of {} are too long",
                request.title()
            ));
            return;
        }
        let mut profile = cx.links.pools.profile(self.membership.pool);
        profile.set(setting, request.bytes.to_vec());
        if setting == Setting::ReplicaReads {
            profile.reads_replicas = request.command.name == "readonly";
        }
        self.job
            .push(&[], Target::Any, Traits::PROBE | Traits::SHARED);
        self.propose(cx, profile, false, None);
    }

    pub(super) fn hello(&mut self, cx: &mut Context, request: Request<'_>) {
        let hello = match Hello::parse(request.args) {
            Ok(_) if request.bytes.len() > SETTING_MAX => {
                Err("ERR The arguments of HELLO are too long".into())
            }
            other => other,
        };
        let hello = match hello {
            Ok(hello) => hello,
            Err(text) => return self.reply_error(&text),
        };
        let mut profile = cx.links.pools.profile(self.membership.pool);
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
        self.job.caching = Traits::empty();
        self.job.push(
            &wire::command(&[b"HELLO"]),
            Target::Any,
            Traits::REPEATABLE | Traits::SHARED,
        );
        self.propose(cx, profile, true, hello.name.map(<[u8]>::to_vec));
    }

    /// Uses `profile` for the job, and keeps it if the job succeeds.
    fn propose(
        &mut self,
        cx: &mut Context,
        profile: Profile,
        is_hello: bool,
        name: Option<Vec<u8>>,
    ) {
        let previous = core::mem::replace(&mut self.membership, Membership::new(cx, profile));
        self.finish_with(Finish::Setting(Change {
            previous,
            is_hello,
            name,
        }));
    }

    pub(super) fn finish_setting(&mut self, cx: &mut Context, change: Change) {
        let reply = &self.job.parts[0].reply;
        if wire::is_error(reply) {
            let refused = core::mem::replace(&mut self.membership, change.previous);
            cx.links.leave_pool(refused.pool, cx.now);
            return self.conclude_with_part(0);
        }
        cx.links.leave_pool(change.previous.pool, cx.now);
        self.written.note_new_profile();
        self.access = Access::Granted;
        if let Some(name) = change.name {
            self.name = name;
        }
        match change.is_hello {
            true => self.conclude(&self.standalone_hello(reply)),
            false => self.conclude(wire::OK),
        }
    }

    /// Returns a node's reply to `HELLO`, as a standalone primary would give it.
    fn standalone_hello(&self, reply: &[u8]) -> Vec<u8> {
        let frame = wire::decode(reply).unwrap_or(Frame::Null);
        let pairs = Vec::from_iter(frame.as_pairs().into_iter().flatten());
        let version = self.membership.version;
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

    pub(super) fn reset(&mut self, cx: &mut Context) {
        self.close_private_links(cx, |_| true);
        (self.transaction, self.watch) = (None, None);
        (self.subscriptions, self.tracking) = (None, None);
        self.name = Vec::new();
        let previous = core::mem::replace(
            &mut self.membership,
            Membership::new(cx, Profile::anonymous()),
        );
        cx.links.leave_pool(previous.pool, cx.now);
        self.written.note_new_profile();
        self.access = Access::Unknown;
        self.reply(b"+RESET\r\n");
    }

    /// Handles a command whose reply the proxy knows. A node still checks the permission.
    pub(super) fn describe_connection(&mut self, request: Request<'_>) {
        let (version, mut bytes) = (self.membership.version, request.bytes.to_vec());
        let finish = match request.command.name {
            // A capability would change how the node treats a shared link.
            "client|capa" => return self.reply(wire::OK),
            "client|setinfo" => Finish::Replace(wire::OK.to_vec()),
            "client|info" => Finish::ClientInfo,
            "client|setname" => {
                let name = request.args.last().unwrap_or_default();
                if !is_valid_name(name) {
                    return self.reply_error(BAD_NAME);
                }
                bytes = wire::with_argument(request.args, 2, b"");
                Finish::SetName(name.to_vec())
            }
            name => Finish::Replace(wire::reply(version, |out| match name {
                "client|id" => out.integer(self.number as i64),
                "client|getname" if self.name.is_empty() => out.null(),
                "client|getname" => out.bulk(&self.name),
                _ => out.raw(b"*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"),
            })),
        };
        self.job.push(&bytes, Target::Any, Traits::REPEATABLE);
        self.finish_with(finish);
    }

    pub(super) fn finish_client_info(&mut self) {
        let frame = wire::decode(&self.job.parts[0].reply).unwrap_or(Frame::Null);
        let line = String::from_utf8_lossy(frame.as_bytes().unwrap_or_default());
        let fields = line.split(' ').map(|field| match field.split_once('=') {
            Some(("id", _)) => format!("id={}", self.number),
            Some(("addr", _)) => format!("addr={}", self.peer),
            Some(("name", _)) => format!("name={}", String::from_utf8_lossy(&self.name)),
            _ => field.to_owned(),
        });
        let line = Vec::from_iter(fields).join(" ");
        self.conclude(&wire::reply(self.membership.version, |out| {
            out.verbatim(b"txt", line.as_bytes())
        }));
    }
}
