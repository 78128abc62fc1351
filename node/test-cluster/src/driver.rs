//! The thread that runs a cluster, and the calls into it.

use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use mio::{Poll, Waker};
use shoal_resp::{Decoder, Frame, Limits};

use crate::bridge::{Bridge, WAKER};
use crate::setup::Setup;
use crate::{Error, ErrorKind, Node, request};

/// The stack size of a main thread, on which a real node executes its commands.
const STACK_SIZE: usize = 8 << 20;
/// The bounds of the pause between a waiting operation's checks for its outcome.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(50);

type Call = Box<dyn FnOnce(&mut Bridge) + Send>;

/// The result of one check for an outcome: the outcome, or the reason why it is still missing.
pub(crate) type Check<T> = Result<T, String>;

/// A handle to the cluster's thread. Dropping the handle stops the thread.
///
/// Only that thread accesses the [`Bridge`], because a node's Lua state cannot change threads.
#[derive(Debug)]
pub(crate) struct Driver {
    /// Closing this channel stops the thread.
    calls: Option<Sender<Call>>,
    waker: Waker,
    thread: Option<JoinHandle<()>>,
    /// The error that stopped the thread.
    failure: Arc<OnceLock<Error>>,
    timeout: Duration,
}

impl Driver {
    /// Spawns the thread. The first call returns once the cluster has formed or failed to form.
    pub(crate) fn spawn(setup: Setup, timeout: Duration) -> Result<Self, Error> {
        let io_error = |error| Error::io("start the cluster's thread", &error);
        let poll = Poll::new().map_err(io_error)?;
        let waker = Waker::new(poll.registry(), WAKER).map_err(io_error)?;
        let (calls, receiver) = channel();
        let failure = Arc::new(OnceLock::new());
        let report = failure.clone();
        let body = move || {
            let bridge = Bridge::new(poll, setup);
            if let Err(error) = bridge.and_then(|bridge| run(bridge, &receiver)) {
                report.get_or_init(|| error);
            }
        };
        let thread = thread::Builder::new().name("shoal-test-cluster".into());
        let thread = thread.stack_size(STACK_SIZE).spawn(body);
        Ok(Self {
            calls: Some(calls),
            waker,
            thread: Some(thread.map_err(io_error)?),
            failure,
            timeout,
        })
    }

    /// Runs `f` on the cluster's thread, and returns its result.
    pub(crate) fn call<T: Send + 'static>(
        &self,
        f: impl FnOnce(&mut Bridge) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, result) = channel();
        let call: Call = Box::new(move |bridge| drop(reply.send(f(bridge))));
        // If the thread has stopped, `reply` is dropped and `recv` fails. If waking the thread
        // fails, the call waits for the thread's next timer.
        if let Some(calls) = &self.calls {
            let _ = calls.send(call);
        }
        let _ = self.waker.wake();
        result.recv().unwrap_or_else(|_| {
            let panicked = || ErrorKind::Internal.error("the cluster's thread has panicked");
            Err(self.failure.get().cloned().unwrap_or_else(panicked))
        })
    }

    /// Repeats `check` until it returns an outcome or an error. `goal` completes the phrase
    /// "waiting for".
    pub(crate) fn wait_for<T>(
        &self,
        goal: &str,
        mut check: impl FnMut() -> Result<Check<T>, Error>,
    ) -> Result<T, Error> {
        let (start, timeout) = (Instant::now(), self.timeout);
        loop {
            let check_start = Instant::now();
            match check()? {
                Ok(outcome) => return Ok(outcome),
                Err(reason) if start.elapsed() >= timeout => {
                    let message = format!("timed out after {timeout:?} waiting for {goal}");
                    return Err(ErrorKind::TimedOut.error(format!("{message}: {reason}")));
                }
                // A check runs on the nodes' thread, and must leave most of the time to them.
                Err(_) => thread::sleep((check_start.elapsed() * 8).clamp(MIN_PAUSE, MAX_PAUSE)),
            }
        }
    }

    /// Waits until the nodes that can reach each other agree on the state of the cluster.
    pub(crate) fn converge(&self, goal: &str) -> Result<(), Error> {
        self.wait_for(goal, || {
            self.call(|bridge| Ok(bridge.convergence().check_converged()))
        })
    }

    /// Sends a command to a node, with all permissions. An error reply is returned as an error.
    pub(crate) fn command(&self, node: Node, args: &[&str]) -> Result<Frame, Error> {
        let mut request = Vec::new();
        request::encode(&mut request, args);
        self.pipeline(node, &args.join(" "), request, 1)
    }

    /// Sends `request`, which has `count` commands, like [`Self::command`]. Returns the last reply
    /// or the first error. `name` identifies the request in messages.
    pub(crate) fn pipeline(
        &self,
        node: Node,
        name: &str,
        request: Vec<u8>,
        mut count: usize,
    ) -> Result<Frame, Error> {
        let rejected = |why: &str| ErrorKind::Rejected.error(format!("{name} on {node}: {why}"));

        let connection = self.call(move |bridge| {
            bridge.topology().active(node)?;
            let connection = bridge.world.connect_internal(node.host);
            Ok(connection.inspect(|connection| bridge.world.send(*connection, &request)))
        })?;
        let connection = connection.ok_or_else(|| rejected("the node refused the connection"))?;
        let (mut input, mut decoder) = (BytesMut::new(), Decoder::new(Limits::default()));
        let reply = self.wait_for(&format!("the reply to {name}"), || {
            let (bytes, is_open) = self.call(move |Bridge { world, .. }| {
                Ok((world.receive(connection), world.is_connected(connection)))
            })?;
            input.extend(bytes);
            loop {
                return match decoder.decode(&mut input) {
                    Ok(Some(reply)) if count > 1 && reply.as_error().is_none() => {
                        count -= 1;
                        continue;
                    }
                    Ok(Some(reply)) => Ok(Ok(reply)),
                    Ok(None) if is_open => Ok(Err(format!("{node} has not replied"))),
                    Ok(None) => Err(rejected("the node closed the connection")),
                    Err(error) => Err(rejected(&error.to_string())),
                };
            }
        });
        self.call(move |bridge| {
            bridge.world.disconnect(connection);
            Ok(())
        })?;
        let reply = reply?;
        match reply.as_error() {
            Some(error) => Err(rejected(&String::from_utf8_lossy(error))),
            None => Ok(reply),
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.calls = None;
        let _ = self.waker.wake();
        if let Some(thread) = self.thread.take() {
            // The panic hook has already printed any panic of the thread.
            let _ = thread.join();
        }
    }
}

fn run(mut bridge: Bridge, calls: &Receiver<Call>) -> Result<(), Error> {
    loop {
        bridge.wait()?;
        bridge.relay()?;
        match calls.try_recv() {
            Ok(call) => bridge.execute(call),
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Disconnected) => return Ok(()),
        }
    }
}
