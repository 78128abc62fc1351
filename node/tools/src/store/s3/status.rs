//! Classifies the errors of the store and of the token service.

use std::fmt::Display;
use std::io::{self, ErrorKind};

use super::xml;

/// The error codes after which a request is retried, although their status is below 500.
const TRANSIENT: [&str; 10] = [
    "BadDigest",
    "ConditionalRequestConflict",
    "ExpiredToken",
    "IDPCommunicationError",
    "IncompleteBody",
    "KMS.ThrottlingException",
    "OperationAborted",
    "RequestTimeout",
    "Throttling",
    "TokenRefreshRequired",
];

/// Returns the error that a response reports. Its kind is [`ErrorKind::Other`] if a retry may
/// succeed. `status_text` describes an error whose body has no message.
pub(super) fn check(
    status: u16,
    status_text: impl Display,
    is_post: bool,
    body: &[u8],
) -> io::Result<()> {
    let is_success = (200..300).contains(&status);
    // The completion of a multipart upload can fail after its status has been sent.
    if is_success && !is_post {
        return Ok(());
    }
    let document = xml::parse(body).ok();
    let root = document.as_ref().map(|it| it.root_element());
    if is_success && root.is_some_and(|it| !it.has_tag_name("Error")) {
        return Ok(());
    }
    let error = root.and_then(|it| it.descendants().find(|it| it.has_tag_name("Error")));
    let field = |name| error.and_then(|it| xml::text(it, name).ok());
    let code = field("Code").unwrap_or_default();
    let (kind, advice) = match status {
        200..300 | 408 | 429 | 500 | 502.. => (ErrorKind::Other, ""),
        _ if TRANSIENT.contains(&code) => (ErrorKind::Other, ""),
        404 if code == "NoSuchKey" => (ErrorKind::NotFound, ""),
        404 if code == "NoSuchUpload" => (ErrorKind::InvalidInput, ""),
        412 => (ErrorKind::AlreadyExists, ""),
        416 => (ErrorKind::UnexpectedEof, ""),
        401 | 403 => (
            ErrorKind::PermissionDenied,
            ". Check the credentials, their permissions and the clock",
        ),
        300..=399 | 404 => (
            ErrorKind::InvalidInput,
            ". Check the bucket's name, AWS_REGION and AWS_ENDPOINT_URL",
        ),
        _ => (ErrorKind::InvalidInput, ""),
    };
    let text = match field("Message") {
        Some(message) => format!("{:.300} ({code:.50})", message.trim_end_matches('.')),
        None => format!("HTTP status {status_text}"),
    };
    Err(io::Error::new(
        kind,
        text.replace(char::is_control, "?") + advice,
    ))
}
