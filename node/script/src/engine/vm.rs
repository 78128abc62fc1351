//! A sandboxed Lua state.

use core::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mlua::state::{GcIncParams, GcMode};
use mlua::{Function, Lua, LuaOptions, RegistryKey, Result, StdLib, Table, Value};
use shoal_resp::Version;

use crate::engine::api;
use crate::engine::entry::{Ended, Entry, no_memory};
use crate::engine::execution::{Job, Workers};
use crate::engine::finish::finish;
use crate::engine::host_link::{Exchange, HostLink};
use crate::engine::invoke::with_host;
use crate::engine::libs;
use crate::engine::memory::{Limit, Memory, Running};
use crate::engine::raise::fail_reply;
use crate::engine::register::Registering;
use crate::engine::return_value::PlainEncoder;
use crate::engine::stack::{MainStack, ScopedFunction, Stack, install_hook};
use crate::engine::thread_bound::ThreadBound;
use crate::engine::user_state::UserState;
use crate::host::ScriptHost;

/// The Lua garbage collector's `pause` setting. A new cycle starts when the heap reaches this
/// percentage of its size after the previous cycle. Frequent cycles would gain little: scripts
/// produce little garbage, so a cycle mostly traverses long-lived library objects.
const GC_PAUSE_PERCENT: i32 = 200;
/// Garbage is collected after a run if the heap has doubled and grown by this many bytes. The
/// incremental collector works only while scripts allocate, so it could keep the garbage forever.
const GARBAGE_MAX: usize = 4 << 20;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    /// Scripts run by `EVAL` and its variants.
    Scripts,
    /// Function libraries.
    Functions,
}

/// The per-run settings that a script changes with `redis.setresp` and `redis.set_repl`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunState {
    /// The RESP version of the command replies that the script receives.
    pub(crate) version: Version,
    pub(crate) to_replicas: bool,
    pub(crate) to_log: bool,
}

impl Default for RunState {
    fn default() -> Self {
        Self {
            version: Version::Resp2,
            to_replicas: true,
            to_log: true,
        }
    }
}

/// The state of the running script that its Rust callbacks, such as `redis.setresp`, need to
/// access.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) run: Cell<RunState>,
    pub(crate) user: UserState,
    /// The Lua function through which the script calls the server. Set only while a script runs.
    host: RefCell<Option<Rc<ScopedFunction>>>,
    /// The number of calls of [`Self::check`] since the host's last tick.
    pub(crate) checks: Cell<usize>,
    /// The error message of a killed script, raised again whenever the script catches it.
    killed: Cell<Option<&'static str>>,
    /// The functions registered so far, while a library is loading.
    pub(crate) registering: RefCell<Option<Registering>>,
    /// The size in bytes beyond which the script's return value is no longer encoded; see
    /// [`crate::Execution::limit_reply`].
    pub(crate) reply_limit: Cell<Option<usize>>,
    /// The number of unfinished calls into this Lua state, including paused scripts. All calls
    /// share one Lua stack, so only the innermost call may continue.
    pub(crate) depth: Cell<usize>,
}

impl Shared {
    /// Runs `call` as one more unfinished call into Lua, which the host of `host_fn` can interrupt.
    fn nested<R>(&self, host_fn: &Rc<ScopedFunction>, call: impl FnOnce() -> R) -> R {
        self.depth.update(|depth| depth + 1);
        let outer = self.host.replace(Some(Rc::clone(host_fn)));
        let result = call();
        self.host.replace(outer);
        self.depth.update(|depth| depth - 1);
        result
    }

    /// Lets the host pause or kill the script. Returns the error message if it has been killed.
    pub(crate) fn check(&self) -> Option<&'static str> {
        let host = self.host.borrow().clone();
        if let Some(host) = host.filter(|_| self.killed.get().is_none()) {
            host.check();
        }
        self.killed.get()
    }

    /// Marks the current script as killed, with the error message `text`.
    pub(crate) fn kill(&self, text: &'static str) {
        self.killed.set(Some(text));
    }

    /// Raises the kill error again if the script was killed. Called wherever a script may have
    /// caught an error, so that `pcall` cannot keep a killed script running.
    pub(crate) fn check_not_killed(&self) -> Result<()> {
        match self.killed.get() {
            None => Ok(()),
            Some(text) => Err(fail_reply(text.as_bytes())),
        }
    }
}

/// A Lua state that is created on first use. A Lua state cannot change threads, so a new one is
/// created whenever this value is used on another thread. Clones share the existing state, and the
/// memory limit.
#[derive(Clone, Debug, Default)]
pub(crate) struct LazyVm {
    vm: RefCell<Option<Arc<ThreadBound<Vm>>>>,
    redis_version: &'static str,
    /// The memory limit of the current Lua state, which the clones with that state share.
    memory_max: RefCell<Limit>,
    /// Whether the sandbox lacks `getfenv` and `setfenv`.
    hides_insecure_api: bool,
}

impl LazyVm {
    pub(crate) fn new(redis_version: &'static str) -> Self {
        Self {
            redis_version,
            ..Self::default()
        }
    }

    /// Returns the Lua state if it exists on this thread.
    pub(crate) fn get(&self) -> Option<Rc<Vm>> {
        self.vm.borrow().as_ref()?.get()
    }

    /// Returns this thread's Lua state, creating it if necessary. `Err` holds the error message.
    pub(crate) fn get_or_create(&self, purpose: Purpose) -> core::result::Result<Rc<Vm>, Vec<u8>> {
        if let Some(vm) = self.get() {
            return Ok(vm);
        }
        // A clone that keeps another state must not change the limit of this one.
        let limit = Limit::new(self.memory_max.borrow().get());
        self.memory_max.replace(limit.clone());
        let vm = Vm::new(purpose, self.redis_version, self.hides_insecure_api, limit);
        let vm = Rc::new(vm.map_err(|error| error.to_string())?);
        vm.memory.announce_limit();
        self.vm
            .replace(Some(Arc::new(ThreadBound::new(Rc::clone(&vm)))));
        Ok(vm)
    }

    /// Limits the memory of the current Lua state and of future ones, in bytes. Zero means no
    /// limit.
    #[inline]
    pub(crate) fn limit_memory(&mut self, bytes: usize) {
        let limit = self.memory_max.get_mut();
        if self.vm.get_mut().is_none() {
            *limit = Limit::new(bytes);
        } else if (limit.replace(bytes) > 0) != (bytes > 0) {
            self.announce_limit();
        }
    }

    #[cold]
    fn announce_limit(&self) {
        if let Some(vm) = self.get() {
            vm.memory.announce_limit();
        }
    }

    /// Adds or removes `getfenv` and `setfenv`. A change discards the Lua state, in which a function
    /// may have kept a reference to them.
    pub(crate) fn enable_insecure_api(&mut self, enabled: bool) {
        if core::mem::replace(&mut self.hides_insecure_api, !enabled) == enabled {
            self.discard();
        }
    }

    /// Returns the bytes that the Lua state uses, or zero if it does not exist on this thread.
    pub(crate) fn memory(&self) -> usize {
        self.get().map_or(0, |vm| vm.memory.held())
    }

    /// Collects all garbage, unless a script is running or the heap has hardly grown since the last
    /// collection. `is_forced` overrides the latter.
    pub(crate) fn collect(&self, is_forced: bool) {
        if let Some(vm) = self.get()
            && vm.shared.depth.get() == 0
            && (is_forced || vm.memory.used() > vm.collected.get() + vm.collected.get() / 8)
        {
            // After a failure, the garbage merely stays.
            let _running = Running::unguarded();
            vm.release_dropped();
            let _ = vm.collect();
        }
    }

    pub(crate) fn discard(&mut self) {
        self.vm.take();
    }
}

/// A compiled Lua function, stored as a Lua registry key. The key is valid in one Lua state only,
/// and is replaced when another state compiles the function again. Clones share the key.
#[derive(Clone, Debug)]
pub(crate) struct Compiled(Arc<Mutex<Arc<RegistryKey>>>);

impl Compiled {
    pub(crate) fn new(key: RegistryKey) -> Self {
        Self(Arc::new(Mutex::new(Arc::new(key))))
    }

    fn lock(&self) -> MutexGuard<'_, Arc<RegistryKey>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the function, or `None` if it was compiled in a Lua state other than `vm`.
    pub(crate) fn get(&self, vm: &Vm) -> Option<Arc<RegistryKey>> {
        let key = Arc::clone(&self.lock());
        vm.lua.owns_registry_value(&key).then_some(key)
    }

    pub(crate) fn set(&self, key: RegistryKey) -> Arc<RegistryKey> {
        let key = Arc::new(key);
        *self.lock() = Arc::clone(&key);
        key
    }

    /// Returns whether an unfinished `Execution` is using this function. An execution holds a
    /// clone of the function's `Arc` until the script ends.
    pub(crate) fn is_running(&self) -> bool {
        Arc::strong_count(&self.lock()) > 1
    }
}

#[derive(Debug)]
pub(crate) struct Vm {
    pub(super) lua: Lua,
    memory: Memory,
    shared: Rc<Shared>,
    environment: Table,
    next: Function,
    /// Lua's original `collectgarbage`, not the sandbox's wrapper. It is needed to run a GC step of
    /// a given size, which mlua cannot do.
    collect_garbage: Function,
    /// The size of the heap after the last full collection, in bytes.
    collected: Cell<usize>,
    entry: Entry,
    /// A registry slot that temporarily holds the script's return value, so that mlua can read a
    /// value that was left on the Lua stack.
    result: RegistryKey,
    pub(super) stack: MainStack,
    pub(super) workers: Rc<Workers>,
}

pub(crate) enum Completion {
    /// The script returned a plain value, which is already encoded as the reply.
    Replied,
    /// The script returned any other value.
    Returned(Value),
    /// The script raised this error.
    Failed(Value),
}

impl Vm {
    /// Creates a Lua state and sets up the sandbox.
    ///
    /// # Errors
    /// Fails if memory runs out.
    fn new(
        purpose: Purpose,
        redis_version: &str,
        hides_insecure_api: bool,
        limit: Limit,
    ) -> Result<Self> {
        let lua = Lua::new_with(
            StdLib::TABLE | StdLib::STRING | StdLib::MATH,
            LuaOptions::new(),
        )?;
        lua.gc_set_mode(GcMode::Incremental(
            GcIncParams::default().pause(GC_PAUSE_PERCENT),
        ));
        let shared = Rc::new(Shared::default());
        let native = api::natives(&lua, &shared, purpose, redis_version)?;
        libs::add(&lua, &native, &shared.user)?;
        native.set("hides_insecure_api", hides_insecure_api)?;
        let prelude = lua
            .load(include_str!("prelude.lua"))
            .set_name("=(guard)")
            .into_function()?;
        let collect_garbage = lua.globals().get("collectgarbage")?;
        let entries: Table = prelude.call((native, lua.globals()))?;
        let environment: Table = entries.get("environment")?;
        lua.set_globals(environment.clone())?;
        install_hook(&lua, &shared)?;
        // Collect the garbage from setup, so that it does not inflate the memory baseline.
        lua.gc_collect()?;
        let memory = Memory::of(&lua, limit)?;
        Ok(Self {
            collected: Cell::new(memory.used()),
            memory,
            next: entries.get("next")?,
            collect_garbage,
            entry: Entry::of(&entries, purpose)?,
            result: lua.create_registry_value(false)?,
            stack: MainStack::of(&lua)?,
            environment,
            shared,
            lua,
            workers: Rc::default(),
        })
    }

    /// Returns Lua's original `next` function.
    pub(crate) const fn next(&self) -> &Function {
        &self.next
    }

    pub(crate) fn run_state(&self) -> RunState {
        self.shared.run.get()
    }

    /// Compiles a chunk. `Err` holds Lua's error message.
    pub(crate) fn compile(
        &self,
        name: &str,
        source: &[u8],
    ) -> core::result::Result<Function, Vec<u8>> {
        // Stop the GC while compiling, because it could free objects that Lua's parser still uses.
        self.lua.gc_stop();
        let before = self.memory.used();
        let compiled = self
            .lua
            .load(source)
            .set_name(name)
            .set_mode(mlua::chunk::ChunkMode::Text)
            .set_environment(self.environment.clone())
            .into_function();
        self.lua.gc_restart();
        // Make the GC catch up on the memory that compiling allocated. The GC was stopped, so it
        // did not count those allocations. Without this step, large scripts would produce garbage
        // faster than the GC collects it. Ignore an error, because the next GC step does the
        // remaining work.
        let allocated_kib = self.memory.used().saturating_sub(before) / 1024;
        let _ = self.collect_garbage.call::<()>(("step", allocated_kib));
        compiled.map_err(|error| match error {
            mlua::Error::SyntaxError { message, .. } => message.into_bytes(),
            other => other.to_string().into_bytes(),
        })
    }

    /// Stores a function in the Lua registry until the returned key is dropped.
    ///
    /// Use this instead of keeping mlua's `Function` handle. A Lua state supports only a few
    /// thousand such handles at a time, but any number of registry entries.
    ///
    /// # Errors
    /// Fails if memory runs out.
    pub(crate) fn keep(&self, function: Function) -> Result<RegistryKey> {
        self.lua.create_registry_value(function)
    }

    /// Lets the garbage collector free the functions whose `RegistryKey` from [`Self::keep`] was
    /// dropped. Dropping a key does not by itself remove the function from the Lua registry.
    pub(crate) fn release_dropped(&self) {
        self.lua.expire_registry_values();
    }

    /// Runs the top-level code of a library.
    pub(crate) fn load(&self, host: &mut dyn ScriptHost, library: Function) -> Result<Completion> {
        let library = self.keep(library)?;
        let exchange = &RefCell::<Exchange>::default();
        let serve = &mut |service| exchange.borrow_mut().serve(service, host);
        with_host(
            &self.lua,
            &self.shared,
            HostLink { exchange, serve },
            |host_fn| {
                let load = |stack: &mut Stack| {
                    let ended = self.entry.load(stack, &host_fn.key, &library);
                    self.completion(stack, ended)
                };
                self.shared.nested(host_fn, || self.run(load))
            },
        )?
    }

    /// Runs a script or function to its end. `host_fn` implements `redis.call`.
    pub(crate) fn run_job(
        &self,
        host_fn: &Rc<ScopedFunction>,
        callee: &RegistryKey,
        job: &mut Job,
    ) {
        self.shared.nested(host_fn, || {
            let completion = self.run(|stack| {
                let ended = self.entry.call(stack, host_fn, callee, &mut job.args);
                let encoder = PlainEncoder {
                    client: job.version,
                    script: self.run_state().version,
                    limit: self.shared.reply_limit.get().unwrap_or(usize::MAX),
                };
                if ended == Ended::Returned && encoder.encode(stack, &mut job.reply) {
                    return Ok(Completion::Replied);
                }
                job.reply = Vec::new();
                self.completion(stack, ended)
            });
            match completion {
                Ok(Completion::Replied) => job.outcome.error_counted = false,
                other => finish(self, job, other),
            }
            if self.memory.used() > 2 * self.collected.get() + GARBAGE_MAX {
                // After a failure, the garbage merely stays.
                let _ = self.collect();
            }
        });
    }

    pub(crate) const fn shared(&self) -> &Rc<Shared> {
        &self.shared
    }

    /// Resets the state of a run, and passes the Lua stack to `call`.
    #[inline]
    fn run(&self, call: impl FnOnce(&mut Stack) -> Result<Completion>) -> Result<Completion> {
        self.shared.run.set(RunState::default());
        self.shared.killed.set(None);
        self.memory.begin_run();
        let completion = self.stack.with(call);
        if self.memory.take_exhausted() {
            self.collect()?;
        }
        completion
    }

    /// Collects all garbage after a run.
    #[cold]
    fn collect(&self) -> Result<()> {
        self.stack.with(|stack| self.entry.clear_args(stack));
        // The collector itself allocates, so it may exceed the memory limit.
        let _running = Running::unguarded();
        self.lua.gc_collect()?;
        self.memory.release_spare();
        self.collected.set(self.memory.used());
        Ok(())
    }

    /// Converts the script's result or error, which is on top of the Lua stack, to a
    /// [`Completion`].
    #[cold]
    fn completion(&self, stack: &mut Stack, ended: Ended) -> Result<Completion> {
        if ended == Ended::NoMemory {
            return Err(no_memory());
        }
        stack.keep(&self.result);
        let value = self.lua.registry_value(&self.result);
        stack.push_boolean(false);
        stack.keep(&self.result);
        match (ended, value?) {
            (Ended::Returned, value) => Ok(Completion::Returned(value)),
            (Ended::Raised, error) | (_, error @ Value::Table(_)) => Ok(Completion::Failed(error)),
            (_, Value::Error(error)) => Err(*error),
            (_, error) => match error.to_string()? {
                text if text == "not enough memory" => Err(mlua::Error::MemoryError(text)),
                text => Err(mlua::Error::RuntimeError(text)),
            },
        }
    }
}
