//! A cancel-safe cluster client that routes commands by slot and follows redirections.
//!
//! The slot map comes from CLUSTER SLOTS. MOVED updates it; ASK does not. A connection leaves the
//! idle pool during a request and returns only after the whole reply is read. Dropping the future
//! (on a timeout or in `select!`) therefore closes the connection, so no caller can read the reply
//! to another caller's request.

use std::collections::BTreeMap;
use std::error::Error;

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Limits, write_command};
use shoal_slots::topology::parse_slots;
use shoal_slots::{Address, Redirect, RedirectKind, Slot, SlotMap};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The result type of this crate, with a boxed error.
pub type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Maximum number of attempts per command. If a command is still redirected after that, the nodes
/// disagree about the slot's owner.
const REDIRECTS_MAX: usize = 5;

/// A cluster client, with a slot map and a pool of idle connections.
pub struct Client {
    seed: Address,
    map: SlotMap,
    idle: BTreeMap<Address, Connection>,
}

impl Client {
    /// Connects to the node at `seed` and loads the slot map from it.
    ///
    /// # Errors
    /// Fails if the node is unreachable or is not in cluster mode.
    pub async fn connect(seed: Address) -> Outcome<Self> {
        let mut client = Self {
            seed: seed.clone(),
            map: SlotMap::new(),
            idle: BTreeMap::new(),
        };
        client.refresh(&seed).await?;
        Ok(client)
    }

    async fn refresh(&mut self, from: &Address) -> Outcome<()> {
        let reply = self.pipeline(from, &[&[b"CLUSTER", b"SLOTS"]]).await?;
        self.map = SlotMap::from_topology(&parse_slots(&reply)?, &from.host, false);
        Ok(())
    }

    /// Returns the current slot map.
    #[must_use]
    pub const fn map(&self) -> &SlotMap {
        &self.map
    }

    /// Sends a command to the primary of `slot`, or to the seed node if the slot is `None` or has
    /// no known owner. Error replies other than redirections are returned as `Ok`.
    ///
    /// # Errors
    /// Fails if a node is unreachable, or if the command is redirected too many times.
    pub async fn command(&mut self, slot: Option<Slot>, words: &[&[u8]]) -> Outcome<Frame> {
        let known = slot.and_then(|slot| self.map.primary(slot));
        let mut address = known.unwrap_or(&self.seed).clone();
        let mut asking = false;
        for _ in 0..REDIRECTS_MAX {
            let requests: &[&[&[u8]]] = if asking {
                &[&[b"ASKING"], words]
            } else {
                &[words]
            };
            let reply = self.pipeline(&address, requests).await?;
            let Some(redirect) = redirect(&reply) else {
                return Ok(reply);
            };
            let from = address;
            address = redirect
                .address(&from.host)
                .ok_or("redirected to an unknown endpoint")?;
            asking = redirect.kind == RedirectKind::Ask;
            if !asking {
                self.map.patch(redirect.slot, address.clone());
            }
        }
        Err("too many redirections".into())
    }

    /// Pipelines `requests` to a node and returns the reply to the last one.
    async fn pipeline(&mut self, address: &Address, requests: &[&[&[u8]]]) -> Outcome<Frame> {
        let mut connection = match self.idle.remove(address) {
            Some(connection) => connection,
            None => Connection::open(address).await?,
        };
        let mut bytes = Vec::new();
        for request in requests {
            write_command(&mut bytes, request);
        }
        connection.stream.write_all(&bytes).await?;
        let mut last = Frame::Null;
        for _ in requests {
            last = connection.read().await?;
        }
        self.idle.insert(address.clone(), connection);
        Ok(last)
    }
}

fn redirect(reply: &Frame) -> Option<Redirect> {
    match reply {
        Frame::Error(text) => Redirect::parse(text.as_bytes()),
        _ => None,
    }
}

/// A connection to one node.
struct Connection {
    stream: TcpStream,
    input: BytesMut,
    decoder: Decoder,
}

impl Connection {
    async fn open(address: &Address) -> Outcome<Self> {
        let stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            input: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
        })
    }

    async fn read(&mut self) -> Outcome<Frame> {
        loop {
            if let Some(reply) = self.decoder.decode(&mut self.input)? {
                return Ok(reply);
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err("the connection was closed".into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::net::TcpListener;
    use tokio::sync::Notify;

    use super::*;

    /// Runs a mock node that owns all slots. On `GET late`, it notifies `asked` and delays the
    /// reply until `allowed` is notified.
    async fn mock_node(listener: TcpListener, asked: Arc<Notify>, allowed: Arc<Notify>) {
        let port = listener.local_addr().expect("bound").port();
        loop {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let (asked, allowed) = (asked.clone(), allowed.clone());
            tokio::spawn(async move {
                let (mut input, mut decoder) = (BytesMut::new(), Decoder::new(Limits::default()));
                while stream.read_buf(&mut input).await.is_ok_and(|n| n > 0) {
                    while let Some(request) = decoder.decode(&mut input).expect("a request") {
                        let text = format!("{request:?}");
                        let late = text.contains("late");
                        if late {
                            asked.notify_one();
                            allowed.notified().await;
                        }
                        let reply = if text.contains("CLUSTER") {
                            format!(
                                "*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:{port}\r\n"
                            )
                        } else if late {
                            "+late\r\n".into()
                        } else {
                            "+prompt\r\n".into()
                        };
                        // The client may have disconnected.
                        let _ = stream.write_all(reply.as_bytes()).await;
                    }
                }
            });
        }
    }

    #[test]
    fn canceling_a_command_closes_its_connection_so_the_late_reply_is_never_read() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let seed = Address::new("127.0.0.1", listener.local_addr().expect("bound").port());
            let (asked, allowed) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
            tokio::spawn(mock_node(listener, asked.clone(), allowed.clone()));

            let mut client = Client::connect(seed).await.expect("a map");
            assert_eq!(client.idle.len(), 1);
            let late: &[&[u8]] = &[b"GET", b"late"];
            tokio::select! {
                reply = client.command(None, late) => unreachable!("answered too early: {reply:?}"),
                () = asked.notified() => {}
            }
            assert!(
                client.idle.is_empty(),
                "dropping the future closes the connection"
            );

            // Let the mock node send its late reply to the canceled command. The next command must
            // not receive that reply.
            allowed.notify_one();
            let prompt: &[&[u8]] = &[b"GET", b"prompt"];
            let reply = client.command(None, prompt).await.expect("a reply");
            assert!(format!("{reply:?}").contains("prompt"), "{reply:?}");
        });
    }
}
