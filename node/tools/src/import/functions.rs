//! Copies function libraries to every primary of the target.

use bytes::Bytes;
use shoal_resp::Frame;

use super::target::Target;
use crate::remote::field;

/// The command whose reply [`parse_list`] reads.
pub(super) const LIST: [&str; 3] = ["FUNCTION", "LIST", "WITHCODE"];

#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The number of libraries that every primary now has.
    pub(super) copied: usize,
    /// The error replies for libraries that already exist in the target with different code.
    pub(super) taken: Vec<String>,
    /// The error replies for libraries that the target rejects for a reason other than an existing
    /// library of the same name.
    pub(super) refused: Vec<String>,
}

/// Returns the source code of each library in a `FUNCTION LIST WITHCODE` reply, or `None` if the
/// reply has a different format.
pub(super) fn parse_list(reply: &Frame) -> Option<Vec<Bytes>> {
    let code = reply.as_items()?.iter().map(|library| {
        let code = field(library, "library_code")?.as_bytes()?;
        Some(Bytes::copy_from_slice(code))
    });
    code.collect()
}

/// Loads the function `libraries` into every primary of the target. An existing library of the same
/// name is overwritten only if `replace` is set.
pub(super) async fn copy(
    target: &mut Target,
    mut libraries: Vec<Bytes>,
    replace: bool,
) -> Result<Outcome, String> {
    let mut outcome = Outcome::default();
    if libraries.is_empty() {
        return Ok(outcome);
    }
    // Retry the failed libraries until a round makes no progress. The load order can matter,
    // because function names are unique across libraries. If a function has moved to another
    // library, that library can be loaded only after the function's old library has been replaced.
    loop {
        let before = outcome.copied;
        let mut failed = Vec::new();
        for code in libraries {
            match load(target, &code, replace).await? {
                None => outcome.copied += 1,
                Some(error) => failed.push((code, error)),
            }
        }
        let errors: Vec<String>;
        (libraries, errors) = failed.into_iter().unzip();
        if outcome.copied == before {
            let is_taken = |error: &String| {
                error.starts_with("ERR Library ") && error.ends_with("already exists")
            };
            (outcome.taken, outcome.refused) = errors.into_iter().partition(is_taken);
            return Ok(outcome);
        }
    }
}

/// Sends `FUNCTION LOAD` for one library to every primary. Returns the first error reply, or `None`
/// on success.
///
/// An error from a primary that has exactly this library afterward is ignored. In a managed cluster,
/// the first primary to get the command loads the library into all.
async fn load(target: &mut Target, code: &Bytes, replace: bool) -> Result<Option<String>, String> {
    let args: &[&[u8]] = if replace {
        &[b"FUNCTION", b"LOAD", b"REPLACE", code]
    } else {
        &[b"FUNCTION", b"LOAD", code]
    };
    let replies = target.broadcast(args).await?;
    if replies.iter().all(|reply| reply.as_error().is_none()) {
        return Ok(None);
    }
    let lists = target.broadcast(&LIST.map(str::as_bytes)).await?;
    let error = replies.iter().enumerate().find_map(|(index, reply)| {
        let present = lists.get(index).and_then(parse_list);
        let has_code = present.is_some_and(|all| all.contains(code));
        reply.as_error().filter(|_| !has_code)
    });
    Ok(error.map(|error| String::from_utf8_lossy(error).into_owned()))
}
