//! Copies function libraries to every primary.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use shoal_rdb::dump_functions;
use shoal_resp::Frame;

use super::Writer;
use crate::connection::{Connection, text};
use crate::error::{Error, Result};
use crate::libraries::{Libraries, PORTABLE_VERSION};
use crate::target::Target;

/// The treatment of the libraries that the target has.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Conflict {
    /// Changes none.
    Keep,
    /// Overwrites those with the name of a copied library.
    Replace,
    /// Deletes all but the copied libraries.
    Mirror,
}

/// The result of [`Writer::load_libraries`].
#[derive(Debug, Default)]
pub struct Loaded {
    /// The number of libraries that every primary now has.
    pub copied: usize,
    /// The error replies for libraries that exist in the target with other code.
    pub taken: Vec<String>,
    /// The error replies for libraries that the target rejects for another reason.
    pub refused: Vec<String>,
}

impl Loaded {
    /// Fails if a library was refused.
    pub(crate) fn complete(self) -> Result<()> {
        self.refused.first().map_or(Ok(()), |error| {
            Err(Error::Unsuitable(format!(
                "The target refuses a function library: {error}"
            )))
        })
    }
}

impl Writer {
    /// Loads the libraries with the source code `codes`.
    pub async fn load_libraries(&mut self, codes: &[Bytes], conflict: Conflict) -> Result<Loaded> {
        self.observe_if_due().await?;
        self.retry(async |it| it.load_libraries(codes, conflict).await)
            .await
    }
}

impl Target {
    /// Returns the number of `wanted` libraries that a primary has with other code.
    pub(crate) async fn count_conflicts(&mut self, wanted: &Libraries) -> Result<usize> {
        let mut names = BTreeSet::new();
        for primary in self.primaries.iter_mut().filter(|_| !wanted.0.is_empty()) {
            let mut found = Libraries::default();
            let codes = list(&mut primary.connection).await?;
            codes.iter().flatten().for_each(|it| found.load(it));
            (found.0).retain(|name, code| wanted.0.get(name).is_some_and(|it| it != code));
            names.extend(found.0.into_keys());
        }
        Ok(names.len())
    }

    /// Returns whether every primary has exactly the libraries `codes`, unless one denies the query.
    pub(crate) async fn has_libraries(&mut self, codes: &[Bytes]) -> Result<Option<bool>> {
        let wanted = BTreeSet::from_iter(codes);
        for primary in &mut self.primaries {
            match list(&mut primary.connection).await? {
                Some(found) if BTreeSet::from_iter(&found) == wanted => {}
                found => return Ok(found.map(|_| false)),
            }
        }
        Ok(Some(true))
    }

    pub(crate) async fn load_libraries(
        &mut self,
        codes: &[Bytes],
        conflict: Conflict,
    ) -> Result<Loaded> {
        if codes.is_empty() && conflict != Conflict::Mirror {
            return Ok(Loaded::default());
        }
        let mut errors = BTreeMap::new();
        for primary in &mut self.primaries {
            errors.extend(load(&mut primary.connection, codes, conflict).await?);
        }
        let copied = codes.len() - errors.len();
        let (taken, refused) = (errors.into_values())
            .partition(|it| it.starts_with("ERR Library ") && it.ends_with("already exists"));
        Ok(Loaded {
            copied,
            taken,
            refused,
        })
    }
}

/// Loads libraries into one primary. Returns those that it lacks afterward, each with the error.
async fn load<'a>(
    connection: &mut Connection,
    codes: &'a [Bytes],
    conflict: Conflict,
) -> Result<Vec<(&'a Bytes, String)>> {
    let current = list(connection).await?;
    let flushes = conflict == Conflict::Mirror
        && (current.as_ref()).is_none_or(|all| all.iter().any(|it| !codes.contains(it)));
    let kept = current.filter(|_| !flushes).unwrap_or_default();
    let mut missing = Vec::from_iter(codes.iter().filter(|it| !kept.contains(it)));
    if missing.is_empty() && !flushes {
        return Ok(Vec::new());
    }
    let policy: &[u8] = match conflict {
        _ if flushes => b"FLUSH",
        Conflict::Keep => b"APPEND",
        _ => b"REPLACE",
    };
    // With one command, clients never miss a function.
    let payload = dump_functions::write(PORTABLE_VERSION, false, missing.iter().map(|it| &it[..]));
    let restore: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", &payload, policy];
    let mut reply = connection.final_call(&restore).await?;
    if is_timeout(&reply) {
        reply = restore_slowly(connection, &payload, policy, reply).await?;
    }
    if reply.as_error().is_none() {
        return Ok(Vec::new());
    }
    if flushes {
        connection.query("FUNCTION FLUSH").await?;
    }
    // Load the acceptable libraries singly. Function names are unique, so a library may become
    // acceptable once another has been replaced.
    loop {
        let mut failed = Vec::new();
        for &code in &missing {
            let args: &[&[u8]] = match conflict {
                Conflict::Replace => &[b"FUNCTION", b"LOAD", b"REPLACE", code],
                _ => &[b"FUNCTION", b"LOAD", code],
            };
            let mut reply = connection.final_call(args).await?;
            if is_timeout(&reply) {
                let payload = dump_functions::write(PORTABLE_VERSION, false, [&code[..]]);
                let policy = match conflict {
                    Conflict::Replace => b"REPLACE".as_slice(),
                    _ => b"APPEND",
                };
                reply = restore_slowly(connection, &payload, policy, reply).await?;
            }
            if let Some(error) = reply.as_error() {
                let error = String::from_utf8_lossy(error).replace(char::is_control, " ");
                failed.push((code, error));
            }
        }
        if failed.len() == missing.len() {
            // In a managed cluster, a library can arrive from another primary meanwhile.
            let current = list(connection).await?.unwrap_or_default();
            failed.retain(|it| !current.contains(it.0));
            return Ok(failed);
        }
        missing = failed.into_iter().map(|it| it.0).collect();
    }
}

fn is_timeout(reply: &Frame) -> bool {
    (reply.as_error()).is_some_and(|error| error.ends_with(b"FUNCTION LOAD timeout"))
}

/// Loads libraries without a time limit, after the target has replied with `timeout`. The source has
/// loaded them, so their code ends. Returns `timeout` if the target does not know the option.
async fn restore_slowly(
    connection: &mut Connection,
    payload: &[u8],
    policy: &[u8],
    timeout: Frame,
) -> Result<Frame> {
    let restore: [&[u8]; 5] = [b"FUNCTION", b"RESTORE", payload, policy, b"NOTIMEOUT"];
    let reply = connection.final_call(&restore).await?;
    let is_unknown = (reply.as_error()).is_some_and(|error| error.starts_with(b"ERR unknown "));
    Ok(if is_unknown { timeout } else { reply })
}

/// Returns a primary's libraries, unless it denies the query.
async fn list(connection: &mut Connection) -> Result<Option<Vec<Bytes>>> {
    connection.send_lines(&["FUNCTION LIST WITHCODE"]);
    Ok(parse_libraries(&connection.final_reply().await?))
}

/// Returns the source code of each library in a RESP2 reply to `FUNCTION LIST WITHCODE`.
#[must_use]
pub fn parse_libraries(reply: &Frame) -> Option<Vec<Bytes>> {
    let codes = reply.as_items()?.iter().map(|library| {
        let mut fields = library.as_items()?.chunks(2);
        let field = fields.find(|it| text(&it[0]) == "library_code")?;
        field.get(1)?.as_bytes().map(Bytes::copy_from_slice)
    });
    codes.collect()
}
