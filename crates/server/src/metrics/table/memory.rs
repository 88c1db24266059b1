//! Metrics of memory, and of the keys in it.

use super::{Labels, RECORD_NAME, Snapshot, Source, Value, rows};
use crate::metrics::figures::{Figures, more, ratio};
use engine::scripts::Kind;
use options::values::OptionValue;

const DB: Labels = &[("db", RECORD_NAME)];
/// Prometheus gets zeros for the empty databases whose index is below this.
const EMPTY_DATABASES_MAX: usize = 256;

pub(super) fn memory(source: Source, out: &mut Snapshot) {
    let Source { services, e, process, .. } = source;
    let f = Figures::of(services, e, process, source.census());
    let a = f.allocator;
    let total = *process.total_memory;
    let limit = e.config().maxmemory.get() as u64;
    let scripts = e.scripts();
    let [vm_evals, vm_functions] = [Kind::Scripts, Kind::Functions].map(|kind| scripts.vm_memory(kind) as u64);
    let functions = scripts.functions.memory() as u64;
    let cache = scripts.cache_memory() as u64;
    rows!(out,
        "used_memory" => f.used,
            Gauge "redis_memory_used_bytes": "Memory in use.";
        "used_memory_human" => Value::Human(f.used);
        "used_memory_rss" => f.resident,
            Gauge "redis_memory_used_rss_bytes": "Resident memory of the process.";
        "used_memory_rss_human" => Value::Human(f.resident);
        "used_memory_peak" => f.peak,
            Gauge "redis_memory_used_peak_bytes": "The most memory that was ever in use.";
        "used_memory_peak_human" => Value::Human(f.peak);
        "used_memory_peak_perc" => Value::Percent(100.0 * ratio(f.used, f.peak));
        "used_memory_overhead" => f.overhead(),
            Gauge "redis_memory_used_overhead_bytes": "Memory in use for other things than data.";
        "used_memory_startup" => f.startup,
            Gauge "redis_memory_used_startup_bytes": "Memory in use after the start, without data.";
        "used_memory_dataset" => f.dataset(),
            Gauge "redis_memory_used_dataset_bytes": "Memory in use for data.";
        "used_memory_dataset_perc" => Value::Percent(f.dataset_percentage());
        "allocator_allocated" => a.allocated,
            Gauge "redis_allocator_allocated_bytes": "Memory that the allocator has handed out.";
        "allocator_active" => a.active,
            Gauge "redis_allocator_active_bytes": "The allocator's pages that are at least partly in use.";
        "allocator_resident" => a.resident,
            Gauge "redis_allocator_resident_bytes": "Resident memory of the allocator.";
        "total_system_memory" => total,
            Gauge "redis_total_system_memory_bytes": "Memory of the machine.";
        "total_system_memory_human" => Value::Human(total);
        "used_memory_lua" => vm_evals,
            Gauge "redis_memory_used_lua_bytes": "Memory of the interpreter for EVAL.";
        "used_memory_vm_eval" => vm_evals,
            Gauge "redis_memory_used_vm_eval_bytes": "Memory of the interpreter for EVAL.";
        "used_memory_lua_human" => Value::Human(vm_evals);
        "used_memory_scripts_eval" => cache,
            Gauge "redis_memory_used_scripts_eval_bytes": "Memory of the script cache.";
        "number_of_cached_scripts" => scripts.cached(),
            Gauge "redis_number_of_cached_scripts": "Scripts in the cache.";
        "number_of_functions" => scripts.functions.functions(),
            Gauge "redis_number_of_functions": "Loaded functions.";
        "number_of_libraries" => scripts.functions.libraries().len(),
            Gauge "redis_number_of_libraries": "Loaded libraries of functions.";
        "used_memory_vm_functions" => vm_functions,
            Gauge "redis_memory_used_vm_functions_bytes": "Memory of the interpreter for functions.";
        "used_memory_vm_total" => vm_evals + vm_functions,
            Gauge "redis_memory_used_vm_total": "Memory of both interpreters, in bytes.";
        "used_memory_vm_total_human" => Value::Human(vm_evals + vm_functions);
        "used_memory_functions" => functions,
            Gauge "redis_memory_used_functions_bytes": "Memory of the sources of functions.";
        "used_memory_scripts" => cache + functions,
            Gauge "redis_memory_used_scripts_bytes": "Memory of the sources of scripts and functions.";
        "used_memory_scripts_human" => Value::Human(cache + functions);
        "maxmemory" => limit,
            Gauge "redis_memory_max_bytes": "The memory limit; 0 for none.";
        "maxmemory_human" => Value::Human(limit);
        "maxmemory_policy" => OptionValue::show(&e.config().maxmemory_policy);
        "allocator_frag_ratio" => Value::Fixed(ratio(a.active, a.allocated), 2),
            Gauge "redis_allocator_frag_ratio": "Active memory divided by allocated memory.";
        "allocator_frag_bytes" => more(a.active, a.allocated),
            Gauge "redis_allocator_frag_bytes": "Active memory less allocated memory.";
        "allocator_rss_ratio" => Value::Fixed(ratio(a.resident, a.active), 2),
            Gauge "redis_allocator_rss_ratio": "The allocator's resident memory divided by active memory.";
        "allocator_rss_bytes" => more(a.resident, a.active),
            Gauge "redis_allocator_rss_bytes": "The allocator's resident memory less active memory.";
        "rss_overhead_ratio" => Value::Fixed(ratio(f.resident, a.resident), 2);
        "rss_overhead_bytes" => more(f.resident, a.resident);
        "mem_fragmentation_ratio" => Value::Fixed(ratio(f.resident, f.used), 2),
            Gauge "redis_mem_fragmentation_ratio": "Resident memory divided by memory in use.";
        "mem_fragmentation_bytes" => more(f.resident, f.used),
            Gauge "redis_mem_fragmentation_bytes": "Resident memory less memory in use.";
        "mem_not_counted_for_evict" => e.core.exempt_bytes(),
            Gauge "redis_mem_not_counted_for_eviction_bytes": "Memory in use that does not count against the limit.";
        "mem_replication_backlog" => f.backlog,
            Gauge "redis_mem_replication_backlog_bytes": "Memory of the backlog.";
        "mem_total_replication_buffers" => services.membership.log().memory_bytes() as u64 + services.membership.replication_report(e.core.steady_ms()).stored_bytes,
            Gauge "redis_mem_total_replication_buffers_bytes": "The backlog and what slow replicas hold back, in memory or on disk.";
        "mem_clients_slaves" => f.replicas,
            Gauge "redis_mem_clients_slaves": "Memory for replicas, in bytes.";
        "mem_clients_normal" => f.clients,
            Gauge "redis_mem_clients_normal": "Memory for other clients, in bytes.";
        "mem_cluster_links" => source.services.mode.cluster().map_or(0, |driver| driver.links().memory_bytes()),
            Gauge "redis_mem_cluster_links_bytes": "Memory of the cluster bus.";
        "mem_aof_buffer" => 0,
            Gauge "redis_mem_aof_buffer_bytes": "Always 0: the append-only file reads the replication log.";
        "mem_allocator" => "jemalloc";
        "active_defrag_running" => services.defragmenter.percent(),
            Gauge "redis_active_defrag_running": "The percentage of the CPU that defragmentation may take now.";
        "lazyfree_pending_objects" => services.freer.counts.pending(),
            Gauge "redis_lazyfree_pending_objects": "Values that wait to be freed in the background.";
        "lazyfreed_objects" => services.freer.counts.freed(),
            Gauge "redis_lazyfreed_objects": "Values freed in the background.";
        "memory_ceiling" => process.container_limit.map_or(total, |limit| limit.min(total)),
            Gauge "rekindle_memory_ceiling_bytes": "Memory of the machine, or the limit of the container if that is lower.";
        "maxmemory_percent" => u64::from(e.config().maxmemory.percent().unwrap_or(0));
        "maxmemory_is_implied" => e.config().maxmemory.is_implied();
    );
}

pub(super) fn keyspace(Source { e, .. }: Source, out: &mut Snapshot) {
    let mut rng = base::rng::Rng::new(0);
    for (i, db) in e.store().keyspace.iter().enumerate() {
        let (keys, expires) = e.store().keyspace.visible_counts(i);
        if keys == 0 && !(out.is_for_prometheus() && i < EMPTY_DATABASES_MAX) {
            continue;
        }
        out.record("db", i, |out| {
            rows!(out,
                "keys" => keys,
                    Gauge "redis_db_keys" by DB: "Keys in a database.";
                "expires" => expires,
                    Gauge "redis_db_keys_expiring" by DB: "Keys with a TTL in a database.";
                "avg_ttl" => (!db.is_empty()).then(|| db.avg_ttl(e.store().now_ms, || rng.next_u64())),
                    Gauge "redis_db_avg_ttl_seconds" / 1e3 by DB: "Mean TTL of a sample of keys.";
                "subexpiry" => db.expiring_hashes();
            );
        });
    }
}
