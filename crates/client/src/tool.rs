//! What the command lines of all tools share: parsing the arguments, the exit status, and figures for people.

use std::process::ExitCode;

/// Parses the arguments and runs a tool, which returns its exit status. Wrong arguments and errors give the status `trouble`.
pub fn run<O: clap::Parser>(args: &[String], trouble: u8, tool: fn(&O) -> Result<u8, String>) -> ExitCode {
    let name = O::command().get_name().to_owned();
    ExitCode::from(match O::try_parse_from([&name].into_iter().chain(args)) {
        Ok(options) => tool(&options).inspect_err(|error| eprintln!("{name}: {error}")).unwrap_or(trouble),
        // The status 0 after the help would mean "healthy" or "no difference" to a script.
        Err(error) if !error.use_stderr() && names_host(args) => {
            eprintln!("{name}: -h is not the host here. Give the server as one argument, HOST:PORT");
            trouble
        }
        Err(error) if error.print().is_ok() && !error.use_stderr() => 0,
        Err(_) => trouble,
    })
}

/// Whether the arguments use `-h HOST` as `redis-cli` does. To these tools `-h` asks for the help.
fn names_host(args: &[String]) -> bool {
    let is_joined = |arg: &String| arg.strip_prefix("-h").is_some_and(|rest| !rest.is_empty());
    args.iter().any(is_joined) || args.windows(2).any(|pair| pair[0] == "-h" && !pair[1].starts_with('-'))
}

/// A number of bytes for people.
pub fn size(bytes: u64) -> String {
    let units = [("TB", 40), ("GB", 30), ("MB", 20), ("kB", 10)];
    match units.into_iter().find(|(_, shift)| bytes >> shift > 0) {
        // With a fourth digit and a fraction, the text would fill its column in `top`.
        Some((unit, shift)) if bytes >> shift >= 999 => format!("{} {unit}", bytes >> shift),
        Some((unit, shift)) => format!("{:.1} {unit}", bytes as f64 / (1u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}
