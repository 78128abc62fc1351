//! The task that reads and writes one TCP connection.

use std::io;

use shoal_group::{Bytes, LinkId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

/// The number of packets that may wait for a peer that does not read.
const MAX_UNSENT: usize = 256;
const READ_LEN: usize = 8 << 10;

/// An input from a connection.
#[derive(Debug)]
pub(crate) enum Report {
    Connected,
    Received(Vec<u8>),
    Closed,
}

pub(crate) type Reports = mpsc::Sender<(LinkId, Report)>;

/// A connection, which is closed on drop.
#[derive(Debug)]
pub(crate) struct Connection {
    unsent: mpsc::Sender<Bytes>,
    task: AbortHandle,
}

impl Connection {
    pub(crate) fn spawn(
        link: LinkId,
        stream: impl Future<Output = io::Result<TcpStream>> + Send + 'static,
        reports: Reports,
    ) -> Self {
        let (unsent, packets) = mpsc::channel(MAX_UNSENT);
        let task = tokio::spawn(async move {
            if let Ok(stream) = stream.await {
                transfer(link, stream, packets, &reports).await;
            }
            // An error means that the group is gone.
            let _ = reports.send((link, Report::Closed)).await;
        });
        let task = task.abort_handle();
        Self { unsent, task }
    }

    /// Queues a packet. Returns `false` if the queue is full or the connection has ended.
    pub(crate) fn send(&self, packet: Bytes) -> bool {
        self.unsent.try_send(packet).is_ok()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Moves bytes in both directions until one of them ends. The group treats all ends alike.
async fn transfer(
    link: LinkId,
    mut stream: TcpStream,
    mut packets: mpsc::Receiver<Bytes>,
    reports: &Reports,
) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    if !link.is_inbound() {
        reports.send((link, Report::Connected)).await.ok()?;
    }
    let (mut reader, mut writer) = stream.split();
    let read = async {
        let mut buffer = vec![0; READ_LEN];
        while let len @ 1.. = reader.read(&mut buffer).await.ok()? {
            let received = Report::Received(buffer[..len].to_vec());
            reports.send((link, received)).await.ok()?;
        }
        Some(())
    };
    let write = async {
        while let Some(packet) = packets.recv().await {
            writer.write_all(&packet).await.ok()?;
        }
        Some(())
    };
    tokio::select! {
        end = read => end,
        end = write => end,
    }
}
