//! Network I/O and timers for an [`Operation`] of `shoal-lifecycle`.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use shoal_lifecycle::{Action, Address as NodeAddress, Cluster, Operation, Request, Response};
use shoal_platform::clock::Clock;
use tokio::time::{sleep_until, timeout};

use super::{Access, Address, Client, Failure};

/// The timeout for the replies to a request that is not [slow](Request::is_slow).
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct OperationDriver<T = ()> {
    operation: Operation<T>,
    access: Access,
    clock: Clock,
    connections: BTreeMap<NodeAddress, Client>,
    /// The connection with which the topology lock ends.
    lock_connection: Option<Client>,
}

impl OperationDriver {
    /// See [`Operation::last_plan`].
    pub(crate) fn last_plan(&self) -> Option<shoal_lifecycle::Plan> {
        self.operation.last_plan()
    }
}

impl<T> OperationDriver<T> {
    pub(crate) fn new(access: Access, operation: Operation<T>) -> Self {
        Self {
            operation,
            access,
            clock: Clock::start(),
            connections: BTreeMap::new(),
            lock_connection: None,
        }
    }

    /// Runs the operation until it has an action for the operator.
    pub(crate) async fn next(&mut self) -> Action<T> {
        loop {
            match self.operation.poll(self.clock.instant()) {
                Action::Send(requests) => {
                    let responses = self.send(&requests).await;
                    self.operation.handle_responses(responses);
                }
                Action::Probe(address) => {
                    let result = self.probe(&address).await;
                    self.operation.handle_probe(result);
                }
                Action::Sleep(until) => sleep_until(self.clock.deadline(Some(until))).await,
                action @ Action::Confirm(_) => {
                    // The nodes may close idle connections while the operator reads the plan. They
                    // spare the one that holds the lock.
                    self.connections.clear();
                    return action;
                }
                action => return action,
            }
        }
    }

    /// Returns the amounts in the last progress report.
    pub(crate) fn counters(&self) -> &[(&'static str, u64)] {
        self.operation.counters()
    }

    /// Runs the operation to its end, without confirmation.
    pub(crate) async fn finish(mut self) -> Result<T, String> {
        loop {
            if let Action::Finished(result) = self.next().await {
                return result.map_err(|error| error.to_string());
            }
        }
    }

    async fn probe(&mut self, address: &NodeAddress) -> io::Result<IpAddr> {
        if let Some(ip) = self.connections.get(address).and_then(Client::peer_ip) {
            return Ok(ip);
        }
        let stream = shoal_platform::net::connect(&address.host, address.port, None);
        let peer = timeout(PROBE_TIMEOUT, stream).await??.peer_addr()?;
        Ok(peer.ip().to_canonical())
    }

    async fn send(&mut self, requests: &[Request]) -> Vec<Response> {
        let mut exchanges = Vec::new();
        for request in requests {
            let client = match request.holds_lock() {
                true => self.lock_connection.take(),
                false => self.connections.remove(request.address()),
            };
            exchanges.push(exchange(&self.access, client, request));
        }
        let mut responses = Vec::new();
        for (request, result) in requests.iter().zip(join_all(exchanges).await) {
            responses.push(match result {
                Ok((client, frames)) if request.holds_lock() => {
                    self.lock_connection = Some(client);
                    Ok(frames)
                }
                Ok((client, frames)) => {
                    self.connections.insert(request.address().clone(), client);
                    Ok(frames)
                }
                // Report a refused login as an error reply, which no retry resolves.
                Err(Failure::Refused(text)) => Ok(vec![
                    shoal_resp::Frame::error(&text);
                    request.command_count()
                ]),
                Err(failure) => Err(failure.to_string()),
            });
        }
        responses
    }
}

async fn exchange(
    access: &Access,
    client: Option<Client>,
    request: &Request,
) -> Result<(Client, Vec<shoal_resp::Frame>), Failure> {
    let mut client = match client {
        Some(client) => client,
        None => Client::connect(access, &request.address().into()).await?,
    };
    let replies = client.exchange(request.bytes(), request.command_count());
    let frames = match request.is_slow() {
        true => replies.await?,
        false => timeout(REPLY_TIMEOUT, replies).await??,
    };
    Ok((client, frames))
}

/// Queries every member of the cluster of `member`.
pub(crate) async fn survey(access: &Access, member: &Address) -> Result<Cluster, String> {
    let operation = Operation::survey(member.clone().into());
    OperationDriver::new(access.clone(), operation)
        .finish()
        .await
}
