//! The wording of the page: its headline rows, and the title, method and chart of each section.
//!
//! No result and no verdict is written here, because it would go stale; both come from the saved figures.

/// A row of the first table: its label, and the part, case and unit of its figure. What only Rekindle does comes first. Each case gives
/// the peers their best way to do the same, and the label names that way.
pub const HEADLINES: &[[&str; 4]] = &[
    ["Pause when the primary's process is killed, ms", "crash", "kill -9", "longest pause, ms"],
    ["A `SET` under light load, ms", "everyday", "600 SET", "p50 ms"],
    ["A `PUBLISH` under light load, ms", "everyday", "600 PUBLISH", "p50 ms"],
    ["Stall of other clients during `KEYS` over 2 million keys, ms", "big-reads", "KEYS", "longest PING, ms"],
    ["Extra memory during a save under full write load, %", "snapshot", "BGSAVE", "extra memory, %"],
];

/// A section, which shows all figures of one part.
#[derive(Debug)]
pub struct Section {
    /// The name of the part.
    pub part: &'static str,
    /// Its heading.
    pub title: &'static str,
    /// The method and its limits.
    pub text: &'static str,
    /// The panels of its chart: a title, the unit of the figures, and how their cases end. Empty without a chart.
    pub chart: &'static [[&'static str; 3]],
    /// Whether each unit gets a table of its own.
    pub by_unit: bool,
}

const fn section(part: &'static str, title: &'static str, text: &'static str) -> Section {
    Section { part, title, text, chart: &[], by_unit: false }
}

/// In the order of the page.
pub const SECTIONS: &[Section] = &[
    section(
        "production",
        "The recommended set-up",
        "Rekindle runs as `rekindle init` sets it up: a commit quorum of three with `appendfsync always` and TLS. All clients connect to\n\
         `rekindle proxy`, which speaks TLS for them. A peer has two replicas, TLS and `appendfsync always`. Its clients speak TLS themselves, and\n\
         reach the primary through HAProxy in TCP mode. A peer answers when its own disk has a write, and Rekindle when two disks\n\
         have it. In the cases \"on two disks\", a peer's client follows each `SET` with `WAITAOF 1 1 0`, and the clients are threads of `bench`.\n\n\
         The other load comes from three processes of `rekindle benchmark`, with values of 64 bytes and 100,000 keys. The latency is that of a batch:\n\
         the middle one of the processes' medians, and the worst p99. CPU is per request. All seven processes share the cores and one disk,\n\
         so the rates are far below those of three machines.",
    ),
    section(
        "crash",
        "A crash under clients that resend",
        "16 clients append rising numbers to a list each, in pipelines of 8, and the primary gets `kill -9`. After a broken connection or an\n\
         error, a client connects again and resends what has had no reply, as ioredis does. The lists then show doubled and lost writes.\n\n\
         Rekindle runs as `rekindle init` sets it up, and its clients connect to `rekindle proxy`. A peer has two replicas and three\n\
         sentinels with `down-after-milliseconds 1000`, and its clients connect to the primary that those name. Failed attempts to connect\n\
         do not count as errors. The pause is the longest time in which one client has completed no pipeline.",
    ),
    section(
        "everyday",
        "Far below full load",
        "Rekindle's clients connect to `rekindle proxy`, which speaks TLS to the group of `rekindle init`. That group has its default durability,\n\
         unless a case names `--durability memory`. A peer has two replicas and `appendfsync everysec`: it answers before a replica or a disk\n\
         has a write. Its clients connect straight to its primary, with TLS. Each sync takes 1 ms longer, as on a cloud volume.\n\n\
         A case names its requests a second. Each kind comes from 12 connections, at random times, over 100,000 keys.\n\
         The latency is that of the first kind. CPU, wake-ups and syncs are those of three servers and the proxy, for each request of either kind.\n\
         A script reads two keys, and `MGET` four. Nobody subscribes to the messages.\n\
         A BullMQ job does nothing, and is alone in its queue. All processes share the cores, so CPU time also shows as latency.",
    ),
    section(
        "shards",
        "Three shards",
        "Rekindle runs as `rekindle init --shards 3` sets it up: nine servers with TLS and `appendfsync always`. A peer has a cluster of three\n\
         primaries with two replicas each, and the same two options. Its clients end each batch with `WAIT 1 0`, so that two disks have the\n\
         writes, as with Rekindle. \"One group\" is Rekindle without shards, with all clients at its primary.\n\n\
         48 threads write values of 64 bytes to 96,000 keys, a third of them at each primary. CPU is that of all servers. They share the cores and\n\
         one disk, so the rates do not show what shards gain on machines of their own.",
    ),
    section(
        "big-reads",
        "Big reads",
        "One client reads 2 million keys, or a collection of 1 million elements, while another one sends `PING` after `PING`. `SINTERCARD`\n\
         counts two equal sets. The time of a read lasts until its client has the last byte, and each round has the median of five reads.\n\
         \"Worker / event loop\" divides Rekindle's time by that with `big-read-threshold 0`. `SCAN` and its kin avoid the stall in any\n\
         product, but do not give the data of one moment.",
    ),
    Section {
        chart: &[["CPU µs per request (less is better)", "CPU µs", "pipeline 16"]],
        by_unit: true,
        ..section(
            "throughput",
            "Common commands",
            "50 connections send requests at full speed. Values have 64 bytes; string keys are chosen at random\n\
             from 1 million keys. CPU is per request. The load generator has one thread, which can limit requests/s.",
        )
    },
    section(
        "floor",
        "The floor",
        "The floor is a server within `bench` that answers without looking at the request: it counts the bytes that arrive, and\n\
         sends a fixed reply of the right length for each request's worth. It has one thread and uses epoll, with one `read` and\n\
         one `write` for each batch, so nearly all of its CPU is the kernel's. The load is that of the common commands.\n\n\
         It is not a strict lower bound. Rekindle uses io_uring where it may, which needs fewer system calls, and a server that\n\
         waits for the load more often pays for more wake-ups.",
    ),
    section(
        "sizes",
        "Values by size",
        "50 connections send pipelines of 16; there are fewer of both where a batch would exceed 16 MB, or all batches 128 MB.\n\
         Rekindle reads a value of 32 KB or more into the memory that the key keeps, and sends one of 8 KB or more from there;\n\
         [Limits](../docs/reference/limits.md#long-values) has the exceptions. The kernel still copies the bytes to and from the sockets, for every product.",
    ),
    section(
        "threads",
        "I/O threads",
        "200 connections send requests without pipelining, to each product with `io-threads 1` and then with `io-threads 2`.\n\
         Two cores cannot show scaling, so **the rates for 8 and 16 cores are a projection**, and a ceiling. They assume that one core\n\
         runs the commands and that the other N − 1 share the I/O thread's work without loss: 1 s divided by the larger of the\n\
         command thread's CPU and the I/O thread's CPU / (N − 1). The peers get no projection, because threads that spin while\n\
         they wait would make it too low.",
    ),
    section("families", "Other types", "50 connections send pipelines of 16; CPU is per request."),
    section(
        "messaging",
        "Streams and Pub/Sub",
        "CPU is per request, in pipelines of 16. The last row is the cost of blocking one reader and waking it.",
    ),
    Section {
        chart: &[["Resident bytes per key or element (less is better)", "bytes", ""]],
        ..section(
            "memory",
            "Memory",
            "The growth of a fresh server's resident memory, divided by the 500,000 keys or elements that it was given. This is a\n\
             single round. List elements and hash\n\
             values have 64 bytes, so only compression could make a long list much smaller.",
        )
    },
    section(
        "cache",
        "A cache at equal memory",
        "Each product has `maxmemory 32mb` and `allkeys-lru`. One client sends `GET`, and `SET` after a miss, in batches of 100.\n\
         It draws from 10 million keys of 16 bytes by Zipf's law with the exponent 0.99; values have 64 bytes. Two million `GET`s\n\
         fill the cache, and the next million count. The peers' LRU clock counts seconds, so speed would change the result:\n\
         all products get the same keys at the same time, at 100,000 `GET`s a second.\n\n\
         The hit ratio depends on the load: with longer values, the bytes that a product adds to each key matter less.\n\
         `maxmemory` does not cap the process, so the table also has the resident memory.",
    ),
    section(
        "latency",
        "Latency and replication lag",
        "50 connections send 20,000 requests/s, and latency counts from when a request was due. The lag is the time from\n\
         a `PUBLISH` on the primary to its delivery by the replica, under 20,000 writes/s.",
    ),
    section(
        "replicas",
        "The cost of replicas",
        "The primary's CPU per write in pipelines of 16, until its replicas have everything. The replicas and the load\n\
         share the machine with it.",
    ),
    Section {
        chart: &[
            ["Longest PING, ms (less is better)", "longest PING, ms", ""],
            ["Extra memory, % (less is better)", "extra memory, %", ""],
        ],
        ..section(
            "snapshot",
            "Saves and syncs under full load",
            "50 connections overwrite 1 million keys at full speed in pipelines of 16, while another one sends `PING` after\n\
             `PING`. The pings compete with the load for the cores, so \"overwriting only\" shows the noise; a shorter phase\n\
             catches less of it. During a rewrite, appends can also block in the file system.\n\n\
             Extra memory is the peak, including what a forked child has to itself, over the peak of the seconds before. The\n\
             phases run in this order on one server, so a later one can reuse memory that an earlier one freed. Writes/s\n\
             is the average over the phase and the seconds before it.",
        )
    },
    section(
        "fullsync",
        "Full sync",
        "The time from `REPLICAOF` until a new replica has 1 million strings and has caught up, while clients write\n\
         20,000 times a second. Values are 64 bytes, mostly random digits. The pings and the memory are the primary's.\n\
         Rekindle's replica has ample disk space, so it gets its strings uncompressed. The peers have `rdbcompression no` and `repl-diskless-load swapdb`, which is faster here\n\
         than their defaults.",
    ),
    Section {
        chart: &[["Time without writes, ms (less is better)", "writes stop, ms", ""]],
        ..section(
            "failover",
            "Failover",
            "Each product runs its own three sentinels, a primary and two replicas, with `down-after-milliseconds 1000`. One\n\
             client writes 1,200 times a second, and asks the sentinels for the primary when a write fails. The full sync that\n\
             the killed primary may need after its restart is not counted.\n\n\
             The time after `kill -9` includes detecting the failure. Frozen primaries and partitions are not measured here;\n\
             [Replication](../docs/replication.md#when-writes-can-be-lost) lists the cases that can lose writes.",
        )
    },
    Section {
        chart: &[
            ["Time without writes, ms (less is better)", "writes stop, ms", ""],
            ["Acknowledged writes lost", "acknowledged writes lost", ""],
        ],
        ..section(
            "handover",
            "Planned failover",
            "The same group hands over on `SENTINEL FAILOVER` (\"by hand\"), while the client writes 5,000 times a second.",
        )
    },
    section(
        "quorum",
        "Commit quorum",
        "Every primary has two replicas, no append-only file, and 100,000 keys with values of 64 bytes. Rekindle runs with\n\
         `quorum-voters 3`, except in the asynchronous rows. The peers have no quorum, so their clients send `WAIT 1 0` in the\n\
         same pipeline: after each `SET` (16 pairs, counted as 16 requests), or once after all 16. `WAIT` confirms that a replica\n\
         has a write, but a failover can still lose it. Rekindle's client sends no `WAIT`, so its figure is the same in both rows.\n\
         Pipelines come from 50 connections. Asynchronous replicas may fall behind and catch up after the time is taken.\n\
         CPU is the primary's. Rows with a dash were measured for Rekindle only.\n\n\
         The rows \"synced SET\" have `appendfsync always` and one client. A peer's client sends `WAIT 1 0` there too, which is far quicker\n\
         than `WAITAOF`. All servers share one disk, and a preloaded library adds the 2 ms.\n\n\
         In the failovers one client writes up to 5,000 times a second. Detection takes 1 s, by `quorum-failover-after` or by the\n\
         `down-after-milliseconds` of three Rekindle sentinels. The client asks the sentinels for the primary, or else tries the\n\
         servers in turn. For a partition, relays between the processes drop the primary's traffic, and the client's timeout\n\
         is 20 ms. A measurement fails if an acknowledged write is lost.",
    ),
    section(
        "cluster",
        "Cluster mode",
        "This is a single round, except for three tries of `CLUSTER FAILOVER` and five of the move under a writer.\n\
         CPU and memory are those of one node that owns all slots, with 500,000 keys and 50 connections, beside a\n\
         standalone server of the same product. The failovers happen among three primaries with a replica each, under one\n\
         client that writes up to 5,000 times a second (1,000 around `kill -9`) and follows redirections.\n\n\
         An atomic move (`CLUSTER MIGRATESLOTS`) takes all slots but one to an empty primary; a product with a dash refuses\n\
         that command. The stall is the longest time without an answer, until a second after the move, for any of three clients:\n\
         one writes to a moving slot, one to the slot that stays, and one pings the target. It includes their pause of 0.5 ms\n\
         between requests. During `MIGRATE` nobody writes to the moving slot. The writer at full speed overwrites 100,000\n\
         keys over one connection, in pipelines of 1,000. A measurement fails if a move or `CLUSTER FAILOVER` loses a counted write.",
    ),
    section(
        "watching",
        "The cost of a sentinel",
        "One sentinel watches 100 primaries without replicas, with `down-after-milliseconds 1000`. Rekindle's sentinel\n\
         pings ten times in that period, to find a frozen primary sooner; from 10 seconds up it pings once a second, as\n\
         the peers do. It also asks a primary for `INFO` every second until that primary has a replica.",
    ),
    section(
        "always",
        "The append-only file with appendfsync always",
        "Every write is synced before its reply, so the rates depend on the disk. With few clients and no pipelining, most\n\
         of the CPU time is the kernel's.",
    ),
    section(
        "load",
        "Loading at the start",
        "The time from starting the process until all keys are there, from a file in the page cache.",
    ),
    section(
        "scrapes",
        "Metrics scrapes",
        "20 scrapes of `/metrics` with 1,000 clients and 100 replicas. The peers have no such endpoint.",
    ),
];

/// The section without peers.
pub const RECOVERY: Section = section(
    super::parts::RECOVERY.name,
    "Recovery of a group",
    "Rekindle runs as `rekindle init` sets it up, with the default timers. Unless the command says otherwise, the group has\n\
     4 million keys with 200 random bytes each, and gets 300 small writes a second. Its three servers share the cores and one disk,\n\
     so a replica that stores a full sync also delays the writers.\n\n\
     The killed primary has a write that no other server has. A recovery lasts from the fault until the server is a voter again and has\n\
     stored its data. After each one, all servers had every acknowledged write.\n\n\
     Sizes are those of the server with the most, in relation to the data as a file. [bench/README.md](README.md#recovery) has the method.",
);
