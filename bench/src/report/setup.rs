//! What was measured, and on what: versions and hardware, read from the programs and the machine.

use crate::server::{Helper, Product};
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The products and the machine. It holds no path and no host name, because it is published.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The name and the version of each product, Rekindle first.
    pub products: Vec<(String, String)>,
    /// The SHA-256 of each product's program, because many builds share one version.
    #[serde(default)]
    pub builds: Vec<String>,
    /// The processor's model.
    pub processor: String,
    /// The cores that the run could use.
    pub cores: usize,
    /// Whether the processor reports a hypervisor.
    pub virtual_machine: bool,
    /// Memory in GiB.
    pub memory_gib: u64,
    /// The kernel's major and minor version, and the architecture.
    pub system: String,
    /// The file system of the servers' folders.
    pub file_system: String,
}

impl Setup {
    /// Asks the programs and the machine.
    pub fn read(products: &[Product]) -> Result<Setup> {
        let (cpu, memory) = (fs::read_to_string("/proc/cpuinfo")?, fs::read_to_string("/proc/meminfo")?);
        let kib: u64 = field(&memory, "MemTotal").context("MemTotal")?.trim_end_matches(" kB").parse()?;
        let release = fs::read_to_string("/proc/sys/kernel/osrelease")?;
        let kernel: Vec<&str> = release.trim().split(['.', '-']).take(2).collect();
        let mounts = fs::read_to_string("/proc/self/mounts")?;
        let folder = std::env::temp_dir().canonicalize()?;
        let mounts = mounts.lines().filter_map(|line| {
            let mut words = line.split(' ').skip(1);
            Some((words.next()?, words.next()?))
        });
        let mount = mounts.filter(|(point, _)| folder.starts_with(point)).max_by_key(|(point, _)| point.len());
        Ok(Setup {
            products: products.iter().map(version).collect::<Result<_>>()?,
            builds: products.iter().map(|product| hash(&product.path)).collect::<Result<_>>()?,
            processor: field(&cpu, "model name").unwrap_or("unknown").to_owned(),
            cores: std::thread::available_parallelism()?.get(),
            virtual_machine: field(&cpu, "flags").is_some_and(|flags| flags.contains("hypervisor")),
            memory_gib: (kib + (1 << 19)) >> 20,
            system: format!("Linux {}, {}", kernel.join("."), std::env::consts::ARCH),
            file_system: mount.map_or("unknown", |(_, kind)| kind).to_owned(),
        })
    }

    /// A setup for tests.
    #[cfg(test)]
    pub fn example() -> Setup {
        Setup {
            products: [("Rekindle", "1.0"), ("Valkey", "9.1")].map(|(n, v)| (n.to_owned(), v.to_owned())).into(),
            builds: vec!["aa".to_owned(), "bb".to_owned()],
            processor: "Some CPU".to_owned(),
            cores: 2,
            virtual_machine: true,
            memory_gib: 8,
            system: "Linux 6.1, x86_64".to_owned(),
            file_system: "ext4".to_owned(),
        }
    }
}

fn hash(program: &Path) -> Result<String> {
    let bytes = fs::read(locate(program)).with_context(|| program.display().to_string())?;
    Ok(Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect())
}

/// The file that starting a program runs: a bare name is looked up in `PATH`.
fn locate(program: &Path) -> PathBuf {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    // Joining an absolute path gives that path.
    let mut files = std::env::split_paths(&folders).map(|folder| folder.join(program));
    files.find(|file| file.is_file()).unwrap_or_else(|| program.to_owned())
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().filter_map(|line| line.split_once(':')).find(|(key, _)| key.trim() == name).map(|(_, v)| v.trim())
}

fn version(product: &Product) -> Result<(String, String)> {
    let output = Helper::start(&product.path, &["--version"])?.output(Duration::from_secs(10));
    let output = output.with_context(|| format!("{} --version", product.path.display()))?;
    parse_version(&output).with_context(|| format!("no version of {}", product.name))
}

fn parse_version(line: &str) -> Option<(String, String)> {
    let mut words = line.split_whitespace();
    let mut name = words.next()?.to_owned();
    name.get_mut(..1)?.make_ascii_uppercase();
    let version = words.map(|w| w.trim_start_matches("v=")).find(|w| w.starts_with(|c: char| c.is_ascii_digit()))?;
    Some((name, version.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_is_known_by_the_sha_256_of_its_program() {
        let program = tempfile::NamedTempFile::new().unwrap();
        fs::write(&program, "abc").unwrap();
        // The first example of FIPS 180-2.
        assert_eq!(hash(program.path()).unwrap(), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    }

    #[test]
    fn versions_are_read_in_both_forms() {
        let read = |line| parse_version(line).map(|(name, version)| format!("{name} {version}"));
        assert_eq!(read("Valkey server v=9.1.0 sha=30d80890:0 bits=64").unwrap(), "Valkey 9.1.0");
        assert_eq!(read("rekindle 0.1.0 (compatible with Redis 7.4.0)").unwrap(), "Rekindle 0.1.0");
        assert_eq!(read(""), None);
    }
}
