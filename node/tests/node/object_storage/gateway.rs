//! An HTTP gateway that injects the failures that S3 documents.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use super::seaweed::exchange;

pub(super) enum Fault {
    /// Replies with this status and error code, without forwarding the request.
    Error(u16, &'static str),
    /// Changes a byte of the request's body.
    Corrupt,
    /// Forwards the request, and closes the connection in the middle of the response.
    Truncate,
    /// Limits a listing to one entry per page.
    ShortPage,
}

/// Forwards requests to `port`, with the fault that `choose` returns for each request line. Returns
/// the gateway's URL.
pub(super) fn start(
    port: u16,
    mut choose: impl FnMut(&str) -> Option<Fault> + Send + 'static,
) -> String {
    serve(move |head, body| respond(port, choose(&head[0]), head, body))
}

/// Answers each request, given the lines of its head and its body. Returns the server's URL.
pub(super) fn serve(
    mut answer: impl FnMut(Vec<String>, Vec<u8>) -> Vec<u8> + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let mut client = BufReader::new(client.unwrap());
            let lines = (&mut client).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let len = head
                .iter()
                .find_map(|it| it.strip_prefix("content-length: "));
            let mut body = vec![0; len.map_or(0, |it| it.parse().unwrap())];
            // A test may have killed the client.
            if !head.is_empty() && client.read_exact(&mut body).is_ok() {
                let _ = client.get_mut().write_all(&answer(head, body));
            }
        }
    });
    url
}

fn respond(port: u16, fault: Option<Fault>, mut head: Vec<String>, mut body: Vec<u8>) -> Vec<u8> {
    const CLOSE: &str = "\r\nconnection: close\r\n\r\n";
    match fault {
        Some(Fault::Error(status, code)) => {
            let error = format!("<Error><Code>{code}</Code><Message>Injected</Message></Error>");
            let len = error.len();
            return format!("HTTP/1.1 {status} X\r\ncontent-length: {len}{CLOSE}{error}").into();
        }
        Some(Fault::Corrupt) => body[0] ^= 1,
        // The signature would be invalid, so the request becomes anonymous.
        Some(Fault::ShortPage) => {
            head[0] = (head[0].replace("max-keys=1000", "max-keys=1")).replace("X-Amz-", "");
        }
        _ => {}
    }
    let mut response = exchange(port, &[(head.join("\r\n") + CLOSE).into(), body].concat());
    if let Some(Fault::Truncate) = fault {
        response.truncate(response.len() / 2);
    }
    response
}
