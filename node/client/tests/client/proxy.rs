//! A proxy in front of the simulated cluster.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::mpsc::Sender;
use std::task::{Context, Poll, Waker};

use shoal_proxy::{Address, Config, ConnectionId, Instant, Output, Proxy};
use shoal_sim::HostId;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::network::Dial;

pub(crate) struct SimulatedProxy {
    proxy: Proxy,
    opening: BTreeMap<ConnectionId, oneshot::Receiver<DuplexStream>>,
    streams: BTreeMap<ConnectionId, DuplexStream>,
}

impl SimulatedProxy {
    pub(crate) fn new(now: Instant, seed: u64, splits_transactions: bool) -> Self {
        let mut config = Config::new(Address::new(HostId(0).ip().to_string(), 7000));
        (config.protected_mode, config.splits_transactions) = (false, splits_transactions);
        config.splits_commands = true;
        Self {
            proxy: Proxy::new(config, now, seed),
            opening: BTreeMap::new(),
            streams: BTreeMap::new(),
        }
    }

    pub(crate) fn accept(&mut self, now: Instant, stream: DuplexStream) {
        let id = self.proxy.accept(now, ([127, 0, 0, 1], 50_000).into());
        self.streams.insert(id, stream);
    }

    /// Moves the bytes of all connections, and opens new ones through `dials`.
    pub(crate) fn tick(&mut self, now: Instant, dials: &Sender<Dial>) {
        let (proxy, cx) = (&mut self.proxy, &mut Context::from_waker(Waker::noop()));
        if proxy.deadline() <= now {
            proxy.handle_timeout(now);
        }
        self.opening.retain(|&id, stream| {
            match stream.try_recv() {
                Ok(stream) => drop(self.streams.insert(id, stream)),
                Err(TryRecvError::Closed) => proxy.handle_closed(now, id),
                Err(TryRecvError::Empty) => return true,
            }
            false
        });
        let mut buffer = [0; 16 << 10];
        for (&id, stream) in &mut self.streams {
            let mut buffer = ReadBuf::new(&mut buffer);
            if pin!(stream).poll_read(cx, &mut buffer).is_ready() {
                match buffer.filled() {
                    [] => proxy.handle_closed(now, id),
                    bytes => proxy.handle_input(now, id, bytes),
                }
            }
        }
        loop {
            for (&id, stream) in &mut self.streams {
                if let bytes @ [_, ..] = proxy.output(id)
                    && let Poll::Ready(Ok(len)) = pin!(stream).poll_write(cx, bytes)
                {
                    proxy.consume_output(now, id, len);
                }
            }
            match proxy.poll_output() {
                None => return,
                Some(Output::Connect { id, address }) => {
                    let (sender, stream) = oneshot::channel();
                    dials.send((address, sender)).unwrap();
                    self.opening.insert(id, stream);
                }
                Some(Output::Close(id)) => {
                    self.opening.remove(&id);
                    self.streams.remove(&id);
                }
                Some(_) => {}
            }
        }
    }
}
