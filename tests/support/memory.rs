//! The memory of a process, as the kernel counts it.

/// The most bytes that the process has had in memory.
///
/// The kernel only estimates this, so a later peak can be a little lower. It is signed for that reason.
pub fn peak_bytes(pid: u32) -> i64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<i64>().unwrap() << 10
}
