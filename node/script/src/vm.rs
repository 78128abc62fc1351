//! One Lua state with the sandbox in it.

use core::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mlua::state::{GcIncParams, GcMode};
use mlua::{
    Function, HookTriggers, Lua, LuaOptions, RegistryKey, Result, StdLib, Table, Value, VmState,
};
use shoal_resp::{ReplyWriter, Version};

use crate::api;
use crate::entry::{Entry, ScriptEntry, no_memory};
use crate::execution::{Execution, Finished, StartError, Workers};
use crate::host_link::Reach;
use crate::invoke::with_host;
use crate::libs;
use crate::memory::{Memory, Running, is_over_limit};
use crate::raise::fail_reply;
use crate::register::Registering;
use crate::run::Run;
use crate::script_args::Words;
use crate::stack::{Item, MainStack, Stack};
use crate::thread_bound::ThreadBound;

/// How many instructions pass between two looks at the clock.
const INSTRUCTIONS_PER_TICK: u32 = 100_000;
/// Memory is collected when there is so much of it, in hundredths of what was in use after the last time. Scripts leave little,
/// and most of what is in use are the libraries: to look at these is what it costs.
const COLLECTED_AT: i32 = 200;

/// What a bulk string needs around its text, in bytes.
const BULK_FRAME_MAX: usize = 32;

/// What kind of code a state is for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    /// `EVAL` and its like.
    Scripts,
    /// Libraries of functions.
    Functions,
}

/// What a script may change about its own run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunState {
    /// The version of the replies that it gets.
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

/// What functions of ours share with the run at hand.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) run: Cell<RunState>,
    /// The function that reaches the host, while there is one.
    pub(crate) host: RefCell<Option<Rc<RegistryKey>>>,
    /// The error that ends the script, whatever it does.
    killed: Cell<Option<&'static str>>,
    /// Functions that the library at hand registers.
    pub(crate) registering: RefCell<Option<Registering>>,
    /// See [`Execution::limit_reply`].
    pub(crate) reply_limit: Cell<Option<usize>>,
    /// The number of calls into Lua that have not returned. They share one Lua stack, so only the
    /// innermost one may continue.
    pub(crate) depth: Cell<usize>,
}

impl Shared {
    /// Runs `call`, counting it in [`Self::depth`].
    fn nested<R>(&self, call: impl FnOnce() -> R) -> R {
        self.depth.update(|depth| depth + 1);
        let result = call();
        self.depth.update(|depth| depth - 1);
        result
    }

    /// Ends the script at hand.
    pub(crate) fn kill(&self, text: &'static str) {
        self.killed.set(Some(text));
    }

    /// Fails if a client ended the script. Asked wherever a script may have caught an error.
    pub(crate) fn still_wanted(&self) -> Result<()> {
        match self.killed.get() {
            None => Ok(()),
            Some(text) => Err(fail_reply(text.as_bytes())),
        }
    }
}

/// A Lua state that is created on first use, and again whenever another thread needs it. Clones
/// share the state until then.
#[derive(Clone, Debug, Default)]
pub(crate) struct LazyVm {
    vm: RefCell<Option<Arc<ThreadBound<Vm>>>>,
    redis_version: &'static str,
    memory_max: usize,
}

impl LazyVm {
    pub(crate) fn new(redis_version: &'static str) -> Self {
        Self {
            redis_version,
            ..Self::default()
        }
    }

    /// Returns the state if it exists on this thread.
    pub(crate) fn get(&self) -> Option<Rc<Vm>> {
        self.vm.borrow().as_ref()?.get()
    }

    /// Returns the state, creating it if necessary. `Err` holds the error message.
    pub(crate) fn get_or_create(&self, purpose: Purpose) -> core::result::Result<Rc<Vm>, Vec<u8>> {
        if let Some(vm) = self.get() {
            return Ok(vm);
        }
        let vm = Rc::new(Vm::new(purpose, self.redis_version).map_err(|error| error.to_string())?);
        vm.memory.limit(self.memory_max);
        self.vm
            .replace(Some(Arc::new(ThreadBound::new(Rc::clone(&vm)))));
        Ok(vm)
    }

    /// Limits the memory of the current and of future states, in bytes. Zero means no limit.
    pub(crate) fn limit_memory(&mut self, bytes: usize) {
        self.memory_max = bytes;
        if let Some(vm) = self.get() {
            vm.memory.limit(bytes);
        }
    }

    /// Returns the bytes that the state uses, or zero if it does not exist on this thread.
    pub(crate) fn memory(&self) -> usize {
        self.get().map_or(0, |vm| vm.memory.used())
    }

    pub(crate) fn discard(&mut self) {
        self.vm.take();
    }
}

/// A Lua function in the registry of the state that compiled it most recently.
#[derive(Debug)]
pub(crate) struct Compiled(Mutex<Arc<RegistryKey>>);

impl Compiled {
    pub(crate) fn new(key: RegistryKey) -> Self {
        Self(Mutex::new(Arc::new(key)))
    }

    fn lock(&self) -> MutexGuard<'_, Arc<RegistryKey>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the function, or `None` if it belongs to a state other than `vm`.
    pub(crate) fn get(&self, vm: &Vm) -> Option<Arc<RegistryKey>> {
        let key = Arc::clone(&self.lock());
        vm.lua.owns_registry_value(&key).then_some(key)
    }

    /// Replaces the function, and returns the new one.
    pub(crate) fn set(&self, key: RegistryKey) -> Arc<RegistryKey> {
        let key = Arc::new(key);
        *self.lock() = Arc::clone(&key);
        key
    }

    /// Returns whether an [`Execution`] holds the function, which it does until the script ends.
    pub(crate) fn is_running(&self) -> bool {
        Arc::strong_count(&self.lock()) > 1
    }
}

/// A Lua state, ready for scripts.
#[derive(Debug)]
pub(crate) struct Vm {
    lua: Lua,
    memory: Memory,
    shared: Rc<Shared>,
    environment: Table,
    next: Function,
    /// The unguarded `collectgarbage` of Lua. mlua cannot run a step of a given size.
    collect_garbage: Function,
    /// How scripts, or functions, are called.
    call: Entry,
    load: Entry,
    /// Where the value of a script waits for the bridge.
    result: RegistryKey,
    stack: MainStack,
    /// Kept for their memory.
    words: RefCell<Words>,
    workers: Rc<Workers>,
}

/// How a script ended.
pub(crate) enum Ending {
    /// With a string, of which this is the reply.
    Replied(Vec<u8>),
    /// With this other value.
    Returned(Value),
    /// With this error.
    Failed(Value),
}

impl Vm {
    /// A new state.
    ///
    /// # Errors
    /// If memory is short.
    fn new(purpose: Purpose, redis_version: &str) -> Result<Self> {
        let lua = Lua::new_with(
            StdLib::TABLE | StdLib::STRING | StdLib::MATH,
            LuaOptions::new(),
        )?;
        lua.gc_set_mode(GcMode::Incremental(
            GcIncParams::default().pause(COLLECTED_AT),
        ));
        let shared = Rc::new(Shared::default());
        let native = api::natives(&lua, &shared, purpose, redis_version)?;
        libs::add(&lua, &native)?;
        let prelude = lua
            .load(include_str!("prelude.lua"))
            .set_name("=(guard)")
            .into_function()?;
        let collect_garbage = lua.globals().get("collectgarbage")?;
        let entries: Table = prelude.call((native, lua.globals()))?;
        let environment: Table = entries.get("environment")?;
        lua.set_globals(environment.clone())?;
        watch(&lua, &shared)?;
        // What was needed to get here goes before anything is measured by it.
        lua.gc_collect()?;
        let memory = Memory::of(&lua)?;
        Ok(Self {
            memory,
            next: entries.get("next")?,
            collect_garbage,
            call: match purpose {
                Purpose::Scripts => Entry::Script(ScriptEntry::of(&entries)?),
                Purpose::Functions => Entry::Prelude(entries.get("fcall")?),
            },
            result: lua.create_registry_value(false)?,
            stack: MainStack::of(&lua)?,
            words: RefCell::default(),
            load: Entry::Prelude(entries.get("load")?),
            environment,
            shared,
            lua,
            workers: Rc::default(),
        })
    }

    /// Lua's own `next`.
    pub(crate) const fn next(&self) -> &Function {
        &self.next
    }

    /// What the script at hand asked for.
    pub(crate) fn run_state(&self) -> RunState {
        self.shared.run.get()
    }

    /// Compiles a chunk. `Err` holds Lua's words.
    pub(crate) fn compile(
        &self,
        name: &str,
        source: &[u8],
    ) -> core::result::Result<Function, Vec<u8>> {
        // The parser does not hold on to everything that it works with.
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
        // Restarting discards the collector's debt. Without this step, large scripts would become
        // garbage faster than it is collected. If the step fails, the next one catches up.
        let allocated_kib = self.memory.used().saturating_sub(before) / 1024;
        let _ = self.collect_garbage.call::<()>(("step", allocated_kib));
        compiled.map_err(|error| match error {
            mlua::Error::SyntaxError { message, .. } => message.into_bytes(),
            other => other.to_string().into_bytes(),
        })
    }

    /// Keeps a function for as long as the key lives. A state has room for some thousand handles at a time, and for any number of
    /// functions that are kept.
    ///
    /// # Errors
    /// If memory is short.
    pub(crate) fn keep(&self, function: Function) -> Result<RegistryKey> {
        self.lua.create_registry_value(function)
    }

    /// Lets the collector free the functions whose keys from [`Self::keep`] were dropped.
    pub(crate) fn release_dropped(&self) {
        self.lua.expire_registry_values();
    }

    /// Runs the text of a library.
    pub(crate) fn load(&self, host: &mut dyn Reach, library: Function) -> Result<Ending> {
        let library = self.keep(library)?;
        with_host(&self.lua, &self.shared, host, |reach| {
            let load = || self.run(&self.load, reach, &library, Words::default());
            self.shared.nested(load)
        })?
    }

    /// Starts a script or a function, which runs on a stack of its own when it is resumed. `finish` makes its reply.
    pub(crate) fn start(
        self: &Rc<Self>,
        called: Arc<RegistryKey>,
        run: &Run<'_>,
        finish: impl FnOnce(&Self, Result<Ending>) -> Finished + 'static,
    ) -> core::result::Result<Execution, StartError> {
        let (vm, mut words) = (Rc::clone(self), self.words.take());
        words.fill(run);
        let job = Box::new(move |reach: &Rc<RegistryKey>| {
            let call = || finish(&vm, vm.run(&vm.call, reach, &called, words));
            vm.shared.nested(call)
        });
        Execution::start(&self.workers, &self.lua, &self.shared, job)
            .map_err(|error| StartError(error.to_string()))
    }

    /// What functions of ours share with the run at hand.
    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Calls a script, a function or a library.
    fn run(
        &self,
        entry: &Entry,
        reach: &Rc<RegistryKey>,
        called: &RegistryKey,
        mut words: Words,
    ) -> Result<Ending> {
        self.shared.run.set(RunState::default());
        self.shared.killed.set(None);
        self.shared.host.replace(Some(Rc::clone(reach)));
        // What happened before is not its fault.
        self.memory.was_short();
        let ending = self.stack.with(|stack| {
            entry.prepare(stack, reach, called, &mut words)?;
            self.words.replace(words);
            if is_over_limit() {
                return Err(no_memory());
            }
            let went_well = entry.call(stack);
            self.ending(stack, went_well)
        });
        self.shared.host.replace(None);
        if self.memory.was_short() {
            // It is all garbage now, and others need it. To collect it takes a little, also beyond the limit.
            self.stack.with(|stack| entry.forget_words(stack));
            let _running = Running::unguarded();
            self.lua.gc_collect()?;
        }
        ending
    }

    /// Takes the value on top of the stack. `went_well` is what [`Entry::call`] has said.
    fn ending(&self, stack: &mut Stack, went_well: Option<bool>) -> Result<Ending> {
        let plain = match stack
            .items()
            .next_back()
            .filter(|_| went_well == Some(true))
        {
            Some(Item::Text(text)) => {
                let mut reply = Vec::with_capacity(text.len() + BULK_FRAME_MAX);
                ReplyWriter::new(&mut reply, Version::Resp2).bulk(text);
                return Ok(Ending::Replied(reply));
            }
            Some(Item::Number(number)) => Some(Value::Number(number)),
            Some(Item::Boolean(value)) => Some(Value::Boolean(value)),
            Some(Item::Nil) => Some(Value::Nil),
            _ => None,
        };
        if let Some(value) = plain {
            return Ok(Ending::Returned(value));
        }
        stack.keep(&self.result);
        let value = self.lua.registry_value(&self.result);
        stack.push_boolean(false);
        stack.keep(&self.result);
        match (went_well, value?) {
            (Some(true), value) => Ok(Ending::Returned(value)),
            (Some(false), error) => Ok(Ending::Failed(error)),
            (None, Value::Error(error)) => Err(*error),
            (None, error) => match error.to_string()? {
                text if text == "not enough memory" => Err(mlua::Error::MemoryError(text)),
                text => Err(mlua::Error::RuntimeError(text)),
            },
        }
    }
}

/// Asks the host every so many instructions whether the script is to go on.
fn watch(lua: &Lua, shared: &Rc<Shared>) -> Result<()> {
    let shared = Rc::clone(shared);
    let triggers = HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_TICK);
    lua.set_global_hook(triggers, move |lua, _| {
        let _running = Running::ours();
        let host = shared.host.borrow().clone();
        if let Some(host) = host
            && shared.killed.get().is_none()
        {
            lua.registry_value::<Function>(&host)?
                .call::<()>(api::Operation::Tick.word())?;
        }
        shared.still_wanted()?;
        Ok(VmState::Continue)
    })
}
