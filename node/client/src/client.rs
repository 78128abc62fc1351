//! The handle that applications share.

use std::fmt;
use std::time::Duration;

use shoal_client::{Address, Destination, Frame, Request, SlotMap};
use tokio::sync::broadcast::Receiver;

use crate::engine::Handle;
#[cfg(feature = "redis")]
use crate::redis_adapter::Adapter;
use crate::route::{Route, Scope};
use crate::{
    Builder, Command, ConnectionEvent, Error, FromReply, Pipeline, Scan, Script, Subscriber,
    ToArgs, Transaction, Watch, broadcast, mget, transaction,
};

/// A client for a cluster or a standalone server.
///
/// Clones are cheap and share their connections, on which the commands of all tasks are pipelined.
/// The connections close when the last clone is dropped.
///
/// Dropping the future of a command cancels the command: it is not sent if it is still queued, and
/// it is not retried. To learn whether it was applied, use [`with_timeout`](Self::with_timeout).
#[derive(Clone)]
pub struct Client {
    pub(crate) handle: Handle,
    #[cfg(feature = "redis")]
    pub(crate) adapter: Adapter,
}

impl Client {
    #[cfg_attr(not(feature = "redis"), expect(unused_variables))]
    pub(crate) fn new(handle: Handle, names_protocol: bool) -> Self {
        Self {
            #[cfg(feature = "redis")]
            adapter: Adapter::new(handle.config(), names_protocol),
            handle,
        }
    }

    /// Connects with the default settings. [`Builder::from_url`] describes the URL.
    ///
    /// # Errors
    /// Fails if the URL is invalid, or if no node in it accepts the connection and the login.
    pub async fn connect(url: &str) -> Result<Self, Error> {
        Builder::from_url(url)?.connect().await
    }

    /// Returns a clone on which each command, pipeline, transaction or watch fails after `timeout`,
    /// including its retries and the time for which it blocks. If an attempt has failed by then, the
    /// error is that of the attempt.
    ///
    /// Without a timeout, a command fails after 10 seconds without a reply, or after 30 seconds of
    /// retries. The [`Config`](crate::Config) has both settings. A longer timeout replaces the
    /// first of them, but not the second.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut client = self.clone();
        client.handle = self.handle.with_timeout(timeout);
        client
    }

    /// Returns a clone on which each write waits up to `timeout` until `replicas` replicas have it,
    /// as with `WAIT`. Unlike in `WAIT`, zero does not mean forever.
    ///
    /// If fewer replicas confirm a write, the error is [`Unconfirmed`](crate::ErrorKind::Unconfirmed).
    /// The write has been applied, and [`Error::into_reply`] returns its reply:
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use shoal_client_tokio::{Client, Error};
    /// async fn next_job(client: &Client) -> Result<Option<String>, Error> {
    ///     let client = client.with_wait(1, Duration::from_millis(50));
    ///     // The job has left the list, even if no replica has confirmed that.
    ///     client.query(("LPOP", "jobs")).await.or_else(Error::into_reply)
    /// }
    /// ```
    ///
    /// Confirmed writes, including scripts, pipelines and transactions, share a second connection to
    /// each node, so they are ordered only with each other. One `WAIT` covers the writes in flight,
    /// with the highest `replicas` and the longest `timeout` among them, and later writes are sent
    /// when it returns. A blocking command and a [watch](Self::watch) use their own connection.
    /// Writes for several nodes or a chosen one are refused, except for `SCRIPT LOAD`.
    ///
    /// `WAIT` covers the changes that its connection has made. A write that changes nothing, such
    /// as a repeated `DEL`, therefore confirms an earlier one only if both used the same connection.
    /// A proxy is one node to the client, so a shard without enough replicas can leave the writes
    /// to other shards unconfirmed too.
    #[must_use]
    pub fn with_wait(&self, replicas: u32, timeout: Duration) -> Self {
        let mut client = self.clone();
        client.handle = self.handle.with_confirmation(replicas, timeout);
        client
    }

    /// Sends a command, and converts its reply.
    ///
    /// The command table decides where the command goes: to the owner of its keys, to any node, or
    /// to all nodes, as `FLUSHALL` does. A blocking command gets a connection of its own.
    ///
    /// # Errors
    /// Fails if there is no reply, if the reply is an error, or if it cannot be converted.
    pub async fn query<T: FromReply>(&self, command: impl ToArgs) -> Result<T, Error> {
        query(&self.handle, Command::new(command)).await
    }

    /// Reads the values of `keys`, which may be in different slots. The keys of one slot are read
    /// atomically, but those of different slots are not.
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    pub async fn mget<T: FromReply>(&self, keys: impl ToArgs) -> Result<T, Error> {
        mget::mget(&self.handle, Command::new(keys)).await
    }

    /// Returns an iterator over the keys of all primaries. `options` are those of `SCAN`.
    ///
    /// ```
    /// # use shoal_client_tokio::{Client, Error};
    /// async fn list_users(client: &Client) -> Result<(), Error> {
    ///     let mut scan = client.scan(("MATCH", "user:*", "COUNT", 1000));
    ///     while let Some(key) = scan.next::<String>().await? {
    ///         println!("{key}");
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn scan(&self, options: impl ToArgs) -> Scan {
        Scan::new(self.clone(), Command::new(options))
    }

    /// Sends a command to one node, without redirections or retries.
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    pub async fn query_node<T: FromReply>(
        &self,
        node: &Address,
        command: impl ToArgs,
    ) -> Result<T, Error> {
        let command = Command::new(command);
        let route = Route::of(self.handle.catalog(), &command)?;
        route.check_unconfirmed(&self.handle)?;
        let request = route.request_to(Destination::node(node.clone()));
        route.effect.convert(self.handle.call(request).await.0)
    }

    /// Reloads the slot map, and sends a command to every primary that owns a slot. Returns the
    /// result of each primary, ordered by address.
    ///
    /// # Errors
    /// Fails without sending the command if the slot map cannot be loaded.
    pub async fn query_primaries<T: FromReply>(
        &self,
        command: impl ToArgs,
    ) -> Result<Vec<(Address, Result<T, Error>)>, Error> {
        let command = Command::new(command);
        let route = Route::of(self.handle.catalog(), &command)?;
        let answers = broadcast::send(&self.handle, &route, Scope::Primaries).await?;
        let convert = |(node, answer)| (node, route.effect.convert(answer));
        Ok(answers.into_iter().map(convert).collect())
    }

    /// Returns an empty pipeline.
    #[must_use]
    pub fn pipeline(&self) -> Pipeline {
        Pipeline::new(self.handle.clone())
    }

    /// Returns an empty transaction.
    pub fn transaction(&self) -> Transaction {
        Transaction::new(self.handle.clone())
    }

    /// Watches `keys`, and calls `attempt`, which reads them and then runs a transaction.
    ///
    /// If a watched key changes, or if a failover or a migration interrupts the attempt before its
    /// transaction is applied, `attempt` is called again. It must therefore pass on the errors of
    /// the [`Watch`], and should have no other effects. To end with an error of your own, return it
    /// inside `Ok`. Each watch in progress takes one of the
    /// [`max_connections`](crate::Config::max_connections) to its node. If many tasks change one
    /// key, a script is much faster.
    ///
    /// # Errors
    /// Returns the error of the last attempt, if that error is final or
    /// [`retry_timeout`](crate::Config::retry_timeout) has passed.
    pub async fn watch<T, F: Future<Output = Result<T, Error>>>(
        &self,
        keys: impl ToArgs,
        attempt: impl FnMut(Watch) -> F,
    ) -> Result<T, Error> {
        transaction::watch(&self.handle, Command::new(keys), attempt).await
    }

    /// Runs a script. Each connection sends the source until a call has succeeded, and then the
    /// digest. If the node has lost the script, the call is retried with the source.
    ///
    /// # Errors
    /// As for [`query`](Self::query). A script that returns an error may have written before.
    pub async fn eval<T: FromReply>(
        &self,
        script: &Script,
        keys: impl ToArgs,
        args: impl ToArgs,
    ) -> Result<T, Error> {
        let keys = Command::new(keys);
        let operands = Command::new((keys.args().len(), &keys, args));
        script.run(&self.handle, &operands).await
    }

    /// Returns a subscriber with connections of its own, and without subscriptions. The subscriber
    /// stays connected only to the nodes that hold its subscriptions.
    #[must_use]
    pub fn subscriber(&self) -> Subscriber {
        Subscriber::new(self.handle.for_subscriptions())
    }

    /// Returns a receiver of the later events of this client and its subscribers, for logs and
    /// metrics. A receiver that falls 256 events behind loses the oldest ones.
    #[must_use]
    pub fn connection_events(&self) -> Receiver<ConnectionEvent> {
        self.handle.connection_events()
    }

    /// Sends requests whose routing the caller has chosen, such as a proxy that has parsed them
    /// already. Returns one result for each, in order. Error replies are returned as frames.
    /// [`with_wait`](Self::with_wait) does not apply, and no connection stays reserved.
    pub async fn send(
        &self,
        requests: impl IntoIterator<Item = Request>,
    ) -> Vec<Result<Frame, shoal_client::Error>> {
        self.handle.call_all(requests).await
    }

    /// Replaces the connections of this client, its clones and its subscribers, so that they log in
    /// with the current result of the [credentials provider](Builder::credentials_provider).
    ///
    /// Later calls use new connections, and calls in progress finish on the old ones. Each
    /// subscriber reports a [gap](crate::Event::Gap). To do this periodically, set
    /// [`max_connection_age`](crate::Config::max_connection_age).
    pub fn reconnect(&self) {
        self.handle.reconnect();
    }

    /// Returns a copy of the current slot map. A standalone server owns every slot.
    #[must_use]
    pub fn slot_map(&self) -> SlotMap {
        self.handle.slot_map()
    }

    /// Reloads the slot map. The client also does this by itself when necessary.
    ///
    /// # Errors
    /// Fails if no known node returns a slot map.
    pub async fn refresh(&self) -> Result<(), Error> {
        self.handle.refresh().await
    }
}

/// Implements [`Client::query`].
pub(crate) async fn query<T: FromReply>(handle: &Handle, command: Command) -> Result<T, Error> {
    let route = Route::of(handle.catalog(), &command)?;
    if !handle.config().standalone && route.scope() != Scope::One {
        // Boxing keeps the future of an ordinary command small.
        return Box::pin(broadcast::query(handle, &route)).await;
    }
    let (request, effect) = (route.request(handle), route.effect);
    drop(command);
    effect.convert(handle.call(request).await.0)
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("config", self.handle.config())
            .finish_non_exhaustive()
    }
}
