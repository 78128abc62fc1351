//! Keeps the script cache and the function libraries within their part of the pool.

use shoal_keyspace::command::Group;
use shoal_script::{Libraries, Library, sha1_hex};

use super::functions::try_loading;
use super::meter::Vm;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Consumer, MAY_WRITE, OwnedRequest};
use crate::data_plane::clients::transactions::Transaction;

pub(super) const FULL: &str = "OOM Scripts and functions have filled their part of 'maxmemory-rss'. Use \
    SCRIPT FLUSH or FUNCTION DELETE";
/// The bytes that scripts and functions may hold in any budget.
const CACHE_MIN: u64 = 2 << 20;

/// Evicts the scripts of `EVAL` if the cache exceeds its limit, and tells the pool its size.
pub(crate) fn trim_cache(plane: &mut DataPlane) {
    let pool = &plane.dataset.budget.pool;
    if let Some(limit) = pool.lasting_limit().min(pool.limit(Consumer::Scripts))
        && !plane.executor.scripts.is_running()
    {
        shrink_to(plane, limit.max(CACHE_MIN), false);
    }
}

/// Makes room for `len` bytes of source that cannot be evicted later. Returns the bytes that the
/// cache then has left, or `None` if there is no limit.
///
/// # Errors
/// Returns the error reply if the source does not fit.
pub(super) fn admit_source(plane: &mut DataPlane, len: usize) -> Result<Option<u64>, &'static str> {
    let Some(limit) = plane.dataset.budget.pool.lasting_limit() else {
        return Ok(None);
    };
    // The sources of a transaction were admitted together, before its first write.
    if plane.dataset.command_room.has_written() {
        return Ok(None);
    }
    let limit = limit.max(CACHE_MIN);
    // The compiled code is about as large as the source.
    let goal = limit.checked_sub(2 * len as u64).ok_or(FULL)?;
    let held = shrink_to(plane, goal, true);
    (held <= goal).then(|| Some(limit - held)).ok_or(FULL)
}

/// Caches a script that the primary has cached, if it fits. A client that misses it loads it again.
pub(crate) fn add_from_host(plane: &mut DataPlane, text: &[u8], is_permanent: bool) {
    if let Ok(room) = admit_source(plane, text.len()) {
        Vm::Eval.limit_growth(plane, room);
        let (scripts, sha) = (&mut plane.executor.scripts.scripts, sha1_hex(text));
        let _ = match is_permanent {
            true => scripts.load(sha, text),
            false => scripts.load_evictable(sha, text).map(drop),
        };
    }
}

/// Makes room for all sources that a transaction is going to load.
///
/// # Errors
/// Returns the error text if they do not fit.
#[inline]
pub(crate) fn admit_queued_sources(
    plane: &mut DataPlane,
    client: ClientId,
    transaction: &Transaction,
) -> Result<(), &'static str> {
    let scripts = &plane.executor.scripts.scripts;
    let is_new = |request: &&OwnedRequest| match request.spec.name {
        "script|load" => {
            !scripts.is_permanent(&sha1_hex(request.args().get(2).unwrap_or_default()))
        }
        _ => loads_libraries(request),
    };
    let scripting =
        (transaction.commands()).filter(|request| request.spec.group == Group::Scripting);
    let sources = scripting.filter(is_new);
    let len: usize = sources.map(|request| request.request().len()).sum();
    if len == 0 {
        return Ok(());
    }
    // The memory of a single library is unknown, so any removal counts as that of all. The cache
    // then reaches at most twice its limit, because it admits nothing while it exceeds the limit.
    let libraries = &plane.dataset.functions.libraries;
    let mut before_sources = transaction.commands().take_while(|it| !is_new(it));
    let freed = match before_sources.any(|it| removes_any(it, libraries)) {
        true => libraries.cache_memory() + libraries.lua_memory(),
        false => 0,
    };
    let room = admit_source(plane, len.saturating_sub(freed / 2))?;
    let room = room.map(|room| room + freed as u64);
    let writes = (transaction.commands()).filter(|it| it.spec.flags.intersects(MAY_WRITE));
    // A lone write is still free to fail when it runs.
    match room.filter(|_| writes.count() > 1) {
        Some(room) => try_loading(
            plane,
            client,
            transaction.commands().filter(|it| loads_libraries(it)),
            room,
        ),
        None => Ok(()),
    }
}

fn removes_any(request: &OwnedRequest, libraries: &Libraries) -> bool {
    let is_named = |it: &Library| request.args().get(2) == Some(&it.name);
    match request.spec.name {
        "function|flush" => true,
        "function|delete" => libraries.iter().any(is_named),
        _ => false,
    }
}

fn loads_libraries(request: &OwnedRequest) -> bool {
    matches!(request.spec.name, "function|load" | "function|restore")
}

/// Frees garbage and evictable scripts to reach `goal` bytes, and returns the bytes that remain.
fn shrink_to(plane: &mut DataPlane, goal: u64, is_thorough: bool) -> u64 {
    let (scripts, libraries) = (
        &mut plane.executor.scripts.scripts,
        &plane.dataset.functions.libraries,
    );
    let goal = usize::try_from(goal).unwrap_or(usize::MAX);
    let functions = || libraries.cache_memory() + libraries.lua_memory();
    let mut held = scripts.cache_memory() + scripts.lua_memory() + functions();
    if held > goal {
        libraries.collect_garbage(is_thorough);
        plane.telemetry.stats.evicted_scripts +=
            scripts.trim(goal.saturating_sub(functions())) as u64;
        held = scripts.cache_memory() + scripts.lua_memory() + functions();
    }
    plane
        .dataset
        .budget
        .pool
        .set(Consumer::Scripts, held as u64);
    held as u64
}
