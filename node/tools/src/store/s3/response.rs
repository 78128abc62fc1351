//! Reads the responses of the store and of the token service.

use std::io::{self, ErrorKind};

use rusty_s3::Method;
use shoal_platform::error_text;
use ureq::{Body, http};

use super::status;

const RESPONSE_LEN_MAX: u64 = 16 << 20;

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
    status::check(
        status.as_u16(),
        status,
        method == Method::Post,
        response.body(),
    )?;
    Ok(response)
}
