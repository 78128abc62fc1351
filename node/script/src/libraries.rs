//! Libraries of functions: how they are loaded, exchanged and called.

use std::collections::BTreeMap;
use std::rc::Rc;

use mlua::{RegistryKey, Value};

use crate::api::text_of;
use crate::execution::{Execution, StartError};
use crate::host::ScriptHost;
use crate::register::{BAD_NAME, Registering, is_good_name};
use crate::run::{Run, finish};
use crate::shebang::{ScriptFlags, of_library};
use crate::vm::{Ending, Purpose, Vm};

/// The libraries of a server, and the Lua state that they live in. The state is made when the first one is loaded.
#[derive(Clone, Debug, Default)]
pub struct Libraries {
    vm: Option<Rc<Vm>>,
    libraries: BTreeMap<Vec<u8>, Rc<Library>>,
    /// Which library a function is in, by its name in small letters.
    functions: BTreeMap<Vec<u8>, Rc<Library>>,
    redis_version: &'static str,
    memory_max: usize,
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
    called: Rc<RegistryKey>,
}

/// Why a library could not be loaded: a text without a code.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LoadLibraryError(pub Vec<u8>);

impl Libraries {
    /// No libraries yet. `redis_version` is what they see as the server's version.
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
            owner.is_some_and(|owner| !old.as_ref().is_some_and(|old| Rc::ptr_eq(old, owner)))
        });
        if let Some(taken) = taken {
            return Err(already_exists("Function ", taken, ""));
        }
        self.unlink(&name);
        self.link(Rc::new(library));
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
        Ok(Library {
            name: head.name,
            source: source.to_vec(),
            functions,
        })
    }

    fn register(
        &mut self,
        mut host: &mut dyn ScriptHost,
        code: &[u8],
    ) -> Result<BTreeMap<Vec<u8>, Function>, LoadLibraryError> {
        let vm = self
            .vm()
            .map_err(|error| broken("compiling function", error.to_string().as_bytes()))?;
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
        let function = |(name, registered): (Vec<u8>, crate::register::Registered)| {
            let function = Function {
                description: registered.description,
                flags: registered.flags,
                called: Rc::new(registered.called),
            };
            (name, function)
        };
        Ok(registered.functions.into_iter().map(function).collect())
    }

    fn vm(&mut self) -> mlua::Result<Rc<Vm>> {
        if let Some(vm) = &self.vm {
            return Ok(Rc::clone(vm));
        }
        let vm = Rc::new(Vm::new(Purpose::Functions, self.redis_version)?);
        vm.limit_memory(self.memory_max);
        self.vm = Some(Rc::clone(&vm));
        Ok(vm)
    }

    fn link(&mut self, library: Rc<Library>) {
        for function in library.functions.keys() {
            let key = function.to_ascii_lowercase();
            self.functions.insert(key, Rc::clone(&library));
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
        self.vm = None;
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
            joined.link(Rc::clone(library));
        }
        *self = joined;
        Ok(())
    }

    /// An empty set whose libraries can [`join`](Self::join) this one.
    #[must_use]
    pub fn beside(&mut self) -> Self {
        // Functions belong to the state that they were compiled in. If there is none yet, the first to need one
        // makes it; both must have the same.
        let _ = self.vm();
        Self {
            vm: self.vm.clone(),
            libraries: BTreeMap::new(),
            functions: BTreeMap::new(),
            redis_version: self.redis_version,
            memory_max: self.memory_max,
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
        let mut functions = library.functions.iter();
        let (own, function) = functions.find(|(own, _)| own.eq_ignore_ascii_case(name))?;
        Some((own, function))
    }

    /// Starts a function, which runs when it is resumed. `None` if there is no such function.
    ///
    /// # Errors
    /// [`StartError`] if there is no memory for it.
    pub fn start(&self, name: &[u8], run: &Run<'_>) -> Option<Result<Execution, StartError>> {
        let (vm, (name, function)) = (self.vm.as_ref()?, self.function(name)?);
        let (name, version) = (name.to_vec(), run.version);
        Some(vm.start(&function.called, run, move |vm, ended| {
            finish(vm, &name, version, ended)
        }))
    }

    /// A function that was started has ended: what it ran on is kept for the next one.
    pub fn recycle(&self, execution: Execution) {
        if let Some(vm) = &self.vm {
            vm.recycle(execution);
        }
    }

    /// The memory of the texts, roughly.
    #[must_use]
    pub fn cache_memory(&self) -> usize {
        self.iter().map(Library::memory).sum()
    }

    /// The memory of the Lua state.
    #[must_use]
    pub fn lua_memory(&self) -> usize {
        self.vm.as_ref().map_or(0, |vm| vm.memory())
    }
}

impl Library {
    fn memory(&self) -> usize {
        let function = |(name, function): (&Vec<u8>, &Function)| {
            let description = function.description.as_ref().map_or(0, Vec::len);
            size_of::<Function>() + name.len() + description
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
