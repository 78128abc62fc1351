//! Loads function libraries and starts their functions.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use mlua::{RegistryKey, Value};

use crate::engine::api::text_of;
use crate::engine::execution::{Execution, NoHost};
use crate::engine::register::{Registered, Registering};
use crate::engine::vm::{Compiled, Completion, LazyVm, Purpose, Vm};
use crate::host::{ScriptHost, Tick};
use crate::libraries::{Function, Library};
use crate::run::{Run, StartError};
use crate::shebang::of_library;

/// Creates the Lua state for functions, unless it exists. A failure recurs in [`load_library`],
/// which reports it.
pub(crate) fn create_function_state(vm: &LazyVm) {
    let _ = vm.get_or_create(Purpose::Functions);
}

/// Runs the code that follows a library's shebang. Returns the functions that it registers, or an
/// error message.
pub(crate) fn load_library(
    vm: &LazyVm,
    host: &mut dyn ScriptHost,
    code: &[u8],
) -> Result<BTreeMap<Vec<u8>, Function>, Vec<u8>> {
    let functions = register(vm, host, code)?;
    if functions.is_empty() {
        return Err(b"No functions registered".to_vec());
    }
    let function = |(name, registered): (Vec<u8>, Registered)| {
        let function = Function {
            description: registered.description,
            flags: registered.flags,
            callee: Compiled::new(registered.callback),
        };
        (name, function)
    };
    Ok(functions.into_iter().map(function).collect())
}

/// Creates an execution of `callee`, which `library` has registered as `name`.
pub(crate) fn start_function(
    vm: &LazyVm,
    library: &Library,
    name: &[u8],
    callee: &Compiled,
    run: &Run<'_>,
) -> Result<Execution, StartError> {
    let (vm, callee) = resolve(vm, library, callee).map_err(|message| StartError::of(&message))?;
    Execution::start(vm, callee, name, run)
}

/// Returns this thread's Lua state and the registry key of `callee`. If the function was compiled
/// in a different Lua state, first loads `library` again in this thread's state.
fn resolve(
    lazy_vm: &LazyVm,
    library: &Library,
    callee: &Compiled,
) -> Result<(Rc<Vm>, Arc<RegistryKey>), Vec<u8>> {
    let vm = lazy_vm.get_or_create(Purpose::Functions)?;
    if let Some(callee) = callee.get(&vm) {
        return Ok((vm, callee));
    }
    let code = of_library(&library.source)?.code;
    for (name, registered) in register(lazy_vm, &mut NoHost(Tick::Continue), code)? {
        if let Some(function) = library.functions.get(&name) {
            function.callee.set(registered.callback);
        }
    }
    let callee = callee.get(&vm);
    Ok((
        vm,
        callee.ok_or("Function was not registered when its library was reloaded")?,
    ))
}

fn register(
    vm: &LazyVm,
    host: &mut dyn ScriptHost,
    code: &[u8],
) -> Result<BTreeMap<Vec<u8>, Registered>, Vec<u8>> {
    let vm = vm
        .get_or_create(Purpose::Functions)
        .map_err(|message| load_error("compiling function", &message))?;
    let chunk = vm
        .compile("@user_function", code)
        .map_err(|message| load_error("compiling function", &message))?;
    *vm.shared().registering.borrow_mut() = Some(Registering::default());
    let ended = vm.load(host, chunk);
    let registered = vm
        .shared()
        .registering
        .borrow_mut()
        .take()
        .unwrap_or_default();
    let failed = |message: &[u8]| Err(load_error("registering functions", message));
    match ended {
        Ok(Completion::Replied | Completion::Returned(_)) => {}
        Ok(Completion::Failed(Value::Table(error))) => {
            let text: Value = error.raw_get("err").unwrap_or(Value::Nil);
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

fn load_error(doing: &str, message: &[u8]) -> Vec<u8> {
    [b"Error ", doing.as_bytes(), b": ", message].concat()
}
