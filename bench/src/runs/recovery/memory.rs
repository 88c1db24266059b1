//! The peak of a process's resident memory.

use crate::server::rss;
use anyhow::{Context, Result};
use std::fs;

/// The value for `/proc/PID/clear_refs` that resets the kernel's high-water mark.
const RESET_PEAK: &str = "5";

pub struct MemoryPeak {
    process: u32,
    bytes_before: u64,
}

impl MemoryPeak {
    /// Forgets the process's earlier peaks.
    pub fn watch(process: u32) -> Result<MemoryPeak> {
        fs::write(format!("/proc/{process}/clear_refs"), RESET_PEAK)?;
        Ok(MemoryPeak { process, bytes_before: rss(process)? })
    }

    /// The peak since [`MemoryPeak::watch`], over the memory at that time.
    pub fn ratio(&self) -> Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process))?;
        let line =
            status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM in /proc/PID/status")?;
        let kilobytes: f64 = line.trim_end_matches("kB").trim().parse()?;
        Ok(kilobytes * 1024.0 / self.bytes_before as f64)
    }
}
