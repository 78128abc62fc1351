//! Scripts by their SHA1, and how they are run.

use std::collections::BTreeMap;
use std::rc::Rc;

use mlua::RegistryKey;

use crate::execution::{Execution, StartError};
use crate::run::{Run, finish};
use crate::shebang::{ScriptFlags, of_script};
use crate::vm::{Purpose, Vm};

/// What a cached script costs beyond its text.
const OVERHEAD: usize = 128;

/// The cache of scripts, and the Lua state that they run in. The state is made when the first script comes.
#[derive(Debug, Default)]
pub struct Scripts {
    vm: Option<Rc<Vm>>,
    cache: BTreeMap<[u8; 40], Script>,
    bytes: usize,
    redis_version: &'static str,
    memory_max: usize,
}

#[derive(Debug)]
struct Script {
    function: Rc<RegistryKey>,
    flags: ScriptFlags,
    text: Box<[u8]>,
}

/// Why a script could not be cached: a text without a code.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CompileError(pub Vec<u8>);

impl Scripts {
    /// No scripts yet. `redis_version` is what scripts see as the server's version.
    #[must_use]
    pub fn new(redis_version: &'static str) -> Self {
        Self {
            redis_version,
            ..Self::default()
        }
    }

    /// Bounds the memory of the Lua state, in bytes; 0: no bound.
    pub fn limit_memory(&mut self, bytes: usize) {
        self.memory_max = bytes;
        if let Some(vm) = &self.vm {
            vm.limit_memory(bytes);
        }
    }

    /// What a script says of itself, cached or not; `None` if its first line is wrong.
    #[must_use]
    pub fn flags_of_text(&self, sha: &[u8; 40], text: &[u8]) -> Option<ScriptFlags> {
        self.flags(sha)
            .or_else(|| of_script(text).ok().map(|(flags, _)| flags))
    }

    /// What a cached script says of itself.
    #[must_use]
    pub fn flags(&self, sha: &[u8; 40]) -> Option<ScriptFlags> {
        self.cache.get(sha).map(|script| script.flags)
    }

    /// The text of a cached script.
    #[must_use]
    pub fn text(&self, sha: &[u8; 40]) -> Option<&[u8]> {
        self.cache.get(sha).map(|script| &*script.text)
    }

    /// Compiles a script and keeps it, unless it is there.
    ///
    /// # Errors
    /// [`CompileError`] says what is wrong with it.
    pub fn load(&mut self, sha: [u8; 40], text: &[u8]) -> Result<(), CompileError> {
        if self.cache.contains_key(&sha) {
            return Ok(());
        }
        let (flags, code) = of_script(text).map_err(CompileError)?;
        let function = self.compile(code).map_err(|words| {
            CompileError([b"Error compiling script (new function): ", &words[..]].concat())
        })?;
        self.bytes += text.len() + OVERHEAD;
        let text = text.into();
        let script = Script {
            function: Rc::new(function),
            flags,
            text,
        };
        self.cache.insert(sha, script);
        Ok(())
    }

    fn compile(&mut self, code: &[u8]) -> Result<RegistryKey, Vec<u8>> {
        let vm = match &mut self.vm {
            Some(vm) => vm,
            empty => {
                let vm = Vm::new(Purpose::Scripts, self.redis_version)
                    .map_err(|error| error.to_string().into_bytes())?;
                vm.limit_memory(self.memory_max);
                empty.insert(Rc::new(vm))
            }
        };
        let function = vm.compile("@user_script", code)?;
        vm.keep(function)
            .map_err(|error| error.to_string().into_bytes())
    }

    /// Starts a cached script, which runs when it is resumed. `None` if there is no such script.
    ///
    /// # Errors
    /// [`StartError`] if there is no memory for it.
    pub fn start(&self, sha: &[u8; 40], run: &Run<'_>) -> Option<Result<Execution, StartError>> {
        let (vm, script) = (self.vm.as_ref()?, self.cache.get(sha)?);
        let (sha, version) = (*sha, run.version);
        Some(vm.start(&script.function, run, move |vm, ended| {
            finish(vm, &sha, version, ended)
        }))
    }

    /// A script that was started has ended: what it ran on is kept for the next one.
    pub fn recycle(&self, execution: Execution) {
        if let Some(vm) = &self.vm {
            vm.recycle(execution);
        }
    }

    /// Forgets all scripts, and the Lua state with them.
    pub fn flush(&mut self) {
        self.vm = None;
        self.cache.clear();
        self.bytes = 0;
    }

    /// How many scripts are cached.
    #[must_use]
    pub fn len(&self) -> usize {
        self.cache.len()
    }

    /// Whether none is cached.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.cache.is_empty()
    }

    /// The memory of the cached texts, roughly.
    #[must_use]
    pub const fn cache_memory(&self) -> usize {
        self.bytes
    }

    /// The memory of the Lua state.
    #[must_use]
    pub fn lua_memory(&self) -> usize {
        self.vm.as_ref().map_or(0, |vm| vm.memory())
    }
}
