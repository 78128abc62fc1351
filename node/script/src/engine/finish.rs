//! Converts the way in which a script ended into its reply.

use mlua::{Table, Value};
use shoal_resp::{ReplyWriter, Version};

use crate::engine::api::text_of;
use crate::engine::execution::Job;
use crate::engine::raise::with_code;
use crate::engine::return_value::{ReplyEncoder, until_nul};
use crate::engine::vm::{Completion, Vm};

/// Writes the reply and the outcome of a finished run to `job`.
#[cold]
pub(crate) fn finish(vm: &Vm, job: &mut Job, ended: mlua::Result<Completion>) {
    let (name, version, out) = (&job.name, job.version, &mut job.reply);
    let written = ended.and_then(|completion| match completion {
        Completion::Replied => Ok(false),
        Completion::Returned(value) => {
            let limit = vm.shared().reply_limit.get().unwrap_or(usize::MAX);
            let encoder = ReplyEncoder::new(version, vm.run_state().version, vm.next());
            encoder.write(value, limit, out, |steps| {
                match vm.stack.take_steps(steps) {
                    Ok(()) => Ok(()),
                    Err(_) => vm.shared().check_not_killed(),
                }
            })
        }
        Completion::Failed(Value::Table(table)) => write_script_error(name, &table, version, out),
        Completion::Failed(other) => {
            let text = text_of(&other).unwrap_or_else(|| b"execution failure".to_vec());
            Ok(write_internal_error(name, &text, version, out))
        }
    });
    job.outcome.error_counted = written.unwrap_or_else(|error| {
        out.clear();
        // A kill inside a metamethod reaches mlua as a table, whose text is lost.
        let error = vm.shared().check_not_killed().err().unwrap_or(error);
        write_internal_error(name, error.to_string().as_bytes(), version, out)
    });
}

/// Writes the error reply for an error that a script raised, including the source location.
///
/// Returns `true` if `INFO errorstats` has already counted this error.
fn write_script_error(
    name: &[u8],
    table: &Table,
    version: Version,
    out: &mut Vec<u8>,
) -> mlua::Result<bool> {
    let field = |field: &str| -> mlua::Result<Option<Vec<u8>>> {
        let value: Value = table.get(field)?;
        Ok(text_of(&value))
    };
    let text = field("err")?.unwrap_or_else(|| b"ERR unknown error".to_vec());
    let mut text = until_nul(&text).to_vec();
    if let (Some(source), Some(line)) = (field("source")?, field("line")?) {
        for part in [b" script: ", name, b", on ", &source, b":", &line, b"."] {
            text.extend_from_slice(part);
        }
    }
    ReplyWriter::new(out, version).error_bytes(&text);
    let counted: Value = table.get("ignore_error_stats_update")?;
    Ok(counted == Value::Boolean(true))
}

/// Writes the error reply for a failure that produced no Lua `{err = ...}` table, such as running
/// out of memory. Returns `false`, because `INFO errorstats` has not counted this error yet.
fn write_internal_error(name: &[u8], text: &[u8], version: Version, out: &mut Vec<u8>) -> bool {
    let text = text.get(..100).unwrap_or(text);
    let text = [b"Error running script ", name, b", ", text].concat();
    ReplyWriter::new(out, version).error_bytes(&with_code(&text));
    false
}
