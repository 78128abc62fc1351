//! Function libraries, as used by `FUNCTION` and `FCALL`.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use mlua::{RegistryKey, Value};

use crate::engine::api::text_of;
use crate::engine::execution::{Execution, NoHost, StartError};
use crate::engine::register::{BAD_NAME, Registered, Registering, is_valid_name};
use crate::engine::vm::{Compiled, Completion, LazyVm, Purpose, Vm};
use crate::host::{ScriptHost, Tick};
use crate::run::{Run, finish};
use crate::shebang::{ScriptFlags, of_library};

/// Estimated memory of a function in addition to its name and description, in bytes.
const FUNCTION_OVERHEAD: usize = 40;

/// The function libraries of a server and their Lua state, which is created on first use.
///
/// This value can move to another thread, where it creates a new Lua state. Each library is then
/// loaded again when one of its functions is next started. Reloading resets the library's local
/// variables.
#[derive(Clone, Debug, Default)]
pub struct Libraries {
    vm: LazyVm,
    libraries: BTreeMap<Vec<u8>, Arc<Library>>,
    /// The library of each function, keyed by the function's lowercase name.
    functions: BTreeMap<Vec<u8>, Arc<Library>>,
}

/// A loaded function library.
#[derive(Debug)]
pub struct Library {
    /// The name from the shebang line.
    pub name: Vec<u8>,
    /// The source code, including the shebang line.
    pub source: Vec<u8>,
    /// The registered functions, keyed by name.
    pub functions: BTreeMap<Vec<u8>, Function>,
}

/// A function registered by a library.
#[derive(Debug)]
pub struct Function {
    /// The description passed to `redis.register_function`.
    pub description: Option<Vec<u8>>,
    /// The flags passed to `redis.register_function`.
    pub flags: ScriptFlags,
    callee: Compiled,
}

/// An error loading a library. Holds the message, without an error code.
#[derive(Clone, Eq, PartialEq, thiserror::Error)]
#[error("{}", String::from_utf8_lossy(.0))]
pub struct LoadLibraryError(pub Vec<u8>);

impl fmt::Debug for LoadLibraryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LoadLibraryError")
            .field(&String::from_utf8_lossy(&self.0))
            .finish()
    }
}

impl Libraries {
    /// Creates an empty set. Functions see `redis_version` as `redis.REDIS_VERSION`.
    #[must_use]
    pub fn new(redis_version: &'static str) -> Self {
        Self {
            vm: LazyVm::new(redis_version),
            ..Self::default()
        }
    }

    /// Limits the memory of the Lua state, in bytes. Zero means no limit.
    pub fn limit_memory(&mut self, bytes: usize) {
        self.vm.limit_memory(bytes);
    }

    /// Sets whether functions can call `getfenv` and `setfenv`, as they can by default. A change
    /// reloads the libraries, which resets their local variables.
    pub fn enable_insecure_api(&mut self, enabled: bool) {
        self.vm.enable_insecure_api(enabled);
    }

    /// Loads a library and returns its name.
    ///
    /// # Errors
    /// Returns [`LoadLibraryError`] and changes nothing if the library is invalid or a name is
    /// taken.
    pub fn load(
        &mut self,
        host: &mut dyn ScriptHost,
        source: &[u8],
        replace: bool,
    ) -> Result<Vec<u8>, LoadLibraryError> {
        let library = self.prepare(host, source, replace)?;
        let name = library.name.clone();
        let old = self.libraries.get(&name).cloned();
        let taken = library.functions.keys().find(|function| {
            let owner = self.functions.get(&function.to_ascii_lowercase());
            owner.is_some_and(|owner| !old.as_ref().is_some_and(|old| Arc::ptr_eq(old, owner)))
        });
        if let Some(taken) = taken {
            return Err(already_exists("Function ", taken, ""));
        }
        self.unlink(&name);
        self.link(Arc::new(library));
        Ok(name)
    }

    /// Compiles a library and runs its top-level code, which registers its functions.
    fn prepare(
        &mut self,
        host: &mut dyn ScriptHost,
        source: &[u8],
        replace: bool,
    ) -> Result<Library, LoadLibraryError> {
        let head = of_library(source).map_err(LoadLibraryError)?;
        if !is_valid_name(&head.name) {
            return Err(LoadLibraryError(BAD_NAME.as_bytes().to_vec()));
        }
        if !head.engine.eq_ignore_ascii_case(b"lua") {
            let text = [b"Engine '", &head.engine[..], b"' not found"].concat();
            return Err(LoadLibraryError(text));
        }
        if !replace && self.libraries.contains_key(&head.name) {
            return Err(already_exists("Library '", &head.name, "'"));
        }
        let functions = self.register(host, head.code)?;
        if functions.is_empty() {
            return Err(LoadLibraryError(b"No functions registered".to_vec()));
        }
        let function = |(name, registered): (Vec<u8>, Registered)| {
            let function = Function {
                description: registered.description,
                flags: registered.flags,
                callee: Compiled::new(registered.callback),
            };
            (name, function)
        };
        Ok(Library {
            name: head.name,
            source: source.to_vec(),
            functions: functions.into_iter().map(function).collect(),
        })
    }

    fn register(
        &self,
        mut host: &mut dyn ScriptHost,
        code: &[u8],
    ) -> Result<BTreeMap<Vec<u8>, Registered>, LoadLibraryError> {
        let vm = self
            .vm
            .get_or_create(Purpose::Functions)
            .map_err(|message| load_error("compiling function", &message))?;
        let chunk = vm
            .compile("@user_function", code)
            .map_err(|message| load_error("compiling function", &message))?;
        *vm.shared().registering.borrow_mut() = Some(Registering::default());
        let ended = vm.load(&mut host, chunk);
        let registered = vm
            .shared()
            .registering
            .borrow_mut()
            .take()
            .unwrap_or_default();
        let failed = |message: &[u8]| Err(load_error("registering functions", message));
        match ended {
            Ok(Completion::Replied(_) | Completion::Returned(_)) => {}
            Ok(Completion::Failed(Value::Table(error))) => {
                let text: Value = error.get("err").unwrap_or(Value::Nil);
                return failed(&text_of(&text).unwrap_or_default());
            }
            Ok(Completion::Failed(other)) => {
                let text = text_of(&other).unwrap_or_default();
                return failed(&[b"ERR ", &text[..]].concat());
            }
            Err(error) => return failed(error.to_string().as_bytes()),
        }
        Ok(registered.functions)
    }

    /// Returns this thread's Lua state and the registry key of the compiled `function`. If the
    /// function was compiled in a different Lua state, first loads `library` again in this thread's
    /// state.
    fn resolve(
        &self,
        library: &Library,
        function: &Function,
    ) -> Result<(Rc<Vm>, Arc<RegistryKey>), Vec<u8>> {
        let vm = self.vm.get_or_create(Purpose::Functions)?;
        if let Some(callee) = function.callee.get(&vm) {
            return Ok((vm, callee));
        }
        let code = of_library(&library.source)?.code;
        let registered = self.register(&mut NoHost(Tick::Continue), code);
        for (name, registered) in registered.map_err(|error| error.0)? {
            if let Some(function) = library.functions.get(&name) {
                function.callee.set(registered.callback);
            }
        }
        let callee = function.callee.get(&vm);
        Ok((
            vm,
            callee.ok_or("Function was not registered when its library was reloaded")?,
        ))
    }

    fn link(&mut self, library: Arc<Library>) {
        for function in library.functions.keys() {
            let key = function.to_ascii_lowercase();
            self.functions.insert(key, Arc::clone(&library));
        }
        self.libraries.insert(library.name.clone(), library);
    }

    fn unlink(&mut self, name: &[u8]) -> bool {
        let Some(library) = self.libraries.remove(name) else {
            return false;
        };
        for function in library.functions.keys() {
            self.functions.remove(&function.to_ascii_lowercase());
        }
        true
    }

    /// Removes a library. Returns whether it existed.
    pub fn delete(&mut self, name: &[u8]) -> bool {
        self.unlink(name)
    }

    /// Removes all libraries and drops the Lua state.
    pub fn flush(&mut self) {
        self.vm.discard();
        self.libraries.clear();
        self.functions.clear();
    }

    /// Adds all libraries of `other`. If `replace` is set, they replace those of the same name.
    ///
    /// # Errors
    /// Returns [`LoadLibraryError`] and changes nothing if a library or function name is taken.
    pub fn join(&mut self, other: &Self, replace: bool) -> Result<(), LoadLibraryError> {
        let mut joined = self.clone();
        for name in other.libraries.keys() {
            if joined.unlink(name) && !replace {
                return Err(already_exists("Library ", name, ""));
            }
        }
        for library in other.libraries.values() {
            for function in library.functions.keys() {
                if joined
                    .functions
                    .contains_key(&function.to_ascii_lowercase())
                {
                    return Err(already_exists("Function ", function, ""));
                }
            }
        }
        for library in other.libraries.values() {
            joined.link(Arc::clone(library));
        }
        *self = joined;
        Ok(())
    }

    /// Returns an empty `Libraries` that uses the same Lua state as `self`. Libraries that are
    /// loaded into the result can later be added to `self` with [`join`](Self::join).
    #[must_use]
    pub fn empty_with_same_state(&mut self) -> Self {
        // Create the Lua state before cloning `vm`. The state is created lazily, so `self` and the
        // new value would otherwise each create their own. They must share one, because a function
        // can run only in the state that compiled it.
        let _ = self.vm.get_or_create(Purpose::Functions);
        Self {
            vm: self.vm.clone(),
            ..Self::default()
        }
    }

    /// Returns the libraries, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Library> {
        self.libraries.values().map(|library| &**library)
    }

    /// Returns the number of libraries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.libraries.len()
    }

    /// Returns whether there are no libraries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.libraries.is_empty()
    }

    /// Returns the total number of functions in all libraries.
    #[must_use]
    pub fn functions(&self) -> usize {
        self.functions.len()
    }

    /// Looks up a function, ignoring ASCII case. Returns its registered name and the function.
    #[must_use]
    pub fn function(&self, name: &[u8]) -> Option<(&[u8], &Function)> {
        let library = self.functions.get(&name.to_ascii_lowercase())?;
        library.function(name)
    }

    /// Creates an execution of a function, which runs when resumed. Returns `None` if the function
    /// does not exist.
    ///
    /// # Errors
    /// Returns [`StartError`] if memory runs out, or if the library fails to reload on this thread.
    pub fn start(&self, name: &[u8], run: &Run<'_>) -> Option<Result<Execution, StartError>> {
        let library = self.functions.get(&name.to_ascii_lowercase())?;
        let (name, function) = library.function(name)?;
        let (name, version) = (name.to_vec(), run.version);
        Some(match self.resolve(library, function) {
            Ok((vm, callee)) => vm.start(callee, run, move |vm, ended| {
                finish(vm, &name, version, ended)
            }),
            Err(message) => Err(StartError::of(&message)),
        })
    }

    /// Keeps the coroutine stack of a finished execution for reuse by the next function.
    pub fn recycle(&self, execution: Execution) {
        execution.recycle();
    }

    /// Returns the approximate size of the sources and metadata, in bytes.
    #[must_use]
    #[doc(hidden)]
    pub fn cache_memory(&self) -> usize {
        self.iter().map(Library::memory).sum()
    }

    /// Returns the memory used by the Lua state, in bytes.
    #[must_use]
    pub fn lua_memory(&self) -> usize {
        self.vm.memory()
    }
}

impl Library {
    fn function(&self, name: &[u8]) -> Option<(&[u8], &Function)> {
        let mut functions = self.functions.iter();
        let (own, function) = functions.find(|(own, _)| own.eq_ignore_ascii_case(name))?;
        Some((own, function))
    }

    fn memory(&self) -> usize {
        let function = |(name, function): (&Vec<u8>, &Function)| {
            let description = function.description.as_ref().map_or(0, Vec::len);
            FUNCTION_OVERHEAD + name.len() + description
        };
        let functions: usize = self.functions.iter().map(function).sum();
        size_of::<Self>() + self.name.len() + self.source.len() + functions
    }
}

fn already_exists(what: &str, name: &[u8], after: &str) -> LoadLibraryError {
    let text = [what.as_bytes(), name, after.as_bytes(), b" already exists"].concat();
    LoadLibraryError(text)
}

fn load_error(doing: &str, message: &[u8]) -> LoadLibraryError {
    LoadLibraryError([b"Error ", doing.as_bytes(), b": ", message].concat())
}
