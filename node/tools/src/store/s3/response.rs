//! Reads the responses of the store and of the token service, and classifies their errors.

use std::io::{self, ErrorKind};

use rusty_s3::Method;
use shoal_platform::error_text;
use ureq::{Body, http};

use super::xml;

const RESPONSE_LEN_MAX: u64 = 16 << 20;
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

pub(super) type Response = http::Response<Vec<u8>>;

/// Reads the body of a response from `host`.
pub(super) fn read(
    host: &str,
    sent: Result<http::Response<Body>, ureq::Error>,
) -> io::Result<Response> {
    let received = sent.and_then(|response| {
        let (head, body) = response.into_parts();
        let body = body.into_with_config().limit(RESPONSE_LEN_MAX);
        Ok(Response::from_parts(head, body.read_to_vec()?))
    });
    received.map_err(|error| {
        let error = error.into_io();
        let kind = match error.kind() {
            // rustls reports an untrusted certificate in this way.
            ErrorKind::InvalidData => ErrorKind::InvalidData,
            _ => ErrorKind::Other,
        };
        io::Error::new(kind, format!("{host}: {}", error_text(&error)))
    })
}

/// Converts an error response. The kind is [`ErrorKind::Other`] if a retry may succeed.
pub(super) fn check(method: Method, response: Response) -> io::Result<Response> {
    let status = response.status();
    // The completion of a multipart upload can fail after its status has been sent.
    if status.is_success() && method != Method::Post {
        return Ok(response);
    }
    let document = xml::parse(response.body()).ok();
    let root = document.as_ref().map(|it| it.root_element());
    if status.is_success() && root.is_some_and(|it| !it.has_tag_name("Error")) {
        return Ok(response);
    }
    let error = root.and_then(|it| it.descendants().find(|it| it.has_tag_name("Error")));
    let field = |name| error.and_then(|it| xml::text(it, name).ok());
    let code = field("Code").unwrap_or_default();
    let (kind, advice) = match status.as_u16() {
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
        None => format!("HTTP status {status}"),
    };
    Err(io::Error::new(
        kind,
        text.replace(char::is_control, "?") + advice,
    ))
}
