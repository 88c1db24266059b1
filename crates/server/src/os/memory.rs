//! How much memory the machine has, and how much of it the process's container may use.

use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// For how long a reading of the container's limit is used. The limit can change, but it takes several files to read.
const LIMIT_KEPT: Duration = Duration::from_secs(5);

/// The machine's memory, or the container's limit if that is lower, bytes.
pub fn ceiling() -> u64 {
    total_memory().min(recent_container_limit().unwrap_or(u64::MAX))
}

/// Like [`ceiling`], but from a new reading, since the container may just have been resized.
pub fn ceiling_now() -> u64 {
    total_memory().min(container_limit(&read_file).unwrap_or(u64::MAX))
}

fn read_file(path: &Path) -> Option<String> {
    datafiles::disk::read_text(path).ok()
}

/// Memory of the machine, bytes. It is 0 if the system does not tell.
pub fn total_memory() -> u64 {
    let text = datafiles::disk::read_text("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find_map(|l| l.strip_prefix("MemTotal:"));
    line.and_then(|l| l.trim().trim_end_matches(" kB").parse::<u64>().ok()).map_or(0, |kb| kb * 1024)
}

/// The resident memory of this process in bytes. It is 0 if the system does not tell.
pub fn resident_bytes() -> u64 {
    let statm = datafiles::disk::read_text("/proc/self/statm").unwrap_or_default();
    statm
        .split(' ')
        .nth(1)
        .and_then(|pages| pages.parse::<u64>().ok())
        .map_or(0, |pages| pages * rustix::param::page_size() as u64)
}

/// The lowest memory limit of the process's control groups, bytes.
pub fn recent_container_limit() -> Option<u64> {
    static LAST: Mutex<Option<(Instant, Option<u64>)>> = Mutex::new(None);
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    last.take_if(|(at, _)| at.elapsed() >= LIMIT_KEPT);
    last.get_or_insert_with(|| (Instant::now(), container_limit(&read_file))).1
}

/// The lowest limit of the process's control group and those above it, in version 2 or version 1. A container may see its own group as
/// the root of the file system although `/proc` has a longer path, so levels without a file are skipped.
fn container_limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut limits = Vec::new();
    for line in read(Path::new("/proc/self/cgroup"))?.lines() {
        let (root, files, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            // Above `memory.high` the kernel slows the process down until it is of no use.
            ["0", "", group] => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            // A container does not see the groups above its own, but its `memory.stat` has their lowest limit.
            [_, "memory", group] => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes", "memory.stat"][..], group),
            _ => continue,
        };
        for level in Path::new(group.trim_start_matches('/')).ancestors() {
            for file in files {
                let text = read(&Path::new(root).join(level).join(file));
                limits.extend(text.as_deref().and_then(limit_in));
            }
        }
    }
    limits.into_iter().min()
}

/// The limit in a file that has only that number, or in `memory.stat`.
fn limit_in(text: &str) -> Option<u64> {
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        for (groups, files, limit) in [
            ("0::/\n", &[("memory.max", "1000\n")][..], Some(1000)),
            ("0::/pod/app\n", &[("pod/app/memory.max", "max\n"), ("pod/memory.max", "700\n")], Some(700)),
            ("0::/pod/app\n", &[("pod/app/memory.max", "500\n"), ("pod/memory.max", "700\n")], Some(500)),
            ("0::/app\n", &[("app/memory.max", "max\n"), ("other/memory.max", "5\n")], None),
            ("5:cpu:/x\n4:memory:/docker/1f\n0::/\n", &[("memory/memory.limit_in_bytes", "900\n")], Some(900)),
            ("0::/pod/app\n", &[("pod/app/memory.max", "500\n"), ("pod/memory.high", "400\n")], Some(400)),
            ("0::/app\n", &[("app/memory.max", "500\n"), ("app/memory.high", "max\n")], Some(500)),
            (
                "4:memory:/ecs/task/app\n",
                &[
                    ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
                    ("memory/memory.stat", "cache 5\nhierarchical_memory_limit 600\nhierarchical_memsw_limit 7\n"),
                ],
                Some(600),
            ),
            ("", &[], None),
        ] {
            let read = |path: &Path| match path.strip_prefix("/sys/fs/cgroup") {
                Ok(path) => files.iter().find(|(name, _)| path == Path::new(name)).map(|(_, text)| (*text).to_owned()),
                Err(_) => Some(groups.to_owned()),
            };
            assert_eq!(container_limit(&read), limit, "{groups} {files:?}");
        }
    }
}
