//! One run of a script or function, from its arguments to its reply.

use mlua::{Table, Value};
use shoal_resp::{ReplyWriter, Version};

use crate::execution::Finished;
use crate::raise::with_code;
use crate::return_value::{Answers, until_zero};
use crate::vm::{Ending, Vm};

/// What a script gets from its caller.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// Its keys.
    pub keys: &'a [&'a [u8]],
    /// Its other arguments.
    pub argv: &'a [&'a [u8]],
    /// The version in which its caller wants the reply.
    pub version: Version,
}

/// How a run ended; its reply was written.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Outcome {
    /// The reply is the error of a command that was counted already.
    pub error_counted: bool,
}

/// Makes the reply. `name`: what errors call the script.
pub(crate) fn finish(
    vm: &Vm,
    name: &[u8],
    version: Version,
    ended: mlua::Result<Ending>,
) -> Finished {
    let mut reply = Vec::new();
    let out = &mut reply;
    let written = ended.and_then(|ending| match ending {
        Ending::Replied(bytes) => {
            *out = bytes;
            Ok(false)
        }
        Ending::Returned(value) => {
            let limit = vm.shared().reply_limit.get().unwrap_or(usize::MAX);
            Answers::new(version, vm.run_state().version, vm.next()).write(value, limit, out)
        }
        Ending::Failed(Value::Table(table)) => failed(name, &table, version, out),
        Ending::Failed(other) => {
            let text = crate::api::text_of(&other).unwrap_or_else(|| b"execution failure".to_vec());
            Ok(broken(name, &text, version, out))
        }
    });
    let error_counted = written.unwrap_or_else(|error| {
        out.clear();
        broken(name, error.to_string().as_bytes(), version, out)
    });
    Finished {
        reply,
        outcome: Outcome { error_counted },
    }
}

/// The error of a script, and where it happened.
fn failed(name: &[u8], table: &Table, version: Version, out: &mut Vec<u8>) -> mlua::Result<bool> {
    let field = |field: &str| -> mlua::Result<Option<Vec<u8>>> {
        let value: Value = table.get(field)?;
        Ok(crate::api::text_of(&value))
    };
    let text = field("err")?.unwrap_or_else(|| b"ERR unknown error".to_vec());
    let mut text = until_zero(&text).to_vec();
    if let (Some(source), Some(line)) = (field("source")?, field("line")?) {
        for part in [b" script: ", name, b", on ", &source, b":", &line, b"."] {
            text.extend_from_slice(part);
        }
    }
    ReplyWriter::new(out, version).error_bytes(&text);
    let counted: Value = table.get("ignore_error_stats_update")?;
    Ok(counted == Value::Boolean(true))
}

/// The script failed in a way that it cannot have meant.
fn broken(name: &[u8], text: &[u8], version: Version, out: &mut Vec<u8>) -> bool {
    let text = text.get(..100).unwrap_or(text);
    let text = [b"Error running script ", name, b", ", text].concat();
    ReplyWriter::new(out, version).error_bytes(&with_code(&text));
    false
}
