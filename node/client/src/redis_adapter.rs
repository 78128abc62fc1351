//! The client as a connection of the `redis` crate.

use std::error::Error as StdError;
use std::io;
use std::sync::{Arc, OnceLock};

use redis::aio::ConnectionLike;
use redis::{Arg, Cmd, RedisError, RedisFuture, RedisResult, Value};
use shoal_client::{Address, Config, Destination};
use shoal_resp::{BytesMut, Decoder, Frame, Limits, Version};

use crate::client::query;
use crate::engine::Handle;
use crate::route::Route;
use crate::{Applied, Client, Command, Error, ErrorKind, Pipeline, Transaction};

/// The depth of arrays up to which a reply is converted without being encoded again.
const DEPTH_MAX: u32 = 8;

/// The state of a [`Client`] that only the commands of the `redis` crate use.
#[derive(Clone)]
pub(crate) struct Adapter {
    /// The engine for RESP2, if the client uses RESP3 only by default. It starts with the first
    /// command. The `redis` crate defaults to RESP2, and cannot convert some replies of RESP3. Those
    /// cannot be translated either, because a script or a module may reply differently in each.
    resp2: Option<Arc<OnceLock<Handle>>>,
    /// The primary on which this clone has started its last `SCAN`.
    scanned: Option<Arc<Address>>,
}

impl Adapter {
    pub(crate) fn new(config: &Config, names_protocol: bool) -> Self {
        let differs = config.protocol != Version::Resp2 && !names_protocol;
        Self {
            resp2: differs.then(Arc::default),
            scanned: None,
        }
    }

    /// Returns the handle that replaces the client's `own`.
    fn handle(&self, own: &Handle) -> Handle {
        match &self.resp2 {
            Some(resp2) => {
                own.on_engine_of(resp2.get_or_init(|| own.with_protocol(Version::Resp2)))
            }
            None => own.clone(),
        }
    }

    /// Sends `SCAN` to the primary of a cluster that has only one.
    async fn scan(&mut self, handle: &Handle, command: &Command) -> Result<Frame, Error> {
        let handle = handle.with_deadline();
        let route = Route::of(handle.catalog(), command)?;
        let is_start = command.args().get(1) == Some(b"0");
        if is_start {
            // No redirection would reveal a shard that an old slot map lacks.
            handle.refresh().await?;
        }
        let map = handle.slot_map();
        let mut primaries = map.primaries();
        let (Some(primary), None) = (primaries.next(), primaries.next()) else {
            return Err(route.refuse("needs a cluster with one shard; use `Client::scan`"));
        };
        if is_start {
            self.scanned = Some(Arc::new(primary.clone()));
        } else if self.scanned.as_deref().is_some_and(|node| node != primary) {
            let message = "the cursor is from a former primary; start the scan again";
            return Err(Error::new(ErrorKind::Unavailable, Applied::No, message));
        }
        let request = route.request_to(Destination::node(primary.clone()));
        route.effect.convert(handle.call(request).await.0)
    }
}

/// Requires the feature `redis`. See the [crate documentation](crate#the-redis-crate).
impl ConnectionLike for Client {
    fn req_packed_command<'a>(&'a mut self, cmd: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(async move {
            let handle = self.adapter.handle(&self.handle);
            let command = to_command(cmd);
            let name = command.args().first().unwrap_or_default();
            to_result(
                match name.eq_ignore_ascii_case(b"SCAN") && !handle.config().standalone {
                    true => Box::pin(self.adapter.scan(&handle, &command)).await,
                    false => query(&handle, command).await,
                },
            )
        })
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a redis::Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        Box::pin(async move {
            let handle = self.adapter.handle(&self.handle);
            let commands = pipeline.cmd_iter().map(to_command);
            if pipeline.is_transaction() {
                // The caller wants only the reply to EXEC.
                let transaction = commands.fold(Transaction::new(handle), |all, it| all.add(it));
                let replies = to_result(transaction.replies().await)?;
                return Ok(vec![match replies {
                    Value::ServerError(error) => return Err(error.into()),
                    replies => replies,
                }]);
            }
            let mut own = Pipeline::new(handle);
            commands.for_each(|command| _ = own.add(command));
            let replies = own.replies().await.map_err(to_error)?;
            let wanted = replies.as_items().unwrap_or_default().iter().skip(offset);
            wanted
                .take(count)
                .map(|it| to_value(it, DEPTH_MAX))
                .collect()
        })
    }

    fn get_db(&self) -> i64 {
        self.handle.config().database.into()
    }
}

impl Error {
    /// Returns the client's own error inside an error of the `redis` crate. Returns `None` for an
    /// error reply, and for an error of that crate, such as a failed conversion.
    ///
    /// Requires the feature `redis`.
    #[must_use]
    pub fn from_redis(error: &RedisError) -> Option<&Self> {
        let source: &Arc<dyn StdError + Send + Sync> = error.source()?.downcast_ref()?;
        source
            .downcast_ref::<io::Error>()?
            .get_ref()?
            .downcast_ref()
    }
}

fn to_command(cmd: &Cmd) -> Command {
    let mut command = Command::new(());
    for (index, arg) in cmd.args_iter().enumerate() {
        match arg {
            Arg::Simple(bytes) => command.arg(bytes),
            // Only the encoded command has the value of a cursor.
            _ => {
                let mut bytes = BytesMut::from(&cmd.get_packed_command()[..]);
                let args = Decoder::new(Limits::default()).decode(&mut bytes);
                let args = args.ok().flatten().unwrap_or(Frame::Null);
                command.arg(args.as_items().and_then(|it| it.get(index)?.as_bytes()))
            }
        };
    }
    command
}

/// Converts a result. To the `redis` crate, an error reply is a value.
fn to_result(result: Result<Frame, Error>) -> RedisResult<Value> {
    match result {
        Ok(reply) => to_value(&reply, DEPTH_MAX),
        Err(error) if error.kind() == ErrorKind::Reply => {
            let text = error.without_command("").to_string();
            redis::parse_redis_value(format!("!{}\r\n{text}\r\n", text.len()).as_bytes())
        }
        Err(error) => Err(to_error(error)),
    }
}

fn to_value(reply: &Frame, depth: u32) -> RedisResult<Value> {
    Ok(match reply {
        Frame::Null | Frame::NullArray => Value::Nil,
        Frame::Integer(number) => Value::Int(*number),
        Frame::Bulk(bytes) => Value::BulkString(bytes.to_vec()),
        Frame::Simple(_) if reply.as_bytes() == Some(b"OK") => Value::Okay,
        Frame::Array(items) if depth > 0 => {
            let items = items.iter().map(|item| to_value(item, depth - 1));
            Value::Array(items.collect::<RedisResult<_>>()?)
        }
        // Some variants of `Value` are private, or depend on the features of the crate.
        _ => {
            let mut bytes = Vec::new();
            shoal_resp::encode(reply, Version::Resp3, &mut bytes);
            redis::parse_redis_value(&bytes)?
        }
    })
}

fn to_error(error: Error) -> RedisError {
    // The client replaces its connections by itself, so no kind may report a dropped connection.
    let kind = match error.kind() {
        ErrorKind::Timeout => io::ErrorKind::TimedOut,
        ErrorKind::Unsupported => io::ErrorKind::Unsupported,
        ErrorKind::Login => io::ErrorKind::PermissionDenied,
        // For `Other`, `RedisError::retry_method` advises repeating the command.
        _ if error.applied() != Applied::No => io::ErrorKind::Unsupported,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error).into()
}
