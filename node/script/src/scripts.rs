//! The script cache of `EVAL` and `EVALSHA`.

use core::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::engine::{self, Compiled, Execution, LazyVm};
use crate::run::{Run, StartError};
use crate::shebang::{ScriptFlags, of_script};

/// Estimated memory of a cached script in addition to its source, in bytes.
const OVERHEAD: usize = 128;
/// Maximum number of evictable scripts, as in Redis and Valkey.
const EVICTABLE_MAX: usize = 500;

/// A cache of scripts keyed by SHA1, with their Lua state, which is created on first use.
///
/// The cache can move to another thread. It creates a new Lua state there, and compiles each script
/// again when the script is next started.
///
/// ```
/// use shoal_script::{Scripts, sha1_hex};
///
/// let mut scripts = Scripts::new("7.2.4");
/// let sha = sha1_hex(b"return 1");
/// scripts.load(sha, b"return 1").unwrap();
/// assert_eq!(scripts.text(&sha), Some(&b"return 1"[..]));
///
/// let error = scripts.load(sha1_hex(b"return ("), b"return (").unwrap_err();
/// assert!(error.to_string().contains("unexpected symbol"));
/// ```
#[derive(Debug, Default)]
pub struct Scripts {
    vm: LazyVm,
    cache: HashMap<[u8; 40], Script, FixedState>,
    /// The SHA1s of the evictable scripts in approximate LRU order, keyed by [`Script::queued_at`].
    ///
    /// Running a script does not reorder this queue. Instead, `evict` checks whether the oldest
    /// script has been used since it was queued, and if so requeues the script.
    eviction_queue: BTreeMap<u64, [u8; 40]>,
    /// A logical clock that advances whenever a script is added or started.
    uses: Cell<u64>,
    bytes: usize,
}

#[derive(Debug)]
struct Script {
    function: Compiled,
    flags: ScriptFlags,
    text: Box<[u8]>,
    /// When the script was last used, according to the logical clock [`Scripts::uses`].
    used_at: Cell<u64>,
    /// The key of the script in the eviction queue, or `None` if it is never evicted.
    queued_at: Option<u64>,
}

/// An error compiling a script. Holds the message, without an error code.
#[derive(Clone, Eq, PartialEq, thiserror::Error)]
#[error("{}", String::from_utf8_lossy(.0))]
pub struct CompileError(pub Vec<u8>);

impl fmt::Debug for CompileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CompileError")
            .field(&String::from_utf8_lossy(&self.0))
            .finish()
    }
}

impl Scripts {
    /// Creates an empty cache. Scripts see `redis_version` as `redis.REDIS_VERSION`.
    #[must_use]
    pub fn new(redis_version: &'static str) -> Self {
        Self {
            vm: LazyVm::new(redis_version),
            ..Self::default()
        }
    }

    /// Limits the memory of the Lua state, in bytes. Zero means no limit.
    #[inline]
    pub fn limit_memory(&mut self, bytes: usize) {
        self.vm.limit_memory(bytes);
    }

    /// Sets whether scripts can call `getfenv` and `setfenv`, as they can by default. Cached scripts
    /// stay cached.
    pub fn enable_insecure_api(&mut self, enabled: bool) {
        self.vm.enable_insecure_api(enabled);
    }

    /// Returns the flags of a script, cached or not. Returns `None` if its shebang is invalid.
    #[must_use]
    #[doc(hidden)]
    pub fn flags_of_text(&self, sha: &[u8; 40], text: &[u8]) -> Option<ScriptFlags> {
        self.flags(sha)
            .or_else(|| of_script(text).ok().map(|(flags, _)| flags))
    }

    /// Returns the flags of a cached script.
    #[must_use]
    pub fn flags(&self, sha: &[u8; 40]) -> Option<ScriptFlags> {
        self.cache.get(sha).map(|script| script.flags)
    }

    /// Returns whether a script is cached and cannot be evicted.
    #[must_use]
    #[doc(hidden)]
    pub fn is_permanent(&self, sha: &[u8; 40]) -> bool {
        self.cache.get(sha).is_some_and(|it| it.queued_at.is_none())
    }

    /// Returns the source of a cached script.
    #[must_use]
    pub fn text(&self, sha: &[u8; 40]) -> Option<&[u8]> {
        self.cache.get(sha).map(|script| &*script.text)
    }

    /// Returns the text of each script, and whether it is permanent, in the order of their last use.
    #[doc(hidden)]
    #[must_use]
    pub fn sources(&self) -> Vec<(&[u8], bool)> {
        let mut all = Vec::from_iter(&self.cache);
        all.sort_unstable_by_key(|(sha, script)| (script.used_at.get(), *sha));
        let sources = all
            .into_iter()
            .map(|(_, it)| (&it.text[..], it.queued_at.is_none()));
        sources.collect()
    }

    /// Compiles a script unless it is cached, and keeps it until [`flush`](Self::flush), as
    /// `SCRIPT LOAD` does. A cached script that was evictable is no longer evictable.
    ///
    /// # Errors
    /// Returns [`CompileError`] if the script does not compile.
    pub fn load(&mut self, sha: [u8; 40], text: &[u8]) -> Result<(), CompileError> {
        let Some(script) = self.cache.get_mut(&sha) else {
            return self.insert(sha, text, None);
        };
        if let Some(queued_at) = script.queued_at.take() {
            self.eviction_queue.remove(&queued_at);
        }
        Ok(())
    }

    /// Compiles a script unless it is cached, as `EVAL` does. Returns the number of scripts that
    /// were evicted to make room.
    ///
    /// Of the scripts added this way, the cache keeps the 500 most recently started. A script that
    /// is still running is never evicted.
    ///
    /// # Errors
    /// Returns [`CompileError`] if the script does not compile. Nothing is evicted in that case.
    pub fn load_evictable(&mut self, sha: [u8; 40], text: &[u8]) -> Result<usize, CompileError> {
        if self.cache.contains_key(&sha) {
            return Ok(0);
        }
        let now = self.next_use();
        self.insert(sha, text, Some(now))?;
        let evicted = self.evict(EVICTABLE_MAX - 1, 0);
        self.eviction_queue.insert(now, sha);
        Ok(evicted)
    }

    /// Frees garbage and evictable scripts, until the sources and the Lua state take at most `bytes`
    /// or nothing more can go. Returns the number of evicted scripts.
    ///
    /// The most recently used script stays, because a client may follow `EVAL` with `EVALSHA`.
    #[doc(hidden)]
    pub fn trim(&mut self, bytes: usize) -> usize {
        self.vm.collect(false);
        let mut total = 0;
        while self.bytes + self.lua_memory() > bytes {
            // A collection visits all scripts, so each round frees an eighth of the sources.
            match self.evict(1, self.bytes - self.bytes / 8) {
                0 => break,
                evicted => total += evicted,
            }
            self.vm.collect(true);
        }
        total
    }

    /// Evicts the least recently used scripts, until `count` evictable ones remain or all sources
    /// take at most `bytes`. Returns the number of evicted scripts.
    fn evict(&mut self, count: usize, bytes: usize) -> usize {
        let (mut evicted, mut running) = (0, Vec::new());
        while self.eviction_queue.len() + running.len() > count
            && self.bytes > bytes
            && let Some((queued_at, sha)) = self.eviction_queue.pop_first()
            && let Some(script) = self.cache.get_mut(&sha)
        {
            let used_at = script.used_at.get();
            if used_at > queued_at {
                script.queued_at = Some(used_at);
                self.eviction_queue.insert(used_at, sha);
            } else if script.function.is_running() {
                running.push((queued_at, sha));
            } else {
                self.bytes -= script.text.len() + OVERHEAD;
                self.cache.remove(&sha);
                evicted += 1;
            }
        }
        self.eviction_queue.extend(running);
        if evicted > 0 {
            engine::release_dropped(&self.vm);
        }
        evicted
    }

    fn next_use(&self) -> u64 {
        self.uses.set(self.uses.get() + 1);
        self.uses.get()
    }

    fn insert(
        &mut self,
        sha: [u8; 40],
        text: &[u8],
        queued_at: Option<u64>,
    ) -> Result<(), CompileError> {
        let (flags, code) = of_script(text).map_err(CompileError)?;
        let function = engine::compile_script(&self.vm, code).map_err(|message| {
            CompileError([b"Error compiling script (new function): ", &message[..]].concat())
        })?;
        self.bytes += text.len() + OVERHEAD;
        let text = text.into();
        let script = Script {
            function,
            flags,
            text,
            used_at: Cell::new(self.uses.get()),
            queued_at,
        };
        self.cache.insert(sha, script);
        Ok(())
    }

    /// Creates an execution of a cached script, which runs when resumed. Returns `None` if the
    /// script is not cached.
    ///
    /// # Errors
    /// Returns [`StartError`] if memory runs out.
    pub fn start(&self, sha: &[u8; 40], run: &Run<'_>) -> Option<Result<Execution, StartError>> {
        let script = self.cache.get(sha)?;
        script.used_at.set(self.next_use());
        Some(engine::start_script(
            &self.vm,
            &script.function,
            &script.text,
            sha,
            run,
        ))
    }

    /// Keeps the coroutine stack of a finished execution for reuse by the next script.
    pub fn recycle(&self, execution: Execution) {
        execution.recycle();
    }

    /// Removes all scripts and drops the Lua state.
    pub fn flush(&mut self) {
        self.vm.discard();
        self.cache = HashMap::default();
        self.eviction_queue.clear();
        self.bytes = 0;
    }

    /// Returns the number of cached scripts.
    #[must_use]
    pub fn len(&self) -> usize {
        self.cache.len()
    }

    /// Returns whether the cache is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.cache.is_empty()
    }

    /// Returns the approximate size of the cached sources, in bytes.
    #[must_use]
    #[doc(hidden)]
    pub const fn cache_memory(&self) -> usize {
        self.bytes
    }

    /// Returns the memory used by the Lua state, in bytes.
    #[must_use]
    pub fn lua_memory(&self) -> usize {
        self.vm.memory()
    }
}
