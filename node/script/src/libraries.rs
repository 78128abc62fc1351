//! Libraries of functions: how they are loaded, exchanged and called.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use mlua::{RegistryKey, Value};

use crate::api::text_of;
use crate::execution::{Execution, NoHost, StartError};
use crate::host::{ScriptHost, Tick};
use crate::register::{BAD_NAME, Registered, Registering, is_good_name};
use crate::run::{Run, finish};
use crate::shebang::{ScriptFlags, of_library};
use crate::vm::{Compiled, Ending, LazyVm, Purpose, Vm};

/// The bytes that a function is reported to use besides its name and description.
const FUNCTION_OVERHEAD: usize = 40;

/// The libraries of a server, and the Lua state that they live in. The state is made when the first one is loaded.
///
/// The libraries can move to another thread. They get a new Lua state there, and each is run again
/// when one of its functions is next started, which resets its local variables.
#[derive(Clone, Debug, Default)]
pub struct Libraries {
    vm: LazyVm,
    libraries: BTreeMap<Vec<u8>, Arc<Library>>,
    /// Which library a function is in, by its name in small letters.
    functions: BTreeMap<Vec<u8>, Arc<Library>>,
}

/// One library.
#[derive(Debug)]
pub struct Library {
    /// Its name.
    pub name: Vec<u8>,
    /// Its text, first line included.
    pub source: Vec<u8>,
    /// Its functions by their names.
    pub functions: BTreeMap<Vec<u8>, Function>,
}

/// One function of a library.
#[derive(Debug)]
pub struct Function {
    /// What its author says of it.
    pub description: Option<Vec<u8>>,
    /// What it says of itself.
    pub flags: ScriptFlags,
    called: Compiled,
}

/// Why a library could not be loaded: a text without a code.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LoadLibraryError(pub Vec<u8>);

impl Libraries {
    /// No libraries yet. `redis_version` is what they see as the server's version.
    #[must_use]
    pub fn new(redis_version: &'static str) -> Self {
        Self {
            vm: LazyVm::new(redis_version),
            ..Self::default()
        }
    }

    /// Bounds the memory of the Lua state, in bytes; 0: no bound.
    pub fn limit_memory(&mut self, bytes: usize) {
        self.vm.limit_memory(bytes);
    }

    /// Loads a library. Returns its name.
    ///
    /// # Errors
    /// [`LoadLibraryError`] says what is wrong with it; nothing has changed then.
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

    /// Compiles a library and lets it register its functions.
    fn prepare(
        &mut self,
        host: &mut dyn ScriptHost,
        source: &[u8],
        replace: bool,
    ) -> Result<Library, LoadLibraryError> {
        let head = of_library(source).map_err(LoadLibraryError)?;
        if !is_good_name(&head.name) {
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
                called: Compiled::new(registered.called),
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
            .map_err(|words| broken("compiling function", &words))?;
        let chunk = vm
            .compile("@user_function", code)
            .map_err(|words| broken("compiling function", &words))?;
        *vm.shared().registering.borrow_mut() = Some(Registering::default());
        let ended = vm.load(&mut host, chunk);
        let registered = vm
            .shared()
            .registering
            .borrow_mut()
            .take()
            .unwrap_or_default();
        let failed = |words: &[u8]| Err(broken("registering functions", words));
        match ended {
            Ok(Ending::Replied(_) | Ending::Returned(_)) => {}
            Ok(Ending::Failed(Value::Table(error))) => {
                let text: Value = error.get("err").unwrap_or(Value::Nil);
                return failed(&text_of(&text).unwrap_or_default());
            }
            Ok(Ending::Failed(other)) => {
                let text = text_of(&other).unwrap_or_default();
                return failed(&[b"ERR ", &text[..]].concat());
            }
            Err(error) => return failed(error.to_string().as_bytes()),
        }
        Ok(registered.functions)
    }

    /// Returns this thread's Lua state and `function` in it, running its library there if necessary.
    fn called(
        &self,
        library: &Library,
        function: &Function,
    ) -> Result<(Rc<Vm>, Arc<RegistryKey>), Vec<u8>> {
        let vm = self.vm.get_or_create(Purpose::Functions)?;
        if let Some(called) = function.called.get(&vm) {
            return Ok((vm, called));
        }
        let code = of_library(&library.source)?.code;
        let registered = self.register(&mut NoHost(Tick::Continue), code);
        for (name, registered) in registered.map_err(|error| error.0)? {
            if let Some(function) = library.functions.get(&name) {
                function.called.set(registered.called);
            }
        }
        let called = function.called.get(&vm);
        Ok((
            vm,
            called.ok_or("Function was not registered when its library was reloaded")?,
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

    /// Forgets a library. Whether there was one.
    pub fn delete(&mut self, name: &[u8]) -> bool {
        self.unlink(name)
    }

    /// Forgets all libraries, and the Lua state with them.
    pub fn flush(&mut self) {
        self.vm.discard();
        self.libraries.clear();
        self.functions.clear();
    }

    /// Takes over all libraries of another set. `replace`: those of the same name give way.
    ///
    /// # Errors
    /// [`LoadLibraryError`] if a name is taken; nothing has changed then.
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

    /// An empty set whose libraries can [`join`](Self::join) this one.
    #[must_use]
    pub fn beside(&mut self) -> Self {
        // Functions belong to the state that they were compiled in. If there is none yet, the first to need one
        // makes it; both must have the same.
        let _ = self.vm.get_or_create(Purpose::Functions);
        Self {
            vm: self.vm.clone(),
            ..Self::default()
        }
    }

    /// The libraries by their names.
    pub fn iter(&self) -> impl Iterator<Item = &Library> {
        self.libraries.values().map(|library| &**library)
    }

    /// How many libraries there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.libraries.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.libraries.is_empty()
    }

    /// How many functions there are in all.
    #[must_use]
    pub fn functions(&self) -> usize {
        self.functions.len()
    }

    /// The function of this name, in any case, and its own name.
    #[must_use]
    pub fn function(&self, name: &[u8]) -> Option<(&[u8], &Function)> {
        let library = self.functions.get(&name.to_ascii_lowercase())?;
        library.function(name)
    }

    /// Starts a function, which runs when it is resumed. `None` if there is no such function.
    ///
    /// # Errors
    /// [`StartError`] if there is no memory for it, or if its library fails to reload on this
    /// thread.
    pub fn start(&self, name: &[u8], run: &Run<'_>) -> Option<Result<Execution, StartError>> {
        let library = self.functions.get(&name.to_ascii_lowercase())?;
        let (name, function) = library.function(name)?;
        let (name, version) = (name.to_vec(), run.version);
        Some(match self.called(library, function) {
            Ok((vm, called)) => vm.start(called, run, move |vm, ended| {
                finish(vm, &name, version, ended)
            }),
            Err(message) => Err(StartError::of(&message)),
        })
    }

    /// A function that was started has ended: what it ran on is kept for the next one.
    pub fn recycle(&self, execution: Execution) {
        execution.recycle();
    }

    /// The memory of the texts, roughly.
    #[must_use]
    pub fn cache_memory(&self) -> usize {
        self.iter().map(Library::memory).sum()
    }

    /// The memory of the Lua state.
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

fn broken(doing: &str, words: &[u8]) -> LoadLibraryError {
    LoadLibraryError([b"Error ", doing.as_bytes(), b": ", words].concat())
}
