//! Compiles and starts the scripts of `EVAL`.

use std::rc::Rc;
use std::sync::Arc;

use mlua::RegistryKey;

use crate::engine::execution::Execution;
use crate::engine::vm::{Compiled, LazyVm, Purpose, Vm};
use crate::run::{Run, StartError};
use crate::shebang::of_script;

/// Compiles the code that follows a script's shebang. Returns the compiler's message on error.
pub(crate) fn compile_script(vm: &LazyVm, code: &[u8]) -> Result<Compiled, Vec<u8>> {
    let vm = vm.get_or_create(Purpose::Scripts)?;
    compile(&vm, code).map(Compiled::new)
}

/// Creates an execution of `script`, whose source is `text`.
pub(crate) fn start_script(
    vm: &LazyVm,
    script: &Compiled,
    text: &[u8],
    sha: &[u8; 40],
    run: &Run<'_>,
) -> Result<Execution, StartError> {
    let (vm, function) = resolve(vm, script, text).map_err(|message| StartError::of(&message))?;
    Execution::start(vm, function, sha, run)
}

/// Frees the Lua functions of the scripts that have been dropped.
pub(crate) fn release_dropped(vm: &LazyVm) {
    if let Some(vm) = vm.get() {
        vm.release_dropped();
    }
}

/// Returns this thread's Lua state and the compiled function of `script`. Compiles `text` again if
/// the script was compiled in another Lua state.
fn resolve(
    vm: &LazyVm,
    script: &Compiled,
    text: &[u8],
) -> Result<(Rc<Vm>, Arc<RegistryKey>), Vec<u8>> {
    let vm = vm.get_or_create(Purpose::Scripts)?;
    let function = match script.get(&vm) {
        Some(function) => function,
        None => script.set(compile(&vm, of_script(text)?.1)?),
    };
    Ok((vm, function))
}

fn compile(vm: &Vm, code: &[u8]) -> Result<RegistryKey, Vec<u8>> {
    let function = vm.compile("@user_script", code)?;
    vm.keep(function)
        .map_err(|error| error.to_string().into_bytes())
}
