//! A limit on the memory of processes, as a container has it: a control group below that of the tests.

use super::missing;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// Its processes must end before it does.
pub struct Container(PathBuf);

impl Container {
    /// `None` where the tests may make no control group.
    pub fn new(bytes: u64) -> Option<Self> {
        let made = Self::make(bytes);
        if made.is_none() {
            missing("control groups with a limit on memory");
        }
        made
    }

    fn make(bytes: u64) -> Option<Self> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = |prefix| groups.lines().find_map(|line| Some(line.split_once(prefix)?.1));

        // In version 2, a group that has processes can have no children with limits.
        let (parent, limit) = match own(":memory:/") {
            Some(path) => (Path::new("/sys/fs/cgroup/memory").join(path), "memory.limit_in_bytes"),
            None => (Path::new("/sys/fs/cgroup").join(Path::new(own("0::/")?).parent()?), "memory.max"),
        };
        let path = parent.join(format!("rekindle-{}-{}", std::process::id(), MADE.fetch_add(1, Ordering::Relaxed)));
        fs::create_dir(&path).ok()?;

        let container = Self(path);
        fs::write(container.0.join(limit), bytes.to_string()).ok()?;
        Some(container)
    }

    /// Changes the limit, as an orchestrator does for a running container.
    pub fn resize(&self, bytes: u64) {
        let mut files = ["memory.limit_in_bytes", "memory.max"].map(|name| self.0.join(name)).into_iter();
        fs::write(files.find(|file| file.exists()).unwrap(), bytes.to_string()).unwrap();
    }

    /// The words before a command that is to run in the container.
    pub fn launcher(&self) -> [String; 4] {
        let processes = self.0.join("cgroup.procs").display().to_string();
        ["sh".into(), "-c".into(), r#"echo $$ >"$0" && exec "$@""#.into(), processes]
    }

    /// How many processes the kernel has killed for lack of memory.
    pub fn kills(&self) -> u64 {
        let files = ["memory.oom_control", "memory.events"];
        let events = files.iter().find_map(|name| fs::read_to_string(self.0.join(name)).ok()).unwrap();
        events.lines().find_map(|line| line.strip_prefix("oom_kill ")).unwrap().parse().unwrap()
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        _ = fs::remove_dir(&self.0);
    }
}
