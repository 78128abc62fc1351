//! Function libraries, as used by `FUNCTION` and `FCALL`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::engine::{self, Compiled, Execution, LazyVm};
use crate::host::ScriptHost;
use crate::run::{Run, StartError};
use crate::shebang::{BAD_NAME, ScriptFlags, is_valid_name, of_library};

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
    /// The functions of all libraries, keyed by lowercase name.
    functions: HashMap<Vec<u8>, Arc<Linked>, FixedState>,
}

/// A function with its registered name and its library.
#[derive(Debug)]
struct Linked {
    name: Vec<u8>,
    function: Function,
    library: Arc<Library>,
}

/// A loaded function library.
#[derive(Debug)]
pub struct Library {
    /// The name from the shebang line.
    pub name: Vec<u8>,
    /// The source code, including the shebang line.
    pub source: Vec<u8>,
    /// The registered functions, keyed by name. Empty without the `lua` feature.
    pub functions: BTreeMap<Vec<u8>, Function>,
}

/// A function registered by a library.
#[derive(Debug)]
pub struct Function {
    /// The description passed to `redis.register_function`.
    pub description: Option<Vec<u8>>,
    /// The flags passed to `redis.register_function`.
    pub flags: ScriptFlags,
    pub(crate) callee: Compiled,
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
    /// Without the `lua` feature, only the shebang is checked. The library is stored with its
    /// source, and has no functions.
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
            let owner = self.find(function).map(|linked| &linked.library);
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
        let functions = engine::load_library(&self.vm, host, head.code);
        Ok(Library {
            name: head.name,
            source: source.to_vec(),
            functions: functions.map_err(LoadLibraryError)?,
        })
    }

    fn link(&mut self, library: Arc<Library>) {
        for (name, function) in &library.functions {
            let linked = Linked {
                name: name.clone(),
                function: Function {
                    description: function.description.clone(),
                    flags: function.flags,
                    callee: function.callee.clone(),
                },
                library: Arc::clone(&library),
            };
            let entry = self.functions.entry(name.to_ascii_lowercase());
            entry.or_insert(Arc::new(linked));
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
        self.functions = HashMap::default();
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
        engine::create_function_state(&self.vm);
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
        self.find(name).map(|it| (&it.name[..], &it.function))
    }

    fn find(&self, name: &[u8]) -> Option<&Arc<Linked>> {
        if !name.iter().any(u8::is_ascii_uppercase) {
            return self.functions.get(name);
        }
        let mut name = SmallVec::<u8, 64>::from(name);
        name.make_ascii_lowercase();
        self.functions.get(&name[..])
    }

    /// Creates an execution of a function, which runs when resumed. Returns `None` if the function
    /// does not exist.
    ///
    /// # Errors
    /// Returns [`StartError`] if memory runs out, or if the library fails to reload on this thread.
    pub fn start(&self, name: &[u8], run: &Run<'_>) -> Option<Result<Execution, StartError>> {
        let Linked {
            name,
            function,
            library,
        } = &**self.find(name)?;
        Some(engine::start_function(
            &self.vm,
            library,
            name,
            &function.callee,
            run,
        ))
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

    /// Collects the garbage of the Lua state. Without `is_forced`, only if the state has grown much.
    #[doc(hidden)]
    pub fn collect_garbage(&self, is_forced: bool) {
        self.vm.collect(is_forced);
    }

    /// Returns the memory used by the Lua state, in bytes.
    #[must_use]
    pub fn lua_memory(&self) -> usize {
        self.vm.memory()
    }
}

impl Library {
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
