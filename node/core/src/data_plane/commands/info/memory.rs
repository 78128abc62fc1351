//! `INFO memory`.

use shoal_config::info_fields::MAXMEMORY_EFFECTIVE;

use super::human;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Consumer, Lines, lines};
use crate::data_plane::commands::memory::{Overhead, ratio};
use crate::data_plane::services::{effective_limit, memory_usage};

pub(super) fn memory(plane: &DataPlane) -> Lines {
    let (overhead, memory_stats) = (Overhead::of(plane), plane.dataset.memory.allocator_stats());
    let system = plane.env.process.system_memory_bytes;
    let scripts = plane.executor.scripts.stats(&plane.dataset.functions);
    let (eval, fcall) = (scripts.eval_memory as u64, scripts.fcall_memory as u64);
    let cached = (scripts.scripts_memory + scripts.functions_memory) as u64;
    let max = plane.env.settings.maxmemory;

    let share = |a: u64, b: u64| format!("{:.2}", ratio(a, b));
    let more = |a: u64, b: u64| i128::from(a) - i128::from(b);
    let lazyfree = plane.keyspace.lazy_free_queue();
    let pool = &plane.dataset.budget.pool;
    let mut lines = lines! {
        "used_memory": overhead.used,
        "used_memory_human": human(overhead.used),
        "used_memory_rss": memory_stats.rss,
        "used_memory_rss_human": human(memory_stats.rss),
        "used_memory_peak": overhead.peak,
        "used_memory_peak_human": human(overhead.peak),
        "used_memory_peak_perc": format!("{:.2}%", overhead.peak_percent()),
        "used_memory_overhead": overhead.total,
        "used_memory_startup": overhead.startup,
        "used_memory_dataset": overhead.dataset(),
        "used_memory_dataset_perc": format!("{:.2}%", overhead.dataset_percent()),
        "allocator_allocated": memory_stats.allocated,
        "allocator_active": memory_stats.active,
        "allocator_resident": memory_stats.resident,
        "total_system_memory": system,
        "total_system_memory_human": human(system),
        "used_memory_lua": eval,
        "used_memory_vm_eval": eval,
        "used_memory_lua_human": human(eval),
        "used_memory_scripts_eval": scripts.scripts_memory,
        "number_of_cached_scripts": scripts.scripts,
        "number_of_functions": scripts.functions,
        "number_of_libraries": scripts.libraries,
        "used_memory_vm_functions": fcall,
        "used_memory_vm_total": eval + fcall,
        "used_memory_vm_total_human": human(eval + fcall),
        "used_memory_functions": scripts.functions_memory,
        "used_memory_scripts": cached,
        "used_memory_scripts_human": human(cached),
        "maxmemory": max,
        "maxmemory_human": human(max),
        "maxmemory_rss": plane.dataset.budget.size(),
        MAXMEMORY_EFFECTIVE: effective_limit(plane),
        "maxmemory_policy": plane.env.config.read(shoal_config::options::MAXMEMORY_POLICY),
        "allocator_frag_ratio": share(memory_stats.active, memory_stats.allocated),
        "allocator_frag_bytes": more(memory_stats.active, memory_stats.allocated),
        "allocator_rss_ratio": share(memory_stats.resident, memory_stats.active),
        "allocator_rss_bytes": more(memory_stats.resident, memory_stats.active),
        "rss_overhead_ratio": share(memory_stats.rss, memory_stats.resident),
        "rss_overhead_bytes": more(memory_stats.rss, memory_stats.resident),
        "mem_fragmentation_ratio": share(memory_stats.rss, overhead.used),
        "mem_fragmentation_bytes": more(memory_stats.rss, overhead.used),
        "mem_not_counted_for_evict": memory_usage(plane).not_counted_for_evict(),
        "mem_replication_backlog": overhead.backlog,
        "mem_total_replication_buffers": overhead.backlog + overhead.replicas,
        "mem_clients_slaves": overhead.replicas,
        "mem_clients_normal": overhead.clients,
        "mem_cluster_links": overhead.cluster_links,
        "mem_aof_buffer": plane.persistence.aof.buffered(),
        "mem_allocator": plane.env.process.allocator,
        "active_defrag_running": plane.dataset.defrag.effort(),
        "lazyfree_pending_objects": lazyfree.pending_objects(),
        "lazyfreed_objects": lazyfree.freed_objects(),
    };
    if let Some(size) = pool.capacity() {
        lines.extend(lines! {
            "mem_pool_size": size,
            "mem_pool_used": pool.total(),
            "mem_pool_claimed": pool.claimed(),
            "mem_pool_input": pool.held(Consumer::Input),
            "mem_pool_output": pool.held(Consumer::Output),
            "mem_pool_proxy": pool.held(Consumer::Proxy),
            "mem_pool_snapshot": pool.held(Consumer::Snapshot),
            "mem_pool_replicas": pool.held(Consumer::Replicas),
            "mem_pool_aof": pool.held(Consumer::Aof),
            "mem_pool_migration": pool.held(Consumer::Migration),
            "mem_pool_bus": pool.held(Consumer::Bus),
            "mem_pool_tracking": pool.held(Consumer::Tracking),
            "mem_pool_scripts": pool.held(Consumer::Scripts),
            "mem_pool_command": pool.held(Consumer::Command),
        });
    }
    lines
}
