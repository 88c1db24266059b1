//! The table of all options. Options that Redis or Valkey have and we need not are accepted and kept, so that files written for them
//! start Rekindle unchanged.
//!
//! A row is: the description for the manuals (one or two sentences), the field with its type and default, the names, when the option may
//! change, and its [`Support`]. Then, where they apply: the `unit` of a plain number, the [`Hook`] that applies a change,
//! and [`Mark`]s. The type gives the range.
//!
//! After a change, regenerate the reference: `cargo run -- manuals --update-page docs/reference/configuration.md`.

use super::addresses::{AnnouncedHost, SiteName, SourceAddress};
use super::facts::{Hook, Mark, NoEffect, Support, Topic};
use super::file_stem::FileStem;
use super::group::{Group, OwnMachine};
use super::missing::Missing;
use super::names::{Names, OptionNames};
use super::row::options;
use super::values::*;
use super::{Mutability, OptionSpec};
use base::group_name::GroupName;

type Count = Int<0, { i64::MAX }>;
type Natural = Int<0, { i32::MAX as i64 }>;
type Size = Bytes<0, { i64::MAX }>;
type Port = Int<0, 65535>;
type Any = Int<{ i64::MIN }, { i64::MAX }>;

const MB: i64 = 1 << 20;
/// The default of `lua-memory-limit`.
pub(crate) const LUA_MEMORY_BYTES: i64 = 512 * MB;

options! {
    /// Whether RDB files end with a checksum, and whether it is verified when one is loaded.
    rdbchecksum: bool = true, "rdbchecksum", Fixed, Works(Snapshots);
    /// Whether the process detaches from the terminal and runs in the background. It is ignored under a supervisor (see `supervised`).
    daemonize: bool = false, "daemonize", Fixed, Works(Process), marks [Sentinel];
    /// Whether I/O threads also read requests.
    io_threads_do_reads: bool = false, "io-threads-do-reads", Live, NoEffect(FixedIo);
    /// Whether the log starts with a banner of several lines that names the version, port and process id.
    always_show_logo: bool = false, "always-show-logo", Fixed, Works(Logging);
    /// While the default user needs no password, refuse all clients except those on the loopback interface or the Unix socket.
    protected_mode: bool = true, "protected-mode", Live, Works(Access), marks [Sentinel];
    /// Whether strings are compressed with LZF in RDB files and `DUMP` payloads; Valkey's `lzf`, `lz4` and `zstd` mean
    /// `yes`. Full syncs obey it too, unless a Rekindle replica has free disk space for four times the data.
    rdbcompression: RdbCompression = RdbCompression::Yes, "rdbcompression", Live, Works(Snapshots);
    /// Whether a replica deletes the file of a full sync instead of keeping it as its RDB file. It applies only with `save ""` and `appendonly no`.
    rdb_del_sync_files: bool = false, "rdb-del-sync-files", Live, Works(Replication);
    /// Whether idle time is spent on resizing hash tables.
    activerehashing: bool = true, "activerehashing", Live, NoEffect(NoRehashing);
    /// Whether writes get `MISCONF` from a failed background save until a save succeeds. It applies only while `save` has save points.
    stop_writes_on_bgsave_error: bool = true, "stop-writes-on-bgsave-error", Live, Works(Snapshots);
    /// Whether the process changes the title that `ps` shows to `proc-title-template`.
    set_proc_title: bool = true, "set-proc-title", Fixed, Works(Process), marks [Sentinel];
    /// Whether background work runs more often when there are many clients.
    dynamic_hz: bool = true, "dynamic-hz", Live, NoEffect(NoTick);
    /// Whether replicas and the append-only file get `UNLINK` (`yes`) or `DEL` for an evicted key. Big values are freed on another thread either
    /// way.
    lazyfree_lazy_eviction: bool = true, "lazyfree-lazy-eviction", Live, Works(Memory), marks [Shared];
    /// Whether replicas and the append-only file get `UNLINK` (`yes`) or `DEL` for an expired key. Big values are freed on another thread either
    /// way.
    lazyfree_lazy_expire: bool = true, "lazyfree-lazy-expire", Live, Works(Memory), marks [Shared];
    /// Whether replicas and the append-only file get `UNLINK` (`yes`) or `DEL` when a command such as `RESTORE` removes a key as a side effect. Big
    /// values are freed on another thread either way.
    lazyfree_lazy_server_del: bool = true, "lazyfree-lazy-server-del", Live, Works(Memory), marks [Shared];
    /// Whether `DEL` frees values in the background.
    lazyfree_lazy_user_del: bool = true, "lazyfree-lazy-user-del", Live, NoEffect(AlwaysLazy);
    /// Whether `FLUSHDB` and `FLUSHALL` free data in the background.
    lazyfree_lazy_user_flush: bool = true, "lazyfree-lazy-user-flush", Live, NoEffect(AlwaysLazy);
    /// Whether TCP may merge small packets to replicas that attach from now on. That saves bandwidth and adds lag.
    repl_disable_tcp_nodelay: bool = false, "repl-disable-tcp-nodelay", Live, Works(Replication);
    /// Whether a full sync streams the snapshot straight to the replica. With `no` it goes through a temporary file.
    repl_diskless_sync: bool = true, "repl-diskless-sync", Live, Works(Replication);
    /// Whether a rewrite syncs the new base file piece by piece, which avoids one long sync at the end.
    aof_rewrite_incremental_fsync: bool = true, "aof-rewrite-incremental-fsync", Live, Works(AppendOnly);
    /// Whether `appendfsync` counts as `no` during rewrites and background saves. A power loss can then take more writes.
    no_appendfsync_on_rewrite: bool = false, "no-appendfsync-on-rewrite", Live, Works(AppendOnly);
    /// Whether a cluster stops serving while a slot has no owner.
    cluster_require_full_coverage: bool = true, "cluster-require-full-coverage", Live, Works(Cluster), hook Cluster, marks [Shared];
    /// Whether a save syncs the RDB file piece by piece, which avoids one long sync at the end.
    rdb_save_incremental_fsync: bool = true, "rdb-save-incremental-fsync", Live, Works(Snapshots);
    /// Whether the server starts when the last command of the file is incomplete. The torn bytes are moved to a side file.
    aof_load_truncated: bool = true, "aof-load-truncated", Live, Works(AppendOnly);
    /// Whether the append-only file is refused on a file system without locks. With `no`, nothing keeps a second server from the same files there.
    aof_require_lock: bool = true, "aof-require-lock", Fixed, Works(AppendOnly), marks [Own];
    /// Whether comment lines are written ahead of the appends to the append-only file.
    aof_padding: bool = false, "aof-padding", Live, NoEffect(NoPadding), marks [Own];
    /// Whether a rewrite stores the base in the RDB format. With `no` it stores commands, which are slower to load.
    aof_use_rdb_preamble: bool = true, "aof-use-rdb-preamble", Live, Works(AppendOnly);
    /// Whether the file records when writes happened, to the second. `rekindle restore --to` needs that.
    aof_timestamp_enabled: bool = false, "aof-timestamp-enabled", Live, Works(AppendOnly);
    /// Whether a cluster replica abstains from automatic failover. With `if-empty` it abstains only until it has received its primary's data.
    cluster_replica_no_failover: NoFailover = NoFailover::No, "cluster-replica-no-failover" | "cluster-slave-no-failover", Live, Works(Cluster), hook Cluster;
    /// Whether a replica frees its old data in the background at a full sync.
    replica_lazy_flush: bool = false, "replica-lazy-flush" | "slave-lazy-flush", Live, NoEffect(AlwaysLazy);
    /// Whether a replica serves its data while the link to its primary is down. With `no`, data commands get `MASTERDOWN`.
    replica_serve_stale_data: bool = true, "replica-serve-stale-data" | "slave-serve-stale-data", Live, Works(Replication), marks [Shared];
    /// Whether a replica refuses writes from its own clients. Such writes are not replicated, and a full sync discards them.
    replica_read_only: bool = true, "replica-read-only" | "slave-read-only", Live, Works(Replication);
    /// Whether a replica leaves eviction to its primary. With `no` it evicts by itself, and its data can differ.
    replica_ignore_maxmemory: bool = true, "replica-ignore-maxmemory" | "slave-ignore-maxmemory", Live, Works(Memory);
    /// Whether the allocator returns unused memory to the system from threads of its own.
    jemalloc_bg_thread: bool = true, "jemalloc-bg-thread", Live, Works(Memory), hook Allocator;
    /// Whether the server moves data in the background to reduce fragmentation, once both `active-defrag-ignore-bytes` and
    /// `active-defrag-threshold-lower` are reached.
    activedefrag: bool = false, "activedefrag", Live, Works(Defragmentation);
    /// Whether log lines also go to syslog.
    syslog_enabled: bool = false, "syslog-enabled", Fixed, Works(Logging), marks [Sentinel];
    /// Whether the server is a node of a cluster, which serves only the keys of its own hash slots. It cannot be combined with `replicaof` or
    /// `primary-port`.
    cluster_enabled: bool = false, "cluster-enabled", Fixed, Works(Cluster);
    /// Whether every write is appended to a file, from which the next start loads the data. Turning it on at run time writes the current data as
    /// the base first.
    appendonly: bool = false, "appendonly", Live, Works(AppendOnly), hook AppendOnly, marks [NotWhileLoading];
    /// Whether replicas can also resume from the append-only file when the backlog in memory does not reach back far enough. It needs `appendonly
    /// yes`, and `auto` means `yes` on the members of a commit quorum.
    repl_backlog_disk: BacklogDisk = BacklogDisk::Auto, "repl-backlog-disk", Live, Works(Replication), marks [Own];
    /// Whether a node serves reads while its cluster is down.
    cluster_allow_reads_when_down: bool = false, "cluster-allow-reads-when-down", Live, Works(Cluster), hook Cluster, marks [Shared];
    /// Whether a node serves sharded Pub/Sub while its cluster is down.
    cluster_allow_pubsubshard_when_down: bool = true, "cluster-allow-pubsubshard-when-down", Live, Works(Cluster), hook Cluster, marks [Shared];
    /// Whether a crash writes a report with the stacks of all threads to the log.
    crash_log_enabled: bool = true, "crash-log-enabled", Live, Works(Logging), hook CrashLog, marks [Sentinel];
    /// Whether a crash report includes a test of the memory.
    crash_memcheck_enabled: bool = true, "crash-memcheck-enabled", Live, NoEffect(FixedCrashes);
    /// Whether a panic exits instead of aborting.
    use_exit_on_panic: bool = false, "use-exit-on-panic", Hidden, NoEffect(FixedCrashes);
    /// Whether the process turns transparent huge pages off, whatever the kernel's setting. With `no` the data is kept in huge pages where the
    /// kernel allows it, which saves CPU time on large data sets and takes more resident memory.
    disable_thp: bool = true, "disable-thp", Fixed, Works(Memory);
    /// Whether cluster replicas move to primaries that have none.
    cluster_allow_replica_migration: bool = true, "cluster-allow-replica-migration", Live, Works(Cluster), hook Cluster;
    /// Whether sentinels include this replica in the list that they give to clients. It can be promoted either way.
    replica_announced: bool = true, "replica-announced" | "slave-announced", Live, Works(Failover);
    /// Whether each command's latencies are kept in a histogram, for `LATENCY HISTOGRAM` and `INFO latencystats`.
    latency_tracking: bool = true, "latency-tracking", Live, Works(Monitoring), marks [Shared];
    /// Whether files that a rewrite has replaced are kept, so that `rekindle restore --to` can reach further back.
    aof_disable_auto_gc: bool = false, "aof-disable-auto-gc", Hidden, Works(AppendOnly), hook AofHistory;
    /// Whether a replica keeps applying writes that it cannot store on disk.
    replica_ignore_disk_write_errors: bool = false, "replica-ignore-disk-write-errors", Live, NoEffect(ReplicasContinue);
    /// Whether extra assertions are checked.
    enable_debug_assert: bool = false, "enable-debug-assert", Hidden, NoEffect(FixedCrashes);
    /// Whether the log shows `*redacted*` in place of key names, values, arguments and the names of clients and their users. What `redis.log` and
    /// `DEBUG LOG` are given is written unchanged.
    hide_user_data_from_log: bool = true, "hide-user-data-from-log", Live, Works(Logging), hook UserData, marks [Sentinel];
    /// Whether a full sync uses a second connection, in Valkey's way.
    dual_channel_replication_enabled: bool = false, "dual-channel-replication-enabled", Live, NoEffect(OneChannel);
    /// Whether Valkey calls itself Redis in replies.
    extended_redis_compatibility: bool = false, "extended-redis-compatibility", Live, NoEffect(AlwaysRedis);
    /// Whether expiry and eviction pause while a tool imports data.
    import_mode: bool = false, "import-mode", Live, Lacks(ImportMode);
    /// Whether clients may connect with Multipath TCP.
    mptcp: bool = false, "mptcp", Fixed, NoEffect(NoMultipath);
    /// Whether a replica connects with Multipath TCP.
    repl_mptcp: bool = false, "repl-mptcp", Fixed, NoEffect(NoMultipath);
    /// What `CLUSTER SLOT-STATS` reports besides keys: CPU time (`cpu`), network bytes (`net`) or both (`yes`). `mem` has no effect.
    cluster_slot_stats_enabled: SlotStats = SlotStats::default(), "cluster-slot-stats-enabled", Live, Works(Cluster);
    /// Whether I/O threads stay active without load.
    io_threads_always_active: bool = false, "io-threads-always-active", Hidden, NoEffect(FixedIo);
    /// Whether scripts get Lua functions that Redis has withdrawn.
    lua_enable_deprecated_api: bool = false, "lua-enable-deprecated-api", FixedHidden, NoEffect(FixedSandbox);
    /// Whether scripts get Lua functions that Valkey has withdrawn.
    lua_enable_insecure_api: bool = false, "lua-enable-insecure-api", Hidden, NoEffect(FixedSandbox);
    /// Whether a full sync uses a second connection, in Redis's way.
    repl_rdb_channel: bool = false, "repl-rdb-channel", Hidden, NoEffect(OneChannel);
    /// Whether histograms of the memory of keys are kept.
    key_memory_histograms: bool = false, "key-memory-histograms", Live, NoEffect(NoSuchStatistics);
    /// Whether commands on vector sets stay on the main thread.
    vset_force_single_threaded_execution: bool = false, "vset-force-single-threaded-execution", Live, NoEffect(NoSuchType);
    /// Whether the server speaks the Gopher protocol.
    gopher_enabled: bool = false, "gopher-enabled", Hidden, Lacks(Gopher);
    /// A file of `user` lines, read at the start and by `ACL LOAD`, and written by `ACL SAVE`. It cannot be combined with `user` lines in the
    /// configuration.
    aclfile: Text = "".into(), "aclfile", Fixed, Works(Access), marks [Sentinel];
    /// The path of a Unix socket to listen on; empty for none.
    unixsocket: Text = "".into(), "unixsocket", Fixed, Works(Network), marks [Sentinel];
    /// The group that owns the Unix socket; empty leaves it as it is created.
    unixsocketgroup: Text = "".into(), "unixsocketgroup", Fixed, Works(Network), marks [Sentinel];
    /// A file that holds the process id while the process runs. If it is empty, only a daemon writes one, in `/var/run`.
    pidfile: Text = "".into(), "pidfile", Fixed, Works(Process), marks [Sentinel];
    /// The address or host name that a replica reports to its primary, for use behind NAT. If it is empty, the primary uses the address of the
    /// connection.
    replica_announce_ip: Text = "".into(), "replica-announce-ip" | "slave-announce-ip", Live, Works(Replication);
    /// The ACL user that a replica logs in as on its primary; empty for the default user.
    primaryuser: Text = "".into(), "masteruser" | "primaryuser", Secret, Works(Replication), hook PrimaryLink, marks [PrimaryLogin];
    /// The password that a replica gives to its primary. Set it on primaries too, since a failover turns them into replicas.
    primaryauth: Text = "".into(), "masterauth" | "primaryauth", Secret, Works(Replication), hook PrimaryLink, marks [PrimaryLogin];
    /// A file that holds the password in place of `masterauth`. It is read at each login, and open links log in again when it changes.
    primaryauth_file: Text = "".into(), "masterauth-file" | "primaryauth-file", Live, Works(Replication), hook PrimaryLink, marks [Own, Protected, PrimaryLogin];
    /// The address that a node announces to its cluster: an IP address, or a host name of at most 45 characters.
    cluster_announce_ip: Text = "".into(), "cluster-announce-ip", Live, Works(Cluster), hook Cluster;
    /// The host name that a node announces to its cluster.
    cluster_announce_hostname: AnnouncedHost = AnnouncedHost::default(), "cluster-announce-hostname", Live, Works(Cluster), hook Cluster;
    /// A readable name of a node, for logs.
    cluster_announce_human_nodename: Text = "".into(), "cluster-announce-human-nodename", Live, Works(Cluster), hook Cluster;
    /// The IPv4 address that a node announces to clients.
    cluster_announce_client_ipv4: Text = "".into(), "cluster-announce-client-ipv4", Live, Works(Cluster), hook Cluster;
    /// The IPv6 address that a node announces to clients.
    cluster_announce_client_ipv6: Text = "".into(), "cluster-announce-client-ipv6", Live, Works(Cluster), hook Cluster;
    /// The zone of this server. A commit quorum spreads its voters over the zones, links within a zone are not compressed, and a cluster
    /// reports it to clients.
    availability_zone: Text = "".into(), "availability-zone", Live, Works(Replication), hook Cluster;
    /// A label that tests attach to a server.
    debug_context: Text = "".into(), "debug-context", Hidden, NoEffect(NotReported);
    /// Servers with the same seed, build and kind of processor scan their keys in the same order, so a cursor of one works on the other.
    /// Choose a secret one, since a client that knows it can make keys collide.
    hash_seed: Text = "".into(), "hash-seed", Fixed, Works(Data);
    /// The addresses to listen on for RDMA.
    rdma_bind: Words = Words(Vec::new()), "rdma-bind", Fixed, Lacks(Rdma);
    /// The file in which a node keeps the state of its cluster.
    cluster_config_file: Text = "nodes.conf".into(), "cluster-config-file", Fixed, Works(Cluster);
    /// The program name on lines that go to syslog.
    syslog_ident: Text = "redis".into(), "syslog-ident", Fixed, Works(Logging), marks [Sentinel];
    /// The name of the RDB file in `dir`. If it is empty, no file is loaded and saves fail.
    dbfilename: FileName<true> = FileName("dump.rdb".into()), "dbfilename", Live, Works(Snapshots), marks [Protected, NotWhileLoading];
    /// The stem of the names of the manifest, the base and the incremental files.
    appendfilename: FileStem = FileStem("appendonly.aof".into()), "appendfilename", Fixed, Works(AppendOnly);
    /// The directory in `dir` that holds the parts of the append-only file.
    appenddirname: FileName = FileName("appendonlydir".into()), "appenddirname", Fixed, Works(AppendOnly);
    /// The processors that the event loop runs on, such as `0-3,6` or `0-7:2`; empty for all. Threads without a list of their own inherit it.
    server_cpulist: Text = "".into(), "server-cpulist" | "server_cpulist", Fixed, Works(Process);
    /// The processors for the threads that free values, sync the append-only file and run big reads, written as for `server-cpulist`.
    bio_cpulist: Text = "".into(), "bio-cpulist" | "bio_cpulist", Fixed, Works(Process);
    /// The processors for the thread that rewrites the append-only file, written as for `server-cpulist`.
    aof_rewrite_cpulist: Text = "".into(), "aof-rewrite-cpulist" | "aof_rewrite_cpulist", Fixed, Works(Process);
    /// The processors for the thread of a background save, written as for `server-cpulist`.
    bgsave_cpulist: Text = "".into(), "bgsave-cpulist" | "bgsave_cpulist", Fixed, Works(Process);
    /// Which warnings about kernel bugs in forks do not stop the start.
    ignore_warnings: Text = "".into(), "ignore-warnings", Live, NoEffect(NoFork);
    /// The title that `ps` shows. It can use `{title}`, `{listen-addr}`, `{server-mode}`, `{port}`, `{tls-port}`, `{unixsocket}` and
    /// `{config-file}`.
    proc_title_template: TitleTemplate = TitleTemplate("{title} {listen-addr} {server-mode}".into()), "proc-title-template", Live, Works(Process), hook Title, marks [Sentinel];
    /// The local address from which a server or a sentinel connects to others, except for `MIGRATE`. Empty lets the kernel choose.
    bind_source_addr: SourceAddress = SourceAddress(None), "bind-source-addr", Live, Works(Replication), marks [Sentinel];
    /// The log file; empty for the standard output. It is opened for each line, so it can be rotated without a signal.
    logfile: Text = "".into(), "logfile", Fixed, Works(Logging), marks [Sentinel];
    /// The password of the default user; empty for none. A `user default` line overrides it.
    requirepass: Text = "".into(), "requirepass", Secret, Works(Access), hook Password, marks [Sentinel];
    /// Whether the group shares its users: a change on the primary reaches every replica that has this option, and such a replica refuses changes. Data files then hold the hashes of passwords.
    replicate_acl: bool = false, "replicate-acl", Live, Works(Access), marks [Own];
    /// The users that belong to this server alone under `replicate-acl`. They are never sent or overwritten.
    replicate_acl_local: Names = Names(Vec::new()), "replicate-acl-local", Live, Works(Access), marks [Own];
    /// While the user `default` is off, a login as `default` or with only a password means this user, if it has a password.
    auth_fallback_user: Text = Text::default(), "auth-fallback-user", Live, Works(Access), marks [Own, Shared];
    /// Whether the group shares the options that describe the service: `CONFIG SET` on the primary reaches every replica that has this option, and wins over its file.
    replicate_config: bool = false, "replicate-config", Live, Works(Replication), marks [Own];
    /// The options that belong to this server alone under `replicate-config`, such as `maxmemory` of a shard of another size. They are never sent or overwritten.
    replicate_config_local: OptionNames = OptionNames(Vec::new()), "replicate-config-local", Live, Works(Replication), marks [Own];
    /// Whether the shards of a cluster share their libraries of functions: a change on one primary reaches every primary that has this option.
    replicate_functions: bool = false, "replicate-functions", Live, Works(Cluster), marks [Own];
    /// The locale by which strings are sorted.
    locale_collate: Text = "".into(), "locale-collate", Live, NoEffect(NoLocale);
    /// Which supervisor is notified of the start, and with systemd of the stop. `auto` chooses by the variables `NOTIFY_SOCKET` and `UPSTART_JOB`.
    supervised: Supervised = Supervised::No, "supervised", Fixed, Works(Process), marks [Sentinel];
    /// The facility of lines that go to syslog.
    syslog_facility: SyslogFacility = SyslogFacility::Local0, "syslog-facility", Fixed, Works(Logging), marks [Sentinel];
    /// How a replica with data takes a full sync: `disabled` and `on-empty-db` go through a file, and `swapdb` holds both data sets in memory.
    /// `flush-before-load` and `flushdb` drop the old data first.
    repl_diskless_load: DisklessLoad = DisklessLoad::Disabled, "repl-diskless-load", Live, Works(Replication);
    /// Whether a full sync that no operator asked for first saves the replica's data to a file, if the primary may lack some of it, and
    /// whether a cluster node saves the keys of a lost slot. `auto` does so on a server with save points or `appendonly yes`.
    repl_keep_replaced: KeepReplaced = KeepReplaced::Auto, "repl-keep-replaced", Live, Works(Replication), hook PrimaryLink, marks [Own];
    /// Whether the stream and diskless full syncs are compressed with zstd, with `sites` only between two sites; Valkey's `lz4` and Redis's
    /// levels from 1 mean `yes`. Both ends of a link need it, and must not name the same `availability-zone`.
    repl_compression: ReplCompression = ReplCompression::No, "repl-compression", Live, Works(Replication), marks [Own, Shared];
    /// How many files of `repl-keep-replaced` stay. Each is as large as a snapshot.
    repl_keep_replaced_files: Int<2, 1000> = Int(3), "repl-keep-replaced-files", Live, Works(Replication), unit "files", marks [Own];
    /// The lowest level that is logged. `verbose` adds connections and failed TLS handshakes.
    loglevel: LogLevel = LogLevel::Notice, "loglevel", Live, Works(Logging), hook LogLevel, marks [Sentinel];
    /// Which keys are evicted at `maxmemory`: among all or only those with an expiry (`volatile`), the least recently used (`lru`), least
    /// frequently used (`lfu`), least recently modified (`lrm`), soonest to expire (`ttl`) or random ones. `noeviction` refuses writes that need
    /// memory instead.
    maxmemory_policy: MaxMemoryPolicy = MaxMemoryPolicy::NoEviction, "maxmemory-policy", Live, Works(Memory), hook MaxMemory, marks [Shared];
    /// When the file is synced: before each write is acknowledged (`always`), once a second, or when the kernel chooses (`no`). A power loss takes
    /// at most two seconds of writes under `everysec`.
    appendfsync: AppendFsync = AppendFsync::EverySec, "appendfsync", Live, Works(AppendOnly);
    /// Whether the server sets its score for the kernel's out-of-memory killer from `oom-score-adj-values`. `yes` and `relative` add to the score
    /// it started with, and `absolute` replaces it.
    oom_score_adj: OomScoreAdj = OomScoreAdj::No, "oom-score-adj", Live, Works(Process), hook OomScore;
    /// Whether a new user may use all Pub/Sub channels or none.
    acl_pubsub_default: AclPubsubDefault = AclPubsubDefault::ResetChannels, "acl-pubsub-default", Live, Works(Access), marks [Sentinel, Shared];
    /// Whether RDB files and `RESTORE` payloads are checked in depth.
    sanitize_dump_payload: Sanitize = Sanitize::No, "sanitize-dump-payload", Live, NoEffect(AlwaysChecked);
    /// Whether redirections name an address or a host.
    cluster_preferred_endpoint_type: EndpointType = EndpointType::Ip, "cluster-preferred-endpoint-type", Live, Works(Cluster), hook Cluster;
    /// What a replica does when a write from its primary fails: take a full sync (`resync`, Rekindle's own value), skip the write (`ignore`) or
    /// exit (both `panic` values). `ignore` also lets a start skip failing commands in the append-only file.
    propagation_error_behavior: PropagationError = PropagationError::Resync, "propagation-error-behavior", Live, Works(Replication), hook PrimaryLink;
    /// Who may change `dir` and `dbfilename` with `CONFIG SET`: nobody, everybody, or only `local` clients (loopback and Unix socket).
    enable_protected_configs: Protected = Protected::No, "enable-protected-configs", Fixed, Works(Access);
    /// Who may run `DEBUG`: nobody, everybody, or only `local` clients (loopback and Unix socket).
    enable_debug_command: Protected = Protected::No, "enable-debug-command", Fixed, Works(Access);
    /// Who may load modules.
    enable_module_command: Protected = Protected::No, "enable-module-command", Fixed, NoEffect(NoModules);
    /// How the process waits for its sockets. `auto` takes io_uring and falls back to epoll where that is forbidden, as in many containers;
    /// `io_uring` refuses to start without it.
    io_backend: IoBackend = IoBackend::Auto, "io-backend", FixedHidden, Works(Network), marks [Own, Sentinel];
    /// Whose format RDB files, `DUMP` and `MIGRATE` use where servers differ: for hash fields with an expiry, and for stream values of 16,378 bytes.
    /// All formats are always read.
    rdb_dialect: RdbDialect = RdbDialect::Redis, "rdb-dialect", Live, Works(Snapshots), marks [Own];
    /// What a setting that asks for a missing feature, such as `loadmodule`, does to the start. `refuse` stops it, and `warn` logs a
    /// warning and starts without the feature.
    unsupported_options: Unsupported = Unsupported::Refuse, "unsupported-options", Fixed, Works(Process), marks [Own, Sentinel];
    /// Whether files of an unknown RDB version are tried.
    rdb_version_check: RdbVersionCheck = RdbVersionCheck::Strict, "rdb-version-check", Live, NoEffect(AlwaysChecked);
    /// The layout of log lines.
    log_format: LogFormat = LogFormat::Legacy, "log-format", Live, NoEffect(OneLogFormat);
    /// The layout of the time in log lines.
    log_timestamp_format: LogTimestampFormat = LogTimestampFormat::Legacy, "log-timestamp-format", Live, NoEffect(OneLogFormat);
    /// What a node does when it cannot save the state of its cluster.
    cluster_config_save_behavior: ClusterConfigSave = ClusterConfigSave::Sync, "cluster-config-save-behavior", Live, NoEffect(NodesContinue);
    /// How SIGINT stops the server, in the words of `shutdown-on-sigterm`.
    shutdown_on_sigint: ShutdownMode = ShutdownMode::default(), "shutdown-on-sigint", Live, Works(Process);
    /// How SIGTERM stops the server: `save` and `nosave` override the save points, `now` does not wait for replicas, and `force` ignores a failed
    /// save. With `failover`, Rekindle's own word, a primary first hands its role to a replica; `safe` has no effect.
    shutdown_on_sigterm: ShutdownMode = ShutdownMode::default(), "shutdown-on-sigterm", Live, Works(Process);
    /// How many databases `SELECT` can choose from. Each takes a little memory from the start.
    databases: Int<1, 65536> = Int(16), "databases", Fixed, Works(Data), unit "databases";
    /// The TCP port for connections without TLS; 0 for none.
    port: Port = Int(6379), "port", Live, Works(Network), hook Port, marks [Sentinel];
    /// The TCP port for TLS connections; 0 for none. It needs `tls-cert-file` and `tls-key-file`.
    tls_port: Port = Int(0), "tls-port", Live, Works(Tls), hook TlsPort, marks [Sentinel];
    /// How many threads serve clients, including the one that runs all commands. The others receive, decrypt, parse and send, and each needs
    /// a core of its own.
    io_threads: Int<1, 128> = Int(1), "io-threads", Fixed, Works(Network), unit "threads";
    /// How much the file must grow, relative to its size after the last rewrite, to be rewritten automatically; 0 for never.
    /// Unless it is set, a member of a commit quorum with more than 1 GB also rewrites at 25 % when that is cheap.
    auto_aof_rewrite_percentage: Natural = Int(100), "auto-aof-rewrite-percentage", Live, Works(AppendOnly), unit "percent";
    /// How long a cluster replica may have been without its primary and still take over. 0 is no limit.
    cluster_replica_validity_factor: Natural = Int(10), "cluster-replica-validity-factor" | "cluster-slave-validity-factor", Live, Works(Cluster), unit "node timeouts", hook Cluster, marks [Shared];
    /// The size of a list's chunks: a positive number counts elements, and -1 to -5 mean 4, 8, 16, 32 and 64 KiB.
    list_max_listpack_size: Int<{ i32::MIN as i64 }, { i32::MAX as i64 }> = Int(-2), "list-max-listpack-size" | "list-max-ziplist-size", Live, Works(Data), marks [Shared];
    /// How long a new client's connection may be silent before TCP probes the peer; 0 for never.
    tcp_keepalive: Natural = Int(300), "tcp-keepalive", Live, Works(Network), unit "seconds", marks [Sentinel, Shared];
    /// How many replicas a primary keeps before one moves to another.
    cluster_migration_barrier: Natural = Int(1), "cluster-migration-barrier", Live, Works(Cluster), unit "replicas", hook Cluster;
    /// The share of the event loop's time that defragmentation takes at `active-defrag-threshold-lower`.
    active_defrag_cycle_min: Int<1, 99> = Int(1), "active-defrag-cycle-min", Live, Works(Defragmentation), unit "percent";
    /// The share of the event loop's time that defragmentation takes from `active-defrag-threshold-upper` on.
    active_defrag_cycle_max: Int<1, 99> = Int(25), "active-defrag-cycle-max", Live, Works(Defragmentation), unit "percent";
    /// How long one slice of defragmentation keeps clients waiting.
    active_defrag_cycle_us: Int<0, 100_000> = Int(500), "active-defrag-cycle-us", Live, Works(Defragmentation), unit "microseconds";
    /// The wasted memory, relative to the allocated memory, at which defragmentation starts.
    active_defrag_threshold_lower: Int<0, 1000> = Int(10), "active-defrag-threshold-lower", Live, Works(Defragmentation), unit "percent";
    /// The wasted memory, relative to the allocated memory, at which defragmentation works hardest.
    active_defrag_threshold_upper: Int<0, 1000> = Int(100), "active-defrag-threshold-upper", Live, Works(Defragmentation), unit "percent";
    /// How slowly a key's access counter grows under the `lfu` policies. A higher factor tells very hot keys apart better.
    lfu_log_factor: Natural = Int(10), "lfu-log-factor", Live, Works(Memory), marks [Shared];
    /// The idle time that lowers a key's access counter by one under the `lfu` policies; 0 for never.
    lfu_decay_time: Natural = Int(1), "lfu-decay-time", Live, Works(Memory), unit "minutes", marks [Shared];
    /// This replica's rank when sentinels or `FAILOVER` choose a new primary. Lower numbers come first, and 0 is never chosen.
    replica_priority: Natural = Int(100), "replica-priority" | "slave-priority", Live, Works(Failover);
    /// How long a diskless full sync waits for more replicas to share it. Syncs can run side by side, so no delay is needed.
    repl_diskless_sync_delay: Natural = Int(0), "repl-diskless-sync-delay", Live, Works(Replication), unit "seconds";
    /// How many keys are sampled to find one to evict. More is more exact and slower, and values above 64 count as 64.
    maxmemory_samples: Int<1, { i32::MAX as i64 }> = Int(5), "maxmemory-samples", Live, Works(Memory), unit "keys", marks [Shared];
    /// The nice value of new threads that save, rewrite, or send or receive a full sync. A higher one favours clients on busy processors, and makes
    /// that work take longer.
    background_nice: Int<0, 19> = Int(0), "background-nice", Live, Works(Process), marks [Own];
    /// A read such as `KEYS` or `HGETALL` runs on a worker thread if it would visit more elements than this. With 0 every read runs on the
    /// event loop.
    big_read_threshold: Count = Int(20_000), "big-read-threshold", Live, Works(Process), unit "elements", marks [Own];
    /// The memory that the interpreter of scripts may use, and separately that of all function libraries together; `maxmemory` counts neither.
    /// Beyond it a script fails with `not enough memory`.
    lua_memory_limit: Bytes<{ 4 * MB }, { 1 << 40 }> = Bytes(LUA_MEMORY_BYTES), "lua-memory-limit", Live, Works(Scripts), marks [Own, Shared];
    /// How long a script or function may run before it is killed; 0 sets no limit. If it has written, a member of a commit
    /// quorum restarts from its append-only file instead, and any other server lets it run on.
    script_time_limit: Count = Int(0), "script-time-limit", Live, Works(Scripts), unit "milliseconds", marks [Own, Shared];
    /// The share of time that writes may wait for a replica which has used over half of the lag that it may have, so that it is not cut
    /// off; 0 for none. A replica that has read nothing for a second is not waited for.
    repl_backpressure: Int<0, 90> = Int(50), "repl-backpressure", Live, Works(Replication), unit "percent", marks [Own];
    /// How long eviction may run before clients are served again: half a millisecond at 10, 15 % more for each step above, and without limit at
    /// 100.
    maxmemory_eviction_tenacity: Int<0, 100> = Int(10), "maxmemory-eviction-tenacity", Live, Works(Memory), marks [Shared];
    /// How long a client may be idle before it is closed; 0 for no limit. Replicas, monitors, subscribers and blocked clients are exempt.
    timeout: Natural = Int(0), "timeout", Live, Works(Clients), unit "seconds", marks [Sentinel, Shared];
    /// The port that a replica reports to its primary, for use behind NAT; 0 for the port it listens on.
    replica_announce_port: Port = Int(0), "replica-announce-port" | "slave-announce-port", Live, Works(Replication);
    /// How many connections may wait to be accepted. The kernel caps it at `net.core.somaxconn`.
    tcp_backlog: Natural = Int(511), "tcp-backlog", Fixed, Works(Network), unit "connections", marks [Sentinel];
    /// The port of the cluster bus. With 0 it is the port for clients plus 10000.
    cluster_port: Port = Int(0), "cluster-port", Fixed, Works(Cluster);
    /// The bus port that a node announces to its cluster.
    cluster_announce_bus_port: Port = Int(0), "cluster-announce-bus-port", Live, Works(Cluster), hook Cluster;
    /// The port that a node announces to its cluster.
    cluster_announce_port: Port = Int(0), "cluster-announce-port", Live, Works(Cluster), hook Cluster;
    /// The TLS port that a node announces to its cluster.
    cluster_announce_tls_port: Port = Int(0), "cluster-announce-tls-port", Live, Works(Cluster), hook Cluster;
    /// The port that a node announces to clients.
    cluster_announce_client_port: Port = Int(0), "cluster-announce-client-port", Live, Works(Cluster), hook Cluster;
    /// The TLS port that a node announces to clients.
    cluster_announce_client_tls_port: Port = Int(0), "cluster-announce-client-tls-port", Live, Works(Cluster), hook Cluster;
    /// How long a forgotten node cannot rejoin.
    cluster_blacklist_ttl: Int<0, { u32::MAX as i64 }> = Int(60), "cluster-blacklist-ttl", Live, Works(Cluster), unit "seconds", hook Cluster;
    /// The share of nodes that a gossip message mentions.
    cluster_message_gossip_perc: Int<0, 100> = Int(10), "cluster-message-gossip-perc", Hidden, NoEffect(FixedGossip), unit "percent";
    /// How many databases a node of a cluster has. It takes the place of `databases`.
    cluster_databases: Int<1, { i32::MAX as i64 }> = Int(1), "cluster-databases", Fixed, Works(Cluster), unit "databases";
    /// How long a manual failover in a cluster may take.
    cluster_manual_failover_timeout: Int<1, { i32::MAX as i64 }> = Int(5000), "cluster-manual-failover-timeout", Live, Works(Cluster), unit "milliseconds", hook Cluster;
    /// How many finished slot migrations are remembered.
    cluster_slot_migration_log_max_len: Count = Int(1000), "cluster-slot-migration-log-max-len", Live, Works(Cluster), unit "entries", hook Cluster;
    /// How many bytes of writes may wait for the target of a slot migration before the writers are slowed, and when the slots change their owner.
    cluster_slot_migration_handoff_max_lag_bytes: Size = Bytes(MB), "cluster-slot-migration-handoff-max-lag-bytes", Live, Works(Cluster), hook Cluster;
    /// How long the source of a slot migration waits for each of the two last steps of the target, while the writers of those slots wait.
    cluster_slot_migration_write_pause_timeout: Count = Int(10000), "cluster-slot-migration-write-pause-timeout", Live, Works(Cluster), unit "milliseconds", hook Cluster;
    /// The share of commands that are checked for use in a cluster.
    cluster_compatibility_sample_ratio: Int<0, 100> = Int(0), "cluster-compatibility-sample-ratio", Live, NoEffect(NoSuchStatistics), unit "percent";
    /// The port to listen on for RDMA.
    rdma_port: Port = Int(0), "rdma-port", Live, Lacks(Rdma);
    /// The receive buffer of an RDMA connection.
    rdma_rx_size: Bytes<{ 64 << 10 }, { 16 * MB }> = Bytes(MB), "rdma-rx-size", Fixed, NoEffect(NoRdma);
    /// The completion vector of RDMA connections.
    rdma_completion_vector: Int<-1, 1024> = Int(-1), "rdma-completion-vector", Fixed, NoEffect(NoRdma);
    /// How many connections one round of the event loop accepts.
    max_new_connections_per_cycle: Int<1, 1000> = Int(10), "max-new-connections-per-cycle", Live, NoEffect(OwnBatches), unit "connections";
    /// How many TLS connections one round of the event loop accepts.
    max_new_tls_connections_per_cycle: Int<1, 1000> = Int(1), "max-new-tls-connections-per-cycle", Live, NoEffect(OwnBatches), unit "connections";
    /// How many commands have their keys prefetched together.
    prefetch_batch_max_size: Int<0, 128> = Int(16), "prefetch-batch-max-size", Live, NoEffect(OwnBatches), unit "commands";
    /// How many pipelined commands are parsed ahead.
    lookahead: Int<1, { i32::MAX as i64 }> = Int(16), "lookahead", Live, NoEffect(OwnBatches), unit "commands";
    /// The number of I/O threads from which replies are not copied.
    min_io_threads_avoid_copy_reply: Count = Int(7), "min-io-threads-avoid-copy-reply", Hidden, NoEffect(FixedIo), unit "threads";
    /// The length from which a string is not copied into a reply.
    min_string_size_avoid_copy_reply: Count = Int(16384), "min-string-size-avoid-copy-reply", Hidden, NoEffect(FixedIo), unit "bytes";
    /// The length from which I/O threads do not copy a string into a reply.
    min_string_size_avoid_copy_reply_threaded: Count = Int(65536), "min-string-size-avoid-copy-reply-threaded", Hidden, NoEffect(FixedIo), unit "bytes";
    /// How long a primary or a replica may be silent, also during a full sync, before the other drops the link. Keep it above
    /// `repl-ping-replica-period`.
    repl_timeout: Int<1, { i32::MAX as i64 }> = Int(60), "repl-timeout", Live, Works(Replication), unit "seconds", hook ReplTimeout, marks [Shared];
    /// The interval of the heartbeats that a primary sends to its replicas.
    repl_ping_replica_period: Int<1, { i32::MAX as i64 }> = Int(10), "repl-ping-replica-period" | "repl-ping-slave-period", Live, Works(Replication), unit "seconds", marks [Shared];
    /// How many chunks at each end of a list stay uncompressed.
    list_compress_depth: Natural = Int(0), "list-compress-depth", Live, NoEffect(PlainLists), unit "chunks";
    /// For tests: a pause after each key that is saved. A negative value -N pauses one microsecond every N keys.
    rdb_key_save_delay: Any = Int(0), "rdb-key-save-delay", Hidden, Works(Snapshots), unit "microseconds";
    /// For tests: a pause after each key or command that is loaded. A negative value -N pauses one microsecond every N keys.
    key_load_delay: Any = Int(0), "key-load-delay", Hidden, Works(Snapshots), unit "microseconds";
    /// How long one round of removing expired keys may take. More frees their memory sooner and keeps clients waiting longer.
    active_expire_effort: Int<1, 10> = Int(1), "active-expire-effort", Live, Works(Data), unit "milliseconds", marks [Shared];
    /// How often background work runs. `INFO` repeats the value.
    hz: Hertz = Hertz(10), "hz", Live, NoEffect(NoTick), unit "times a second";
    /// How many replicas must be within `min-replicas-max-lag` for a primary to take writes; otherwise they get `NOREPLICAS`. It bounds what a
    /// cut-off primary can lose, and 0 turns it off.
    min_replicas_to_write: Natural = Int(0), "min-replicas-to-write" | "min-slaves-to-write", Live, Works(Failover), unit "replicas";
    /// How old a replica's last acknowledgement may be for it to count towards `min-replicas-to-write`. 0 turns that check off.
    min_replicas_max_lag: Natural = Int(10), "min-replicas-max-lag" | "min-slaves-max-lag", Live, Works(Failover), unit "seconds";
    /// How long the event loop may stall before the stacks of all threads are logged, once for each stall; 0 for never.
    watchdog_period: Natural = Int(0), "watchdog-period", Hidden, Works(Logging), unit "milliseconds", hook Watchdog;
    /// How long a stopping primary pauses writes and waits for its replicas to catch up, or for one to take over. A stopping proxy serves its
    /// clients for so long, by default 8 s.
    shutdown_timeout: Natural = Int(10), "shutdown-timeout", Live, Works(Process), unit "seconds";
    /// How many waiting replicas end `repl-diskless-sync-delay` early; 0 always waits it out.
    repl_diskless_sync_max_replicas: Natural = Int(0), "repl-diskless-sync-max-replicas", Live, Works(Replication), unit "replicas";
    /// How many connections may be open before new ones are refused. The start lowers it if the limit of open files cannot be raised to fit.
    maxclients: Int<1, { u32::MAX as i64 }> = Int(10000), "maxclients", Live, Works(Clients), unit "connections", hook MaxClients, marks [Sentinel];
    /// The permissions of the Unix socket, such as `770`; 0 leaves them to the umask.
    unixsocketperm: Octal = Octal(0), "unixsocketperm", Fixed, Works(Network), marks [Sentinel];
    /// The mark on sockets, for firewall and routing rules.
    socket_mark_id: Int<0, { u32::MAX as i64 }> = Int(0), "socket-mark-id", Fixed, Lacks(SocketMarks);
    /// The duration from which an event is recorded for `LATENCY LATEST` and `LATENCY HISTORY`; 0 records none.
    latency_monitor_threshold: Count = Int(0), "latency-monitor-threshold", Live, Works(Monitoring), unit "milliseconds", marks [Shared];
    /// How long a script may run before other clients get `BUSY` instead of waiting; with 0 they always wait. The script itself runs on until it
    /// ends or is killed.
    lua_time_limit: Count = Int(5000), "busy-reply-threshold" | "lua-time-limit", Live, Works(Scripts), unit "milliseconds", marks [Shared];
    /// How long a node may be silent before it counts as failing.
    cluster_node_timeout: Count = Int(15000), "cluster-node-timeout", Live, Works(Cluster), unit "milliseconds", hook Cluster, marks [Shared];
    /// How often a node pings each other node. With 0 it is half of `cluster-node-timeout`.
    cluster_ping_interval: Count = Int(0), "cluster-ping-interval", Hidden, Works(Cluster), unit "milliseconds", hook Cluster;
    /// The run time from which a command enters `SLOWLOG`. 0 records every command, and -1 none.
    slowlog_log_slower_than: Int<-1, { i64::MAX }> = Int(10000), "slowlog-log-slower-than" | "commandlog-execution-slower-than", Live, Works(Monitoring), unit "microseconds", marks [Shared];
    /// How many commands `SLOWLOG` keeps.
    slowlog_max_len: Count = Int(128), "slowlog-max-len" | "commandlog-slow-execution-max-len", Live, Works(Monitoring), unit "entries", marks [Shared];
    /// How many arguments of a command `SLOWLOG` keeps.
    slowlog_entry_max_argc: Int<2, { i32::MAX as i64 }> = Int(32), "slowlog-entry-max-argc", Live, Works(Monitoring), unit "arguments", marks [Shared];
    /// How much of each argument `SLOWLOG` keeps.
    slowlog_entry_max_string_len: Int<1, { i64::MAX }> = Int(128), "slowlog-entry-max-string-len", Live, Works(Monitoring), unit "bytes", marks [Shared];
    /// The size from which a request is recorded as large.
    commandlog_request_larger_than: Int<-1, { i64::MAX }> = Int(MB), "commandlog-request-larger-than", Live, NoEffect(NoSuchStatistics), unit "bytes";
    /// The size from which a reply is recorded as large.
    commandlog_reply_larger_than: Int<-1, { i64::MAX }> = Int(MB), "commandlog-reply-larger-than", Live, NoEffect(NoSuchStatistics), unit "bytes";
    /// How many large requests are remembered.
    commandlog_large_request_max_len: Count = Int(128), "commandlog-large-request-max-len", Live, NoEffect(NoSuchStatistics), unit "entries";
    /// How many large replies are remembered.
    commandlog_large_reply_max_len: Count = Int(128), "commandlog-large-reply-max-len", Live, NoEffect(NoSuchStatistics), unit "entries";
    /// How many refused commands and logins `ACL LOG` keeps.
    acllog_max_len: Count = Int(128), "acllog-max-len", Live, Works(Access), unit "entries", marks [Sentinel, Shared];
    // Off by default, as clients that have the wrong password by mistake would wait, too.
    /// How long the reply to a wrong password, and that client's next requests, are delayed to slow down guessing. While it is above 0, `AUTH` is
    /// refused inside a transaction.
    auth_failure_delay: Int<0, 60_000> = Int(0), "auth-failure-delay", Live, Works(Access), unit "milliseconds", marks [Own, Sentinel, Shared];
    /// The memory use at which `maxmemory-policy` applies, without Lua and most bytes in transit; 0 for no limit. A percentage refers to the
    /// memory that the machine or container has at the start.
    maxmemory: MemoryLimit = MemoryLimit::default(), "maxmemory", Live, Works(Memory), hook MaxMemory, marks [Shared];
    /// How much may wait to be sent to another node before the link is closed. 0 is no limit.
    cluster_link_sendbuf_limit: Size = Bytes(0), "cluster-link-sendbuf-limit", Live, Works(Cluster), hook Cluster;
    /// The memory that the buffers of all clients may use together before the largest clients are closed, in bytes or as a percentage of `maxmemory`.
    /// With 0, they may use an eighth of the machine's memory, and the server slows clients down before it closes any.
    maxmemory_clients: BytesOrPercent = BytesOrPercent(0), "maxmemory-clients", Live, Works(Clients), marks [Shared];
    /// How much input of one client may wait to run, a queued transaction included, before it is closed. It also bounds the writes of one script
    /// that wait for replicas or the append-only file.
    client_query_buffer_limit: Bytes<MB, { i64::MAX }> = Bytes(1024 * MB), "client-query-buffer-limit", Live, Works(Clients), marks [Sentinel, Shared];
    /// The most fields in a packed hash, which saves memory and is searched linearly. A packed hash never exceeds 64 KiB.
    hash_max_listpack_entries: Count = Int(512), "hash-max-listpack-entries" | "hash-max-ziplist-entries", Live, Works(Data), unit "fields", marks [Shared];
    /// The most members in a set of integers that is stored as a sorted array.
    set_max_intset_entries: Count = Int(512), "set-max-intset-entries", Live, Works(Data), unit "members", marks [Shared];
    /// The most members in a packed set.
    set_max_listpack_entries: Count = Int(128), "set-max-listpack-entries", Live, Works(Data), unit "members", marks [Shared];
    /// The longest member in a packed set.
    set_max_listpack_value: Count = Int(64), "set-max-listpack-value", Live, Works(Data), unit "bytes", marks [Shared];
    /// The most members in a packed sorted set.
    zset_max_listpack_entries: Count = Int(128), "zset-max-listpack-entries" | "zset-max-ziplist-entries", Live, Works(Data), unit "members", marks [Shared];
    /// The wasted memory below which defragmentation does not start.
    active_defrag_ignore_bytes: Bytes<1, { i64::MAX }> = Bytes(100 * MB), "active-defrag-ignore-bytes", Live, Works(Defragmentation);
    /// The longest field or value in a packed hash.
    hash_max_listpack_value: Size = Bytes(64), "hash-max-listpack-value" | "hash-max-ziplist-value", Live, Works(Data), marks [Shared];
    /// The size at which a stream starts a new node; 0 for no limit. Trimming with `~` removes whole nodes.
    stream_node_max_bytes: Size = Bytes(4096), "stream-node-max-bytes", Live, Works(Data), marks [Shared];
    /// The longest member in a packed sorted set.
    zset_max_listpack_value: Size = Bytes(64), "zset-max-listpack-value" | "zset-max-ziplist-value", Live, Works(Data), marks [Shared];
    /// The size at which a HyperLogLog changes from the sparse form to the dense one of 12 KiB.
    hll_sparse_max_bytes: Size = Bytes(3000), "hll-sparse-max-bytes", Live, Works(Data), marks [Shared];
    /// How many keys are tracked for client-side caching; 0 for no limit. Beyond it, keys are invalidated early.
    tracking_table_max_keys: Count = Int(1_000_000), "tracking-table-max-keys", Live, Works(Clients), unit "keys", marks [Shared];
    /// How long a primary without replicas keeps its backlog; 0 for ever. With `appendonly yes` it is always kept.
    repl_backlog_ttl: Count = Int(3600), "repl-backlog-ttl", Live, Works(Replication), unit "seconds", marks [Shared];
    /// The size below which the file is not rewritten automatically.
    auto_aof_rewrite_min_size: Size = Bytes(64 * MB), "auto-aof-rewrite-min-size", Live, Works(AppendOnly);
    /// How much damage at the end of the append-only file a start may cut off.
    aof_load_corrupt_tail_max_size: Count = Int(0), "aof-load-corrupt-tail-max-size", Live, NoEffect(DamageStops), unit "bytes";
    /// How much is loaded between two looks at the clients.
    loading_process_events_interval_bytes: Bytes<1024, { i32::MAX as i64 }> = Bytes(2 * MB), "loading-process-events-interval-bytes", Hidden, NoEffect(LoadsOnThread);
    /// The number of entries at which a stream starts a new node; 0 for no limit.
    stream_node_max_entries: Count = Int(100), "stream-node-max-entries", Live, Works(Data), unit "entries", marks [Shared];
    /// How long a stream remembers a token of `XADD IDMP`. A stream takes the value with its first token, and `XCFGSET` overrides it.
    stream_idmp_duration: Int<1, 86400> = Int(100), "stream-idmp-duration", Live, Works(Data), unit "seconds", marks [Shared];
    /// How many tokens of `XADD IDMP` a stream remembers for each producer. A stream takes the value with its first token, and `XCFGSET` overrides
    /// it.
    stream_idmp_maxsize: Int<1, 10000> = Int(100), "stream-idmp-maxsize", Live, Works(Data), unit "tokens", marks [Shared];
    /// The size of the slices of an array.
    array_slice_size: Int<256, 65536> = Int(4096), "array-slice-size", Live, NoEffect(NoSuchType), unit "elements";
    /// The size above which a slice of an array becomes dense.
    array_sparse_kmax: Int<0, 256> = Int(10), "array-sparse-kmax", Live, NoEffect(NoSuchType), unit "elements";
    /// The size below which a slice of an array becomes sparse.
    array_sparse_kmin: Int<0, 256> = Int(5), "array-sparse-kmin", Live, NoEffect(NoSuchType), unit "elements";
    /// The size from which a value is defragmented in steps.
    active_defrag_max_scan_fields: Int<1, { i64::MAX }> = Int(1000), "active-defrag-max-scan-fields", Live, NoEffect(AlwaysInSteps), unit "elements";
    /// The longest argument that a client may send, and the longest string that its commands may build. It does not apply to a primary's stream.
    proto_max_bulk_len: Bytes<MB, { i64::MAX }> = Bytes(512 * MB), "proto-max-bulk-len", Live, Works(Clients), marks [Shared];
    /// The most bytes of one request, one transaction or one script's writes; a value below 1 MB counts as 1 MB. With 0, a `group` allows a sixteenth
    /// of the machine's memory, and other servers have no such limit.
    proto_max_request_len: Bytes<0, { i64::MAX }> = Bytes(0), "proto-max-request-len", Live, Works(Clients), marks [Own, Shared];
    /// How far a replica that keeps reading may lag while the log is on the disk, and how much of the stream rewrites keep for `repl-backlog-disk`.
    /// Unless it is set, it is at least a tenth of the append-only file's base.
    repl_backlog_disk_size: Bytes<1, { i64::MAX }> = Bytes(1024 * MB), "repl-backlog-disk-size", Live, Works(Replication), marks [Own];
    /// How much of the replication stream is kept in memory, so that a replica can resume without a full sync. Values below 16kb count as 16kb,
    /// and with `group` the default follows `maxmemory`.
    repl_backlog_size: Bytes<1, { i64::MAX }> = Bytes(MB), "repl-backlog-size", Live, Works(Replication), marks [Shared];
    /// How much of the stream a replica buffers during a full sync on two connections.
    replica_full_sync_buffer_limit: Size = Bytes(0), "replica-full-sync-buffer-limit", Live, NoEffect(OneChannel);
    /// A slot migration hands over at this lag if it exceeds `cluster-slot-migration-handoff-max-lag-bytes`; -1 means at any lag.
    slot_migration_max_failover_repl_bytes: Int<-1, { i64::MAX }> = Int(0), "slot-migration-max-failover-repl-bytes", Live, Works(Cluster), unit "bytes", hook Cluster;
    /// Whether the cluster bus and `MIGRATE` use TLS.
    tls_cluster: bool = false, "tls-cluster", Live, Works(Tls), hook Tls;
    /// Whether a replica connects to its primary with TLS, and a sentinel to servers and other sentinels. Both then announce `tls-port` as their
    /// own.
    tls_replication: bool = false, "tls-replication", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// Whether TLS clients must present a certificate from a trusted CA. `optional` verifies one only if it is presented.
    tls_auth_clients: TlsAuthClients = TlsAuthClients::Yes, "tls-auth-clients", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// Which field of a client's certificate names the ACL user that it is logged in as, without a password.
    tls_auth_clients_user: TlsAuthClientsUser = TlsAuthClientsUser::Off, "tls-auth-clients-user", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// How often the certificate files are checked for changes and reloaded; 0 for never.
    tls_auto_reload_interval: Natural = Int(0), "tls-auto-reload-interval", Live, Works(Tls), unit "seconds", hook Tls, marks [Sentinel];
    /// Whether the server's order of ciphers decides instead of the client's.
    tls_prefer_server_ciphers: bool = false, "tls-prefer-server-ciphers", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// Whether clients can resume a TLS session, which shortens the handshake.
    tls_session_caching: bool = true, "tls-session-caching", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// How many TLS sessions are cached; 0 for no limit.
    tls_session_cache_size: Natural = Int(20480), "tls-session-cache-size", Live, Works(Tls), unit "sessions", hook Tls, marks [Sentinel];
    /// How long a TLS session can be resumed.
    tls_session_cache_timeout: Natural = Int(300), "tls-session-cache-timeout", Live, Works(Tls), unit "seconds", hook Tls, marks [Sentinel];
    /// The PEM file with this process's certificate and its chain.
    tls_cert_file: Text = "".into(), "tls-cert-file", Live, Works(Tls), hook Tls, marks [NamesFile, Sentinel];
    /// The PEM file with the private key of `tls-cert-file`.
    tls_key_file: Text = "".into(), "tls-key-file", Live, Works(Tls), hook Tls, marks [NamesFile, Sentinel];
    /// The passphrase of `tls-key-file`, if that is encrypted.
    tls_key_file_pass: Text = "".into(), "tls-key-file-pass", Secret, Works(Tls), hook Tls, marks [Sentinel];
    /// The certificate for outgoing connections; empty to use `tls-cert-file`.
    tls_client_cert_file: Text = "".into(), "tls-client-cert-file", Live, Works(Tls), hook Tls, marks [NamesFile, Sentinel];
    /// The PEM file with the private key of `tls-client-cert-file`.
    tls_client_key_file: Text = "".into(), "tls-client-key-file", Live, Works(Tls), hook Tls, marks [NamesFile, Sentinel];
    /// The passphrase of `tls-client-key-file`, if that is encrypted.
    tls_client_key_file_pass: Text = "".into(), "tls-client-key-file-pass", Secret, Works(Tls), hook Tls, marks [Sentinel];
    /// A PEM file with Diffie-Hellman parameters for DHE ciphers; empty lets OpenSSL choose them.
    tls_dh_params_file: Text = "".into(), "tls-dh-params-file", Live, Works(Tls), hook Tls, marks [NamesFile, Sentinel];
    /// The PEM file with the CAs whose certificates are trusted, for clients and for servers.
    tls_ca_cert_file: Text = "".into(), "tls-ca-cert-file", Live, Works(Tls), hook Tls, marks [NamesFile, Sentinel];
    /// A directory of trusted CAs, indexed by `openssl rehash`.
    tls_ca_cert_dir: Text = "".into(), "tls-ca-cert-dir", Live, Works(Tls), hook Tls, marks [NamesFile, Sentinel];
    /// The allowed versions in one quoted value, out of `TLSv1`, `TLSv1.1`, `TLSv1.2` and `TLSv1.3`; empty for the last two.
    tls_protocols: Text = "".into(), "tls-protocols", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// The ciphers for TLS 1.2 and older, in OpenSSL's syntax; empty for its defaults.
    tls_ciphers: Text = "".into(), "tls-ciphers", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// The cipher suites for TLS 1.3, separated by colons; empty for OpenSSL's defaults.
    tls_ciphersuites: Text = "".into(), "tls-ciphersuites", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// The groups for the key exchange, such as `X25519:prime256v1`, separated by colons; empty for OpenSSL's defaults.
    tls_groups: Text = "".into(), "tls-groups", Live, Works(Tls), hook Tls, marks [Sentinel];
    /// The name that the certificates of other servers must have.
    tls_expected_peer_name: Text = "".into(), "tls-expected-peer-name", Live, Lacks(PeerNames);
    /// The data that a start loads in place of its own files.
    preload_file: Text = "".into(), "preload-file", Fixed, Lacks(Preload);
    /// The directory of the command `BACKUP`.
    backupdirname: Text = "backupdir".into(), "backupdirname", Fixed, NoEffect(NoBackupCommand);
    /// How long the files of the command `BACKUP` are kept.
    backup_sealed_ttl: Count = Int(0), "backup-sealed-ttl", Live, NoEffect(NoBackupCommand), unit "seconds";
    /// Whether new bitmaps are Roaring bitmaps.
    bitmap_default_roaring: bool = false, "bitmap-default-roaring", Live, NoEffect(PlainEncodings);
    /// The fewest fields with which a hash becomes compact.
    hash_min_template_entries: Count = Int(0), "hash-min-template-entries", Live, NoEffect(PlainEncodings), unit "fields";
    /// The most fields with which a hash becomes compact.
    hash_max_template_entries: Count = Int(0), "hash-max-template-entries", Live, NoEffect(PlainEncodings), unit "fields";
    /// The fewest fields with which a hash becomes compact as it is loaded.
    hash_rdb_load_min_template_entries: Count = Int(0), "hash-rdb-load-min-template-entries", Live, NoEffect(PlainEncodings), unit "fields";
    /// The most fields with which a hash becomes compact as it is loaded.
    hash_rdb_load_max_template_entries: Count = Int(0), "hash-rdb-load-max-template-entries", Live, NoEffect(PlainEncodings), unit "fields";
    /// The fewest hashes that must share their fields to stay compact after loading.
    hash_rdb_load_template_disassembly_threshold: Count = Int(0), "hash-rdb-load-template-disassembly-threshold", Live, NoEffect(PlainEncodings), unit "keys";
    /// Whether the slow log has the CPU time of commands.
    off_cpu_tracking: bool = true, "off-cpu-tracking", Live, NoEffect(NoSuchStatistics);
    /// Whether a save without a fork is possible.
    forkless_infrastructure_enabled: bool = false, "forkless-infrastructure-enabled", Fixed, NoEffect(NoFork);
    /// Whether a save avoids a fork.
    forkless_policy: ForklessPolicy = ForklessPolicy::RequireFork, "forkless-policy", Live, NoEffect(NoFork);
    /// How many hot keys are tracked.
    hotkeys_top_k: Natural = Int(0), "hotkeys-top-k", Live, NoEffect(NoSuchStatistics), unit "keys";
    /// The share of commands that are sampled for hot keys.
    hotkeys_sampling_percentage: Int<1, 100> = Int(1), "hotkeys-sampling-percentage", Live, NoEffect(NoSuchStatistics), unit "percent";
    /// The period over which hot keys are counted.
    hotkeys_window_seconds: Natural = Int(1), "hotkeys-window-seconds", Live, NoEffect(NoSuchStatistics), unit "seconds";
    /// Whether writers are slowed down for a replica that falls behind.
    repl_throttling_enabled: bool = false, "repl-throttling-enabled", Live, NoEffect(OwnBackpressure);
    /// How long a compressed stream may wait before it is sent.
    repl_compression_max_latency: Count = Int(100), "repl-compression-max-latency", Live, NoEffect(CompressesAtOnce), unit "milliseconds";
    /// Which replica of a cluster is preferred among those with the same data.
    cluster_replica_priority: Natural = Int(0), "cluster-replica-priority", Live, NoEffect(RanksByData);
    /// Whether a cluster node refuses to start without `tls-cluster`, which authenticates the other nodes.
    cluster_bus_port_protected_mode: bool = false, "cluster-bus-port-protected-mode", Live, Works(Cluster);
    /// How many finished moves of slots Redis remembers.
    cluster_slot_migration_max_archived_tasks: Count = Int(32), "cluster-slot-migration-max-archived-tasks", Hidden, NoEffect(OwnMoves), unit "moves";
    /// How long the target of Redis's move of slots may take to catch up.
    cluster_slot_migration_sync_buffer_drain_timeout: Count = Int(60000), "cluster-slot-migration-sync-buffer-drain-timeout", Hidden, NoEffect(OwnMoves), unit "milliseconds";
    /// How many of `maxclients` are kept free for clients from `priority-subnets`.
    maxclients_reserved: Int<0, { u32::MAX as i64 }> = Int(0), "maxclients-reserved", Live, Lacks(ReservedConnections), unit "connections";
    /// The networks whose clients are served first.
    priority_subnets: Words = Words(Vec::new()), "priority-subnets", Live, NoEffect(NoPriorities);
    /// How often the event loop looks for events of high priority.
    priority_preemptive_poll_interval_us: Natural = Int(2000), "priority-preemptive-poll-interval-us", Live, NoEffect(NoPriorities), unit "microseconds";
    /// The memory above which scripts of `EVAL` are evicted from the cache.
    maxmemory_scripts: BytesOrPercent = BytesOrPercent(0), "maxmemory-scripts", Live, NoEffect(FixedScriptCache);
    /// A second certificate, with another algorithm, that is offered beside `tls-cert-file`.
    tls_alt_cert_file: Text = "".into(), "tls-alt-cert-file", Live, Lacks(SecondCertificate);
    /// The private key of `tls-alt-cert-file`.
    tls_alt_key_file: Text = "".into(), "tls-alt-key-file", Live, NoEffect(OneCertificate);
    /// The passphrase of `tls-alt-key-file`.
    tls_alt_key_file_pass: Text = "".into(), "tls-alt-key-file-pass", Secret, NoEffect(OneCertificate);
    /// Which kinds of connections I/O threads serve.
    io_threads_client_types: Words = Words(vec!["all".into()]), "io-threads-client-types", Fixed, NoEffect(FixedIo);
    /// Whether statistics of streams are kept.
    stream_stats: bool = false, "stream-stats", Live, NoEffect(NoSuchStatistics);
    /// Whether `CONFIG REWRITE` considers which file has set an option.
    config_rewrite_source_aware: bool = false, "config-rewrite-source-aware", Hidden, NoEffect(KnowsIncludes);
    /// Whether commands such as `SCAN` delete expired keys inside a transaction or a script.
    lazyexpire_nested_arbitrary_keys: bool = true, "lazyexpire-nested-arbitrary-keys", Hidden, NoEffect(FixedExpiry);
    /// The working directory, where data files lie and relative paths start. A server cannot change it while it has an append-only file.
    dir: Text = ".".into(), "dir", Live, Works(Process), hook Dir, marks [Protected, NotWhileLoading, Sentinel];
    /// Save points: a background save starts when, for any pair, that many seconds have passed and that many changes were made since the last save.
    /// `""` turns them off, and with them the save at shutdown.
    save: SavePoints = SavePoints(vec![(3600, 1), (300, 100), (60, 10000)]), "save", Live, Works(Snapshots);
    /// How much output a client of the class `normal`, `replica` or `pubsub` may leave unread: it is closed above HARD bytes, or after SECONDS
    /// above SOFT bytes. 0 means no limit, and a replica's limits are at least `repl-backlog-size`, or while it keeps reading
    /// `repl-backlog-disk-size`.
    client_output_buffer_limit: OutputLimits = OutputLimits([
        OutputLimit { hard_bytes: 0, soft_bytes: 0, soft_seconds: 0 },
        OutputLimit { hard_bytes: 256 * MB, soft_bytes: 64 * MB, soft_seconds: 60 },
        OutputLimit { hard_bytes: 32 * MB, soft_bytes: 8 * MB, soft_seconds: 60 },
    ]), "client-output-buffer-limit", Live, Works(Clients), marks [Sentinel, Shared];
    /// The scores for `oom-score-adj`, as a primary and as a replica. The third has no effect, since nothing is forked.
    oom_score_adj_values: Scores = Scores([0, 200, 800]), "oom-score-adj-values", Live, Works(Process), hook OomScore;
    /// Which events are published: `K` by key or `E` by event, for generic commands (`g`), strings (`$`), lists (`l`), sets (`s`), hashes (`h`),
    /// sorted sets (`z`), streams (`t`), expiry (`x`), eviction (`e`), or all of these (`A`). `m` adds misses and `n` new keys; `d`, `a`, `p`, `o`, `c`,
    /// `S`, `T`, `I` and `V` are accepted and publish nothing.
    notify_keyspace_events: Events = Events::default(), "notify-keyspace-events", Live, Works(Clients), marks [Shared];
    /// The addresses to listen on: `*` is every IPv4 address and `::*` every IPv6 one. A leading `-` skips an address that this machine lacks.
    bind: Words = Words(vec!["*".into(), "-::*".into()]), "bind", Live, Works(Network), hook Bind, marks [Sentinel];
    /// The HTTP port for `/metrics`, the probes and the dashboard; 0 for none. With `tls-port` it speaks HTTPS.
    admin_port: Port = Int(0), "admin-port", Fixed, Works(Monitoring), marks [Own, Sentinel];
    /// The addresses of `admin-port`, written as for `bind`.
    admin_bind: Words = Words(vec!["127.0.0.1".into(), "-::1".into()]), "admin-bind", Fixed, Works(Monitoring), marks [Own, Sentinel];
    /// Further names under which browsers may open `admin-port`, or `*` for all. Addresses, `localhost` and the machine's name always work.
    admin_hosts: Words = Words(Vec::new()), "admin-hosts", Live, Works(Monitoring), hook AdminToken, marks [Own, Sentinel];
    /// The bearer token that `/metrics` and the dashboard demand; empty for none. Passwords and ACL users do not apply to that port.
    admin_token: Text = "".into(), "admin-token", HiddenSecret, Works(Monitoring), hook AdminToken, marks [Own, Sentinel];
    /// A TCP port that always acts as the primary; 0 for none. A replica relays its connections to the primary.
    primary_port: Port = Int(0), "primary-port", Fixed, Works(Failover), marks [Own];
    /// The same for TLS connections. It needs `tls-replication yes`.
    tls_primary_port: Port = Int(0), "tls-primary-port", Fixed, Works(Failover), marks [Own];
    /// How long a connection of `primary-port` waits for a primary before it is closed.
    primary_port_timeout: Int<10, 3_600_000> = Int(10_000), "primary-port-timeout", Live, Works(Failover), unit "milliseconds", marks [Own, Shared];
    /// Whether the primary of a commit quorum writes receipts into the stream, by which a connection of `primary-port` or `rekindle proxy`
    /// continues after a crash with each write applied once. A change applies to the connections that open or move afterwards.
    primary_port_receipts: bool = false, "primary-port-receipts", Live, Works(Failover), marks [Own, Shared];
    /// Which server answers the reads that come to a replica's `primary-port`. With `local` and `replicate-acl yes`, the replica answers
    /// most of them from its own data, and none is stale.
    primary_port_reads: PrimaryPortReads = PrimaryPortReads::Primary, "primary-port-reads", Live, Works(Failover), marks [Own, Shared];
    /// Whether a primary that becomes a replica closes its clients, and a replica closes a client that it has told `READONLY`. Behind a
    /// load balancer they then reconnect to the new primary.
    close_clients_on_demotion: bool = false, "close-clients-on-demotion", Live, Works(Failover), marks [Own, Shared];
    /// The name that the servers and sentinels of one group share. Two processes with different names refuse each other, so a reused address
    /// cannot join two groups; a process without a name refuses nobody.
    group_name: GroupName = GroupName::NONE, "group-name", Fixed, Works(Replication), marks [Own, Sentinel];
    /// The primary that this server follows from its start. At run time the command `REPLICAOF` changes it.
    replicaof: ReplicaOf = ReplicaOf(None), "replicaof" | "slaveof", Fixed, Works(Replication);
    /// Sentinels that a server configured as a primary asks at its start who the primary of NAME is, so that it takes no writes if it was replaced.
    /// It answers `LOADING` meanwhile, for three seconds at most.
    sentinel_hint: SentinelHint = SentinelHint::default(), "sentinel-hint", Live, Works(Failover), marks [Own];
    /// The ACL user for the sentinels that a starting primary asks; empty for the default user.
    sentinel_hint_user: Text = "".into(), "sentinel-hint-user", Secret, Works(Failover), marks [Own];
    /// The password for the sentinels that a starting primary asks, those of `sentinel-hint` and those that it remembers.
    sentinel_hint_pass: Text = "".into(), "sentinel-hint-pass", Secret, Works(Failover), marks [Own];
    /// A file that holds the password in place of `sentinel-hint-pass`. It is read at each login.
    sentinel_hint_pass_file: Text = "".into(), "sentinel-hint-pass-file", Live, Works(Failover), marks [Own, Protected];
    /// Makes the server a member of the group NAME, with the settings that production needs; any option overrides them. The server asks
    /// the hosts for its group, and never founds one by itself.
    group: Group = Group::default(), "group", Fixed, Works(Quorum), marks [Own];
    /// Which machine of `group` this is. The server announces that host, and listens on that port and on the next two.
    group_machine: OwnMachine = OwnMachine(None), "group-machine", Fixed, Works(Quorum), marks [Own];
    /// The directory with the certificates and secrets that `rekindle init` has written, and with your own options in `local.conf`. A relative
    /// path begins at the configuration file.
    group_secrets: Text = "".into(), "group-secrets", Fixed, Works(Quorum), marks [Own];
    /// Makes the servers of `group` the shard with this number in a cluster, with the settings that a shard needs; 0 is a group without
    /// shards. `rekindle init --shards` and `rekindle group convert` write it.
    group_shard: Int<0, { base::shard::SHARDS_MAX as i64 }> = Int(0), "group-shard", Fixed, Works(Quorum), marks [Own];
    /// Whether `group-secrets` switches TLS on. Use `no` only on a trusted network.
    group_tls: bool = true, "group-tls", Fixed, Works(Quorum), marks [Own];
    /// Whether the group should have an archiver, so that its health and its alerts report a missing one. `rekindle group found` sets it
    /// for a group with `--archive`.
    archive_expected: bool = false, "archive-expected", Live, Works(Replication), marks [Own, Shared];
    /// Which tool keeps other clients away from data that it has only partly written. With `yes` only `rekindle migrate` may write,
    /// and with `restore`, which always reaches the replicas and the data files, only `rekindle restore` may use keys.
    migration_lock: MigrationLock = MigrationLock::No, "migration-lock", Live, Works(Replication), marks [Own, Shared];
    /// How many servers vote in a commit quorum, where the primary replies only once a majority of them has the data; 0 replicates
    /// asynchronously. Once a group exists, only `CONFIG SET` on its primary changes the number.
    quorum_voters: Voters = Voters(0), "quorum-voters", Live, Works(Quorum), hook Voters, marks [Own];
    /// Whether a primary that starts with `quorum-voters` and no group founds one by itself. With `no` only `QUORUM FOUND` does, so servers
    /// that have lost their data never found a second group.
    quorum_bootstrap: bool = false, "quorum-bootstrap", Live, Works(Quorum), marks [Own];
    /// The commit quorum that the server belongs to, which `CONFIG REWRITE` records. A server that starts with it and without data founds
    /// no group, and joins no other.
    quorum_group: QuorumGroup = QuorumGroup(None), "quorum-group", Fixed, Works(Quorum), marks [Own];
    /// How long a reply may wait for the voters without progress. Then its connection is closed, and the write may still commit.
    quorum_timeout: Int<100, 3_600_000> = Int(5000), "quorum-timeout", Live, Works(Quorum), unit "milliseconds", marks [Own];
    /// How a primary knows that no other has replaced it when it answers a read. `lease` trusts the rates of clocks for half a second;
    /// `confirm` trusts no clock and costs a round trip to the voters.
    quorum_reads: QuorumReads = QuorumReads::Lease, "quorum-reads", Live, Works(Quorum), marks [Own];
    /// Whether a commit quorum commits each `PUBLISH` like a write, so that the publishers and subscribers of `rekindle proxy` continue
    /// through a crash. A change applies to the connections that open or move afterwards; `no` takes full effect at the next failover.
    quorum_commit_messages: bool = false, "quorum-commit-messages", Live, Works(Quorum), marks [Own, Shared];
    /// Whether this server offers to be a voter. Use `no` for a distant replica, which would slow commits down.
    replica_votes: bool = true, "replica-votes", Live, Works(Quorum), marks [Own];
    /// How long the primary may be silent before the voters replace it themselves; 0 leaves that to sentinels, and in a cluster means
    /// `cluster-node-timeout`. Do not combine it with Redis's sentinels, which would undo the result.
    quorum_failover_after: FailoverAfter = FailoverAfter(0), "quorum-failover-after", Live, Works(Quorum), marks [Own];
    /// For how long a voter with a better `replica-priority` must have kept up before this primary hands over to it; 0 never does. A
    /// handover loses no write, but closes the clients.
    quorum_return_after: Int<0, 86_400_000> = Int(0), "quorum-return-after", Live, Works(Quorum), unit "milliseconds", marks [Own, Shared];
    /// The site of this server. Only the members of the group's active site vote, and those of any other site are its standby.
    site: SiteName = SiteName(base::site::DEFAULT.into()), "site", Fixed, Works(Quorum), marks [Own];
    /// The percentiles that `INFO latencystats` shows for each command.
    latency_tracking_info_percentiles: Percentiles = Percentiles(vec![50.0, 99.0, 99.9]), "latency-tracking-info-percentiles", Live, Works(Monitoring), marks [Shared];
}
