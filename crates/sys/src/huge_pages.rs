//! Transparent huge pages: whether this process may have them, and asking for them.

use std::ffi::{c_ulong, c_void};
use std::{fs, io};

const SETTINGS: &str = "/sys/kernel/mm/transparent_hugepage";
/// The kernel reads whole words, and refuses the call unless the unused ones are zero.
const UNUSED: c_ulong = 0;

/// Keeps huge pages out of this process and its children from now on, whatever the kernel's setting is.
pub fn forbid() -> io::Result<()> {
    let on: c_ulong = 1;
    // SAFETY: the call takes numbers and returns one.
    if unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, UNUSED, UNUSED, UNUSED) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Asks for huge pages in a range of whole pages. Without them the range works as before, so a refusal is no error.
pub fn request(start: *mut c_void, len: usize) {
    let _ = advise(start, len);
}

fn advise(start: *mut c_void, len: usize) -> io::Result<()> {
    // SAFETY: this advice changes neither the contents of memory nor the rights to it, and the kernel checks the range.
    if unsafe { libc::madvise(start, len, libc::MADV_HUGEPAGE) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Why [`request`] has no effect at present, if that is known.
pub fn obstacle() -> Option<String> {
    // An empty range only tests whether the kernel knows the advice.
    if let Err(error) = advise(std::ptr::null_mut(), 0) {
        return Some(format!("the kernel does not support them: {error}"));
    }
    // SAFETY: the call takes numbers and returns one. Other results than 1 leave the requested ranges their huge pages.
    if unsafe { libc::prctl(libc::PR_GET_THP_DISABLE, UNUSED, UNUSED, UNUSED, UNUSED) } == 1 {
        return Some("the process that started this one has turned them off (PR_SET_THP_DISABLE)".to_owned());
    }
    let file = forbidding_file(|name| fs::read_to_string(format!("{SETTINGS}/{name}")).ok())?;
    Some(format!("{SETTINGS}/{file} says 'never'. Write 'madvise' into that file to allow them"))
}

/// The file of the kernel's settings that says `never`. Since Linux 6.8 each size of page can override the general one.
fn forbidding_file(read: impl Fn(&str) -> Option<String>) -> Option<String> {
    let bytes = read("hpage_pmd_size").and_then(|text| text.trim().parse::<u64>().ok());
    let of_size = bytes.map(|bytes| format!("hugepages-{}kB/enabled", bytes / 1024));
    let overriding = of_size.filter(|file| read(file).is_some_and(|text| !text.contains("[inherit]")));
    let file = overriding.unwrap_or_else(|| "enabled".to_owned());
    read(&file)?.contains("[never]").then_some(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_of_the_page_size_overrides_the_general_one() {
        const OF_SIZE: &str = "hugepages-2048kB/enabled";
        for (general, of_size, expected) in [
            (None, None, None),
            (Some("always [madvise] never"), None, None),
            (Some("always madvise [never]"), None, Some("enabled")),
            (Some("always madvise [never]"), Some("always [inherit] madvise never"), Some("enabled")),
            (Some("always madvise [never]"), Some("always inherit [madvise] never"), None),
            (Some("[always] madvise never"), Some("always inherit madvise [never]"), Some(OF_SIZE)),
        ] {
            let files = [("hpage_pmd_size", Some("2097152\n")), ("enabled", general), (OF_SIZE, of_size)];
            let read = |name: &str| files.iter().find(|file| file.0 == name)?.1.map(str::to_owned);
            assert_eq!(forbidding_file(read).as_deref(), expected, "{general:?}, {of_size:?}");
        }
    }
}
