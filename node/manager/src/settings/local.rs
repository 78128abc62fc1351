//! The requests that this node's data plane executes, and their replies.

use bytes::Bytes;
use shoal_core::management::{Login, ManagerCommand};
use shoal_resp::{Frame, ReplyWriter, Version};
use shoal_settings::distribution::{Applied, Edited, Edition};
use shoal_settings::document::Document;

use super::CALL_TIMEOUT;
use crate::context::Context;
use crate::links::{Call, Channel, Response, Target};
use crate::output::Id;

const DOCUMENTS: Channel = Channel {
    purpose: "documents",
    target: Target::Local,
};
/// Applying libraries is a write, which can wait for a pause to end or for replicas.
const LIBRARIES: Channel = Channel {
    purpose: "libraries",
    target: Target::Local,
};
const EXPORT: &[&[u8]] = &[b"CLUSTER", b"MANAGER", b"EXPORT"];

pub(super) fn export(cx: &mut Context) -> Id {
    cx.call(DOCUMENTS, Call::new(CALL_TIMEOUT).with(EXPORT))
}

/// Returns the document in the response to [`export`], or to an [`apply`] that exports first.
pub(super) fn exported(response: &Response) -> Option<Bytes> {
    bulk(response.as_ref().ok()?.frames.first()?)
}

pub(super) fn edit(cx: &mut Context, edition: &Edition, command: &ManagerCommand) -> Id {
    let mut args = vec![&b"CLUSTER"[..], b"MANAGER"];
    match &command.login {
        Some(Login { user, credential }) => {
            args.extend([&b"EDIT-AS"[..], edition.content(), user, credential]);
        }
        None => args.extend([&b"EDIT"[..], edition.content()]),
    }
    args.push(command.name.as_bytes());
    args.extend(command.args.iter().map(|it| &it[..]));
    cx.call(DOCUMENTS, Call::new(CALL_TIMEOUT).with(&args))
}

pub(super) fn edited(response: &Response) -> Edited {
    let frame = response.as_ref().ok().and_then(|it| it.frames.first());
    if let Some([document, reply]) = frame.and_then(Frame::as_items)
        && let Some((document, reply)) = bulk(document).zip(bulk(reply))
    {
        return Edited::Valid { document, reply };
    }
    let busy = b"TRYAGAIN The shared settings were not changed: this node is busy";
    let error = frame.and_then(Frame::as_error).unwrap_or(busy);
    let mut reply = Vec::new();
    ReplyWriter::new(&mut reply, Version::Resp2).error_bytes(error);
    Edited::Invalid(reply.into())
}

pub(super) fn is_load_timeout(edited: &Edited) -> bool {
    matches!(edited, Edited::Invalid(reply) if reply.ends_with(b"FUNCTION LOAD timeout\r\n"))
}

/// Applies the users and options in place of those of `previous`. If `exports_first`, the
/// response also has the replaced settings.
pub(super) fn apply(
    cx: &mut Context,
    edition: &Edition,
    previous: Option<&Edition>,
    exports_first: bool,
) -> Id {
    let mut call = Call::new(CALL_TIMEOUT);
    if exports_first {
        call = call.with(EXPORT);
    }
    let previous_version = previous.map_or(0, |it| it.revision().version());
    let has_skipped = edition
        .revision()
        .version()
        .saturating_sub(previous_version)
        > 1;
    let version = edition.revision().version().to_string();
    let missed = has_skipped.then(|| with_missed_options(edition, previous));
    for document in [missed.flatten().as_deref(), Some(edition.content())]
        .into_iter()
        .flatten()
    {
        call = call.with(&[
            b"CLUSTER",
            b"MANAGER",
            b"APPLY",
            document,
            version.as_bytes(),
        ]);
    }
    cx.call(DOCUMENTS, call)
}

/// Returns `edition` with the options that were shared only in the versions since `previous`.
fn with_missed_options(edition: &Edition, previous: Option<&Edition>) -> Option<Vec<u8>> {
    let [new, old] = [edition, previous?].map(|it| Document::decode(it.content()).ok());
    Some(new?.with_options_unset_since(&old?)?.encode())
}

pub(super) fn apply_libraries(cx: &mut Context, edition: &Edition) -> Id {
    let (request, document) = (b"APPLY-LIBRARIES", edition.content());
    let version = edition.revision().version().to_string();
    let command: [&[u8]; 5] = [
        b"CLUSTER",
        b"MANAGER",
        request,
        document,
        version.as_bytes(),
    ];
    let call = Call::new(CALL_TIMEOUT).with(&command);
    cx.call(LIBRARIES, call)
}

/// Returns the result of [`apply`] or [`apply_libraries`], and the reason unless it has succeeded.
pub(super) fn applied(response: &Response) -> (Applied, Option<String>) {
    let error = match response {
        Ok(replies) => replies.frames.last().and_then(Frame::as_error),
        Err(error) => return (Applied::Failed, Some(error.to_string())),
    };
    match error.map(String::from_utf8_lossy) {
        None => (Applied::Fully, None),
        Some(text) => match text.strip_prefix("PARTIAL ") {
            Some(reason) => (Applied::Partly, Some(reason.into())),
            None => (Applied::Failed, Some(text.into())),
        },
    }
}

fn bulk(frame: &Frame) -> Option<Bytes> {
    match frame {
        Frame::Bulk(bytes) => Some(Bytes::copy_from_slice(bytes)),
        _ => None,
    }
}
