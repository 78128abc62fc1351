//! Lua scripts and functions: their commands ([`eval`], [`manage`], [`functions`]), the host that
//! executes their calls ([`host`]), and time slicing ([`busy`]).
//!
//! A script runs atomically. As with a transaction, its writes are propagated to the replicas and
//! the AOF as one block; the script itself is never propagated.

pub(crate) mod busy;
mod cache;
pub(crate) mod eval;
pub(crate) mod functions;
pub(crate) mod host;
mod last_slot;
pub(crate) mod manage;
mod meter;
mod overdraft;
mod reach;
pub(crate) mod replay;
mod slice;

use shoal_config::{Config, REDIS_VERSION, options};
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_resp::{Args, Version};
use shoal_script::{ParkedExecution, ScriptFlags, Scripts, sha1_hex};
use shoal_slots::Instant;

use crate::data_plane::base::{Call, ClientId};
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::dataset::functions::Functions;
use crate::messages::Ticket;
use last_slot::LastSlot;
use meter::Meter;

pub(crate) use cache::{add_from_host, admit_queued_sources, trim_cache};
pub(crate) use replay::replay_script;

/// The error for other clients once an `EVAL` script has exceeded `busy-reply-threshold`. Also
/// returned for `FUNCTION KILL` while such a script runs.
pub(crate) const BUSY_SCRIPT: &str = "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN \
     NOSAVE.";
/// Like [`BUSY_SCRIPT`], for a function.
pub(crate) const BUSY_FUNCTION: &str = "BUSY Redis is busy running a script. You can only call FUNCTION KILL or \
     SHUTDOWN NOSAVE.";

/// The error for the commands that need Lua, or `None` if this build has the `scripting` feature.
pub(crate) const NO_SCRIPTING: Option<&str> = if cfg!(feature = "scripting") {
    None
} else {
    Some("ERR This server cannot run Lua, because it was built without the 'scripting' feature")
};

/// The SHA1 of a script, in lowercase hexadecimal.
pub(crate) type Sha = [u8; 40];

/// The script cache and the running script.
///
/// Scripts never run on I/O threads. The Lua state is bound to one thread, so it would have to be
/// rebuilt each time another thread ran a script.
#[derive(Debug)]
pub(crate) struct Scripting {
    pub(crate) scripts: Scripts,
    /// The SHA1 of the current request's script, cached to avoid hashing it twice.
    current_sha: Option<Sha>,
    last_slot: LastSlot,
    running: Option<Running>,
    suspended: Option<(ParkedExecution, busy::Suspended)>,
    /// Set while the script waits for the control plane or the driver to complete a command that it
    /// called. Holds the request's ID and the RESP version in which to encode the reply.
    awaited: Option<(Ticket, Version)>,
    /// The database in which a script from the primary or the AOF starts.
    replay_db: usize,
    /// Whether `ASKING` preceded the current request.
    asking: bool,
    /// Whether the current request runs while writes wait, so that it must have no effects.
    pub(super) is_overtaking: bool,
    /// Set by `DEBUG SET-DISABLE-DENY-SCRIPTS 1`.
    allow_noscript_commands: bool,
    meter: Meter,
}

/// The state that the subcommands of `SCRIPT` and `FUNCTION` need.
pub(crate) struct ScriptsContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) scripts: &'a mut Scripting,
    pub(crate) functions: &'a mut Functions,
}

impl Default for Scripting {
    fn default() -> Self {
        Self {
            scripts: Scripts::new(REDIS_VERSION),
            current_sha: None,
            last_slot: LastSlot::default(),
            running: None,
            suspended: None,
            awaited: None,
            replay_db: 0,
            asking: false,
            is_overtaking: false,
            allow_noscript_commands: false,
            meter: Meter::default(),
        }
    }
}

/// The status of the running script.
#[derive(Debug)]
pub(crate) struct Running {
    client: ClientId,
    /// The script's SHA1 or the function's name. Empty during the script's first time slice, when
    /// no other client can query it.
    pub(crate) name: Vec<u8>,
    pub(crate) is_eval: bool,
    /// The arguments of the `EVAL` or `FCALL` command. Empty during the script's first time slice.
    pub(crate) command: Vec<Vec<u8>>,
    pub(crate) started: Instant,
    /// The time at which the script's running time was last checked.
    pub(crate) last_checked: Instant,
    /// Whether the script has exceeded `busy-reply-threshold`.
    pub(crate) is_slow: bool,
    /// Whether the script may be endless, so that it can be killed, and a role change or a shutdown
    /// no longer waits for it. Unlike `is_slow`, this is also set if `busy-reply-threshold` is 0.
    pub(crate) is_overdue: bool,
    /// Whether a client has requested that the script be killed.
    pub(crate) killed: bool,
    /// Whether the script has called a write command.
    pub(crate) wrote: bool,
    /// Whether the script came from the AOF or a replication link, which makes it unkillable.
    pub(crate) from_replication: bool,
}

/// Scripting statistics for `INFO`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScriptStats {
    pub(crate) scripts: usize,
    pub(crate) scripts_memory: usize,
    pub(crate) eval_memory: usize,
    pub(crate) libraries: usize,
    pub(crate) functions: usize,
    pub(crate) functions_memory: usize,
    pub(crate) fcall_memory: usize,
}

impl Running {
    fn new(call: &Call<'_>, caller: Flags) -> Self {
        Self {
            client: call.client,
            name: Vec::new(),
            is_eval: !attributes(call.spec).contains(Attributes::RUNS_FUNCTION),
            command: Vec::new(),
            started: call.now.instant,
            last_checked: call.now.instant,
            is_slow: false,
            is_overdue: false,
            killed: false,
            wrote: false,
            from_replication: call.client.is_replay() || caller.contains(Flags::REPLICA),
        }
    }

    /// Copies the script's name and command. Called only if the script does not finish in its
    /// first time slice, because shorter scripts never need the copies.
    fn describe(&mut self, call: &Call<'_>, name: &[u8]) {
        self.name = name.to_vec();
        self.command = call.args.iter().map(<[u8]>::to_vec).collect();
    }

    pub(crate) fn elapsed_millis(&self) -> i64 {
        i64::try_from(self.last_checked.since(self.started).as_millis()).unwrap_or(i64::MAX)
    }
}

impl Scripting {
    /// Applies `lua-enable-insecure-api`.
    pub(crate) fn reconfigure(&mut self, config: &Config, functions: &mut Functions) {
        let enabled = config.read(options::LUA_ENABLE_INSECURE_API);
        self.scripts.enable_insecure_api(enabled);
        functions.libraries.enable_insecure_api(enabled);
    }

    /// Returns the microseconds to add to a script's start time when the script calls `TIME`.
    ///
    /// The result is normally zero, so that all commands of a script see the same time. After
    /// `busy-reply-threshold`, the result is the script's running time, because the script may be
    /// looping until the time changes.
    pub(crate) fn waited_micros(&self) -> u64 {
        let slow = self.slow_script();
        let waited = slow.map(|running| running.last_checked.since(running.started).as_micros());
        waited.map_or(0, |micros| u64::try_from(micros).unwrap_or(u64::MAX))
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns whether a script of `client` is running, which is then the source of its commands.
    pub(crate) fn is_running_for(&self, client: ClientId) -> bool {
        (self.running.as_ref()).is_some_and(|running| running.client == client)
    }

    /// Checks whether the running script is waiting for the control plane or the driver to answer
    /// the request `ticket`. If so, returns the RESP version in which to encode the answer.
    pub(crate) fn awaits(&self, ticket: Ticket) -> Option<Version> {
        let (awaited, version) = self.awaited?;
        (awaited == ticket).then_some(version)
    }

    /// Returns the `BUSY` error text if a script has started and is waiting for its next time
    /// slice.
    pub(crate) fn busy_text(&self) -> Option<&'static str> {
        self.suspended.as_ref()?;
        self.running.as_ref().map(Running::busy_text)
    }

    /// Clears the cached SHA1 of the current request's script, so that the next request does not
    /// use it.
    pub(crate) const fn clear_current_sha(&mut self) {
        self.current_sha = None;
    }

    pub(crate) const fn set_asking(&mut self, asking: bool) {
        self.asking = asking;
    }

    /// Applies `DEBUG SET-DISABLE-DENY-SCRIPTS`.
    pub(crate) const fn allow_noscript_commands(&mut self, on: bool) {
        self.allow_noscript_commands = on;
    }

    /// Returns the effective command flags of an `EVAL`, `EVALSHA` or `FCALL`, given the flags that
    /// its script declares (such as `no-writes`). Returns `None` for other commands, and for
    /// scripts that declare no flags.
    pub(crate) fn declared_flags(
        &mut self,
        spec: &CommandSpec,
        args: Args<'_>,
        functions: &Functions,
    ) -> Option<CommandFlags> {
        let (attributes, word) = (attributes(spec), args.get(1)?);
        let declared = if attributes.contains(Attributes::RUNS_SCRIPT) {
            let sha = sha1_hex(word);
            self.current_sha = Some(sha);
            self.scripts.flags_of_text(&sha, word)?
        } else if attributes.contains(Attributes::RUNS_CACHED_SCRIPT) {
            self.scripts.flags(&sha_of(word)?)?
        } else if attributes.contains(Attributes::RUNS_FUNCTION) {
            functions.libraries.function(word)?.1.flags
        } else {
            return None;
        };
        let undeclared = declared.contains(ScriptFlags::UNDECLARED);
        (!undeclared).then(|| with_declared(spec.flags, declared))
    }

    pub(crate) fn stats(&self, functions: &Functions) -> ScriptStats {
        ScriptStats {
            scripts: self.scripts.len(),
            scripts_memory: self.scripts.cache_memory(),
            eval_memory: self.scripts.lua_memory(),
            libraries: functions.libraries.len(),
            functions: functions.libraries.functions(),
            functions_memory: functions.libraries.cache_memory(),
            fcall_memory: functions.libraries.lua_memory(),
        }
    }
}

/// Overrides a command's flags with those that its script declares.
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

/// Converts a 40-byte SHA1 argument to lowercase. Returns `None` for any other length.
fn sha_of(text: &[u8]) -> Option<Sha> {
    let mut sha: Sha = text.try_into().ok()?;
    sha.make_ascii_lowercase();
    Some(sha)
}
