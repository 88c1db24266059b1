//! Statistics of this process from the system and the allocator. They are slow to read, but any thread can read them.

use crate::os::memory::resident_bytes;
use crate::os::memory::{recent_container_limit, total_memory};
use keyspace::memory::{Allocator, allocator};
use std::cell::LazyCell;

/// Each figure is read on first use.
#[derive(Debug)]
pub struct Process {
    /// The operating system, as `uname` prints it.
    pub system: LazyCell<String>,
    /// Resident memory, bytes.
    pub resident: LazyCell<u64>,
    /// Memory of the machine, bytes.
    pub total_memory: LazyCell<u64>,
    /// The lowest memory limit of the process's control groups, bytes.
    pub container_limit: LazyCell<Option<u64>>,
    /// The allocator's statistics.
    pub allocator: LazyCell<Allocator>,
    /// [`cpu_seconds`] of the process, and of the event loop, which is its first thread.
    pub cpu: LazyCell<[[f64; 4]; 2]>,
}

impl Process {
    /// Reads nothing yet.
    pub fn on_demand() -> Self {
        Self {
            system: LazyCell::new(operating_system),
            resident: LazyCell::new(resident_bytes),
            total_memory: LazyCell::new(total_memory),
            container_limit: LazyCell::new(recent_container_limit),
            allocator: LazyCell::new(allocator),
            cpu: LazyCell::new(|| {
                ["/proc/self/stat", &format!("/proc/self/task/{}/stat", std::process::id())].map(cpu_seconds)
            }),
        }
    }

    /// Reads everything on the calling thread.
    pub fn read_now() -> Self {
        let process = Self::on_demand();
        let Self { system, resident, total_memory, container_limit, allocator, cpu } = &process;
        let _forced = (&**system, **resident, **total_memory, **container_limit, **allocator, **cpu);
        process
    }
}

/// The system's name, release and architecture, as `uname` prints them.
fn operating_system() -> String {
    let of = |file: &str| datafiles::disk::read_text(format!("/proc/sys/kernel/{file}")).unwrap_or_default();
    format!("{} {} {}", of("ostype").trim(), of("osrelease").trim(), std::env::consts::ARCH)
}

/// CPU seconds of a process or thread: its user and system time, then the user and system time of its terminated children.
fn cpu_seconds(stat_file: &str) -> [f64; 4] {
    let stat = datafiles::disk::read_text(stat_file).unwrap_or_default();
    // The fields follow the command's name, which may contain spaces. Times are in hundredths of a second, a unit that
    // the kernel keeps fixed for user space.
    let mut fields = stat.rsplit(") ").next().unwrap_or("").split(' ').skip(11);
    [(); 4].map(|()| fields.next().and_then(|f| f.parse::<f64>().ok()).unwrap_or(0.0) / 100.0)
}
