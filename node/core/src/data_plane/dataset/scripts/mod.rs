//! Scripts and functions: what clients say about them ([`eval`], [`manage`], [`functions`]), and the server that
//! they see while they run ([`host`]), also if that takes long ([`busy`]).
//!
//! A script runs from its beginning to its end while no other command does. Its effects enter the stream as one unit,
//! as those of a transaction; the script itself never does.

mod applied;
mod busy;
pub(crate) mod eval;
pub(crate) mod functions;
mod host;
pub(crate) mod manage;

use std::sync::Arc;

use shoal_acl::User;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_resp::{Args, Version};
use shoal_script::{ParkedExecution, ScriptFlags, Scripts, sha1_hex};
use shoal_slots::Instant;

use crate::data_plane::clients::session::Flags;
use crate::data_plane::execution::call::Call;
use crate::data_plane::{Clients, DataPlane, REDIS_VERSION};
use crate::messages::Ticket;

pub(crate) use applied::replay;
pub(crate) use busy::Busy;
pub(crate) use functions::Functions;

/// What others are told while a script runs for too long, and who asks a function to end when a script runs.
pub(crate) const BUSY_SCRIPT: &str = "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN \
     NOSAVE.";
/// As [`BUSY_SCRIPT`], for a function.
pub(crate) const BUSY_FUNCTION: &str = "BUSY Redis is busy running a script. You can only call FUNCTION KILL or \
     SHUTDOWN NOSAVE.";

/// A script's name: its SHA1 in hexadecimal digits.
pub(crate) type Sha = [u8; 40];

/// The script cache, the function libraries and the running script. I/O threads never run scripts,
/// because each change of thread rebuilds the Lua state.
#[derive(Debug)]
pub(crate) struct Scripting {
    scripts: Scripts,
    pub(crate) functions: Functions,
    /// The script of the request at hand, if it was asked for already: hashing its text once is enough.
    at_hand: Option<Sha>,
    running: Option<Running>,
    suspended: Option<(ParkedExecution, busy::Suspended)>,
    /// The answer for which it stands still, and how that is to be encoded.
    awaited: Option<(Ticket, Version)>,
    /// The database in which a script that is applied begins.
    applied_in: usize,
    /// The request at hand followed `ASKING`.
    asking: bool,
    /// `DEBUG SET-DISABLE-DENY-SCRIPTS 1`.
    deny_nothing: bool,
}

context! {
    /// The state that the subcommands of `SCRIPT` and `FUNCTION` need.
    pub(crate) struct ScriptsContext from DataPlane {
        mut { clients: Clients, scripts: Scripting }
    }
}

impl Default for Scripting {
    fn default() -> Self {
        Self {
            scripts: Scripts::new(REDIS_VERSION),
            functions: Functions::default(),
            at_hand: None,
            running: None,
            suspended: None,
            awaited: None,
            applied_in: 0,
            asking: false,
            deny_nothing: false,
        }
    }
}

/// The script that runs.
#[derive(Debug)]
pub(crate) struct Running {
    /// Its SHA1, or the function's name. Known once the script stands still: before that no client sees it.
    pub(crate) name: Vec<u8>,
    pub(crate) is_eval: bool,
    /// The request of its caller, known as the name is.
    pub(crate) command: Vec<Vec<u8>>,
    pub(crate) started: Instant,
    /// The latest time that the script was asked whether it goes on.
    pub(crate) seen: Instant,
    /// It runs for longer than others should wait.
    pub(crate) is_slow: bool,
    /// A client wants it to end.
    pub(crate) killed: bool,
    /// It has called a command that may write.
    pub(crate) wrote: bool,
    /// Its caller is to be obeyed: our primary.
    pub(crate) obeyed: bool,
    /// Its caller's user: the script keeps these rights if the caller leaves. Known as the name is; none for our primary.
    user: Option<Arc<User>>,
}

/// Numbers for `INFO`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Facts {
    pub(crate) scripts: usize,
    pub(crate) scripts_memory: usize,
    pub(crate) eval_memory: usize,
    pub(crate) libraries: usize,
    pub(crate) functions: usize,
    pub(crate) functions_memory: usize,
    pub(crate) fcall_memory: usize,
}

impl Running {
    /// A script that is about to run.
    fn new(call: &Call<'_>, caller: Flags) -> Self {
        Self {
            name: Vec::new(),
            is_eval: !attributes(call.spec).contains(Attributes::RUNS_FUNCTION),
            command: Vec::new(),
            started: call.now.instant,
            seen: call.now.instant,
            is_slow: false,
            killed: false,
            wrote: false,
            obeyed: call.client.is_nobody() || caller.contains(Flags::REPLICA),
            user: None,
        }
    }

    /// Notes what others may ask for.
    fn describe(&mut self, call: &Call<'_>, name: &[u8], user: Option<Arc<User>>) {
        self.user = user;
        self.name = name.to_vec();
        self.command = call.args.iter().map(<[u8]>::to_vec).collect();
    }

    /// How long it has been running, in milliseconds.
    pub(crate) fn elapsed_millis(&self) -> i64 {
        i64::try_from(self.seen.since(self.started).as_millis()).unwrap_or(i64::MAX)
    }
}

impl Scripting {
    /// How far the clock has moved on for the script that runs, in microseconds. It stands still, so that all its
    /// commands agree, but not for one that already keeps others waiting: it may be waiting for the clock.
    pub(crate) fn waited_micros(&self) -> u64 {
        let slow = self.running.as_ref().filter(|running| running.is_slow);
        let waited = slow.map(|running| running.seen.since(running.started).as_micros());
        waited.map_or(0, |micros| u64::try_from(micros).unwrap_or(u64::MAX))
    }

    /// The user that the running script began with.
    pub(crate) fn user(&self) -> Option<&Arc<User>> {
        self.running.as_ref()?.user.as_ref()
    }

    /// Whether a script is running.
    pub(crate) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether a script stands still in the middle.
    pub(crate) const fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    /// How the answer is to be encoded that comes with this ticket, if it is for the script.
    pub(crate) fn awaits(&self, ticket: Ticket) -> Option<Version> {
        let (awaited, version) = self.awaited?;
        (awaited == ticket).then_some(version)
    }

    /// What a command is told that cannot be executed meanwhile.
    pub(crate) fn busy_text(&self) -> Option<&'static str> {
        self.suspended.as_ref()?;
        self.running.as_ref().map(Running::busy_text)
    }

    /// The next request is another one.
    pub(crate) const fn forget_at_hand(&mut self) {
        self.at_hand = None;
    }

    /// The next command follows `ASKING`, or does not.
    pub(crate) const fn set_asking(&mut self, asking: bool) {
        self.asking = asking;
    }

    /// `DEBUG SET-DISABLE-DENY-SCRIPTS`.
    pub(crate) const fn deny_nothing(&mut self, on: bool) {
        self.deny_nothing = on;
    }

    /// What a script says it does, in place of what the table says of the command that runs it. `None` if it says
    /// nothing.
    pub(crate) fn declared_flags(
        &mut self,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> Option<CommandFlags> {
        let (attributes, word) = (attributes(spec), args.get(1)?);
        let declared = if attributes.contains(Attributes::RUNS_SCRIPT) {
            let sha = sha1_hex(word);
            self.at_hand = Some(sha);
            self.scripts.flags_of_text(&sha, word)?
        } else if attributes.contains(Attributes::RUNS_CACHED_SCRIPT) {
            self.scripts.flags(&sha_of(word)?)?
        } else if attributes.contains(Attributes::RUNS_FUNCTION) {
            self.functions.libraries.function(word)?.1.flags
        } else {
            return None;
        };
        let undeclared = declared.contains(ScriptFlags::UNDECLARED);
        (!undeclared).then(|| with_declared(spec.flags, declared))
    }

    /// Numbers for `INFO`.
    pub(crate) fn facts(&self) -> Facts {
        Facts {
            scripts: self.scripts.len(),
            scripts_memory: self.scripts.cache_memory(),
            eval_memory: self.scripts.lua_memory(),
            libraries: self.functions.libraries.len(),
            functions: self.functions.libraries.functions(),
            functions_memory: self.functions.libraries.cache_memory(),
            fcall_memory: self.functions.libraries.lua_memory(),
        }
    }
}

/// The flags of a command that runs a script which says what it does.
fn with_declared(flags: CommandFlags, declared: ScriptFlags) -> CommandFlags {
    const REPLACED: CommandFlags = CommandFlags::STALE
        .union(CommandFlags::DENYOOM)
        .union(CommandFlags::WRITE)
        .union(CommandFlags::MAY_REPLICATE);
    let writes = !declared.contains(ScriptFlags::NO_WRITES);
    let mut flags = flags - REPLACED;
    flags.set(
        CommandFlags::DENYOOM,
        writes && !declared.contains(ScriptFlags::ALLOW_OOM),
    );
    flags.set(CommandFlags::WRITE, writes);
    flags.set(
        CommandFlags::STALE,
        declared.contains(ScriptFlags::ALLOW_STALE),
    );
    flags
}

/// A SHA1 as clients may write it.
fn sha_of(text: &[u8]) -> Option<Sha> {
    let mut sha: Sha = text.try_into().ok()?;
    sha.make_ascii_lowercase();
    Some(sha)
}
