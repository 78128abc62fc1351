#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod url;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

#[doc(hidden)]
pub use url::{UrlParts, decode};

/// Delay between the attempts to reach the addresses of one host, as in RFC 8305.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

/// Connects to `host`, from `source` if that address can be bound. Tries each
/// address of the host, as `connect_any` does.
#[doc(hidden)]
pub async fn connect(host: &str, port: u16, source: Option<IpAddr>) -> io::Result<TcpStream> {
    connect_any(lookup_host((host, port)).await?.collect(), source).await
}

/// Returns the first connection to one of `targets`, or the last error if all fail.
///
/// A lost machine never answers. The next attempt therefore starts when one fails, or else after a
/// short delay, while the earlier ones continue.
#[doc(hidden)]
pub async fn connect_any(
    targets: Vec<SocketAddr>,
    source: Option<IpAddr>,
) -> io::Result<TcpStream> {
    let attempt = async move |target| match source.map(|it| bind_source(it, target)) {
        Some(Ok(socket)) => socket.connect(target).await,
        _ => TcpStream::connect(target).await,
    };
    if let [only] = targets[..] {
        return attempt(only).await;
    }
    let (mut targets, mut attempts) = (targets.into_iter(), JoinSet::new());
    let mut error = io::ErrorKind::AddrNotAvailable.into();
    loop {
        if let Some(target) = targets.next() {
            attempts.spawn(async move { attempt(target).await });
        }
        match timeout(NEXT_ADDRESS_DELAY, attempts.join_next()).await {
            Ok(Some(result)) => match result? {
                Ok(stream) => return Ok(stream),
                Err(last) => error = last,
            },
            Ok(None) => return Err(error),
            Err(_) => {}
        }
    }
}

fn bind_source(source: IpAddr, target: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match target {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind(SocketAddr::new(source, 0))?;
    Ok(socket)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn address_that_never_answers_does_not_hide_the_next_one() {
        let [silent, working] = [0, 16].map(|backlog| {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            socket.listen(backlog).unwrap()
        });
        let targets = [&silent, &working].map(|it| it.local_addr().unwrap());
        // Linux drops further attempts once this connection fills the queue.
        let _queued = TcpStream::connect(targets[0]).await.unwrap();
        let connecting = timeout(Duration::from_secs(60), connect_any(targets.into(), None));
        let stream = connecting.await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), targets[1]);
    }
}
