//! Sends the `set` and `get` commands that the user types to the proxy, and prints the replies.

use std::io;
use std::net::Ipv4Addr;
use std::pin::pin;
use std::time::Duration;

use bytes::BytesMut;
use shoal_config::quote;
use shoal_observer::reply::text_of;
use shoal_platform::error_text;
use shoal_resp::{Decoder, Frame, Limits};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::print;
use crate::remote::encode;

/// The time after which the user is told that the reply is outstanding.
pub(super) const NOTICE_DELAY: Duration = Duration::from_secs(2);

/// Executes a command and prints its reply. A task of its own does so, because the proxy holds a
/// command during a failover, whose events must be printed meanwhile.
pub(super) fn spawn(proxy_port: u16, args: &[Vec<u8>]) -> JoinHandle<()> {
    let request = encode(args);
    tokio::spawn(async move {
        let mut reply = pin!(exchange(proxy_port, request));
        let result = match timeout(NOTICE_DELAY, &mut reply).await {
            Ok(result) => result,
            Err(_) => {
                print(
                    "Waiting for a primary. Type r to restart nodes, or press Ctrl-C to stop. Other \
                     commands run after the reply",
                );
                reply.await
            }
        };
        print(&match result {
            Ok(reply) => describe(&reply),
            Err(error) => format!("No reply: {}. The command may have run", error_text(&error)),
        });
    })
}

/// Returns the reply to one request. The proxy limits the wait with `proxy-hold-timeout`.
async fn exchange(port: u16, request: Vec<u8>) -> io::Result<Frame> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    stream.write_all(&request).await?;
    let mut decoder = Decoder::new(Limits::default());
    let mut input = BytesMut::new();
    loop {
        if let Some(reply) = decoder.decode(&mut input).map_err(io::Error::other)? {
            return Ok(reply);
        }
        if stream.read_buf(&mut input).await? == 0 {
            return Err(io::Error::other("connection closed"));
        }
    }
}

/// Formats a reply as redis-cli does.
fn describe(reply: &Frame) -> String {
    if let Some(error) = reply.as_error() {
        return format!("(error) {}", String::from_utf8_lossy(error));
    }
    match reply {
        Frame::Bulk(value) => {
            let mut quoted = Vec::new();
            quote(value, &mut quoted);
            String::from_utf8_lossy(&quoted).into_owned()
        }
        _ if reply.as_bytes().is_none() => "(nil)".into(),
        _ => text_of(reply),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_is_formatted_as_by_redis_cli_and_cannot_control_the_terminal() {
        for (reply, text) in [
            (Frame::bulk("a\n\x1b[2J"), r#""a\n\x1b[2J""#),
            (Frame::Null, "(nil)"),
            (Frame::error("ERR syntax error"), "(error) ERR syntax error"),
        ] {
            assert_eq!(describe(&reply), text);
        }
    }
}
