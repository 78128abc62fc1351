//! Admission control for connections that `maxclients` does not count: HTTP connections, unknown
//! peers on the cluster bus, and TLS handshakes.
//!
//! A cap alone would let idle connections lock out real ones until they time out. A full [`Gate`]
//! therefore evicts the connection that has been idle longest.

use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

/// A short minimum idle time before a [`Gate`] may evict a connection. It suits protocols whose
/// peers send a request as soon as they connect.
///
/// A longer time would delay new connections while the gate is full of idle ones.
pub const SHORT_GRACE: Duration = Duration::from_millis(25);

/// Minimum time that a TLS handshake gets before it can be dropped to make room for a new client.
/// It is long enough that legitimate clients in a connection burst do not displace each other.
pub const HANDSHAKE_GRACE: Duration = Duration::from_secs(2);

const POOL_MIN: usize = 16;
/// The upper bound of [`pool_size`].
pub const POOL_MAX: usize = 256;

/// Returns the capacity for one [`Gate`]: 1/32 of the [`descriptor_limit`], but at least 16 and at
/// most [`POOL_MAX`].
pub fn pool_size() -> usize {
    usize::try_from(descriptor_limit() / 32).map_or(POOL_MAX, |size| size.clamp(POOL_MIN, POOL_MAX))
}

/// Returns the soft limit on open files of the process.
pub fn descriptor_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// A limit on concurrent connections. Each admitted connection holds a [`Permit`].
#[derive(Debug)]
pub struct Gate {
    /// Minimum idle time before a connection can be evicted.
    grace: Duration,
    /// Idle time after which a connection expires even if the gate is not full.
    timeout: Duration,
    table: Mutex<Table>,
    /// Notified when a permit is dropped or its connection becomes idle, so that a waiting
    /// [`Gate::admit`] tries again.
    released: Notify,
}

#[derive(Debug, Default)]
struct Table {
    next_id: u64,
    entries: BTreeMap<u64, Entry>,
}

#[derive(Debug)]
struct Entry {
    /// The time of the connection's last progress, or `None` while it is handling a request.
    idle_since: Option<Instant>,
    timeout: Duration,
    evicted: bool,
    wake: Arc<Notify>,
}

/// Permission for one connection to stay open. Dropping it frees that capacity in the [`Gate`].
#[derive(Debug)]
pub struct Permit {
    gate: Arc<Gate>,
    id: u64,
    wake: Arc<Notify>,
}

impl Gate {
    /// Creates a gate. A connection that has been idle for `grace` may be evicted to make room for
    /// a new one. A connection that has been idle for `timeout` expires even if there is room.
    pub fn new(grace: Duration, timeout: Duration) -> Arc<Self> {
        Arc::new(Self {
            grace,
            timeout,
            table: Mutex::default(),
            released: Notify::new(),
        })
    }

    /// Waits until fewer than `capacity` permits exist, evicting idle connections if necessary.
    ///
    /// Call this after `accept`, not before, so that a connection is evicted only when a new one is
    /// actually waiting.
    pub async fn admit(self: &Arc<Self>, capacity: usize) -> Permit {
        loop {
            let mut released = pin!(self.released.notified());
            released.as_mut().enable();
            if let Some(permit) = self.try_admit(capacity) {
                return permit;
            }
            // Yield before evicting, so that admitted connections can read any requests that have
            // already arrived. Otherwise they could be mistaken for idle.
            yield_now().await;
            let retry = self.evict(capacity);
            tokio::select! {
                () = released => {}
                () = wait_until(retry) => {}
            }
        }
    }

    fn try_admit(self: &Arc<Self>, capacity: usize) -> Option<Permit> {
        let mut table = self.table();
        if table.entries.len() >= capacity {
            return None;
        }
        let (id, wake) = (table.next_id, Arc::new(Notify::new()));
        table.next_id += 1;
        let entry = Entry {
            idle_since: Some(Instant::now()),
            timeout: self.timeout,
            evicted: false,
            wake: wake.clone(),
        };
        table.entries.insert(id, entry);
        let gate = self.clone();
        Some(Permit { gate, id, wake })
    }

    /// Makes room in a full gate by evicting the connection that has been idle longest.
    ///
    /// A connection must have been idle for `self.grace` before it can be evicted. If it is too
    /// early, returns the time at which to try again. Returns `None` in all other cases.
    fn evict(&self, capacity: usize) -> Option<Instant> {
        let mut table = self.table();
        let live = || table.entries.values().filter(|entry| !entry.evicted);
        if live().count() < capacity {
            return None;
        }
        let live = table.entries.values_mut().filter(|entry| !entry.evicted);
        let idle = live.filter_map(|entry| Some((entry.idle_since?, entry)));
        let (since, entry) = idle.min_by_key(|(since, _)| *since)?;
        if since.elapsed() < self.grace {
            return Some(since + self.grace);
        }
        entry.evicted = true;
        entry.wake.notify_one();
        None
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Permit {
    /// Completes when the connection is evicted or times out. The caller must then close it.
    pub async fn expired(&self) {
        loop {
            let deadline = self.update(|entry| {
                if entry.evicted {
                    return Some(Instant::now());
                }
                entry.idle_since?.checked_add(entry.timeout)
            });
            let deadline = deadline.flatten();
            if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                return;
            }
            tokio::select! {
                () = self.wake.notified() => {}
                () = wait_until(deadline) => {}
            }
        }
    }

    /// Runs `work` unless the connection expires first.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = work => Some(output),
            () = self.expired() => None,
        }
    }

    /// Runs `work`, during which the connection is neither evicted nor timed out.
    pub async fn busy<T>(&self, work: impl Future<Output = T>) -> T {
        self.update(|entry| entry.idle_since = None);
        let output = work.await;
        self.update(|entry| entry.idle_since = Some(Instant::now()));
        self.wake.notify_one();
        self.gate.released.notify_waiters();
        output
    }

    /// Restarts the connection's idle timer. Call this when the connection makes progress.
    pub fn touch(&self) {
        self.update(|entry| entry.idle_since = entry.idle_since.map(|_| Instant::now()));
    }

    /// Raises the idle timeout of this connection to at least `timeout`.
    pub fn extend_timeout(&self, timeout: Duration) {
        self.update(|entry| entry.timeout = entry.timeout.max(timeout));
    }

    fn update<T>(&self, update: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        self.gate.table().entries.get_mut(&self.id).map(update)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.gate.table().entries.remove(&self.id);
        self.gate.released.notify_waiters();
    }
}

async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}
