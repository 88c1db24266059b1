//! Packs the program's relocations where the C library can load them, which saves 700 kB of the 20 MB that the program may have.

use std::env;
use std::process::Command;

/// The version of this machine's glibc, if that is its C library.
fn glibc_version() -> Option<(u32, u32)> {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?;
    let mut numbers = str::from_utf8(&output.stdout).ok()?.trim().strip_prefix("glibc ")?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Debian 12's linker can't do it for arm64, and a cross build has another C library than this machine.
    let is_native =
        ["HOST", "TARGET"].iter().all(|name| env::var(name).is_ok_and(|of| of == "x86_64-unknown-linux-gnu"));
    if is_native && glibc_version() >= Some((2, 36)) {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
}
