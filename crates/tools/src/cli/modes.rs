//! The other special modes: `--pipe`, `--rdb`, `--stat`, `--latency` and its variants, `--intrinsic-latency`.

use super::download::Download;
use super::format::Style;
use super::session::Session;
use client::feed::Snapshot;
use client::{output, reason};
use resp::Value;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::{self, IsTerminal, Read, Write};
use std::time::{Duration, Instant};

/// How much of the standard input is read ahead of what the server has taken, in bytes.
const PIPE_CHUNK: usize = 64 << 10;

fn timespec(time: Duration) -> Timespec {
    Timespec::try_from(time).unwrap_or(Timespec { tv_sec: 1, tv_nsec: 0 })
}

/// `--pipe`: sends standard input unchanged, and counts replies until the reply to a final ECHO arrives.
pub fn pipe(session: &mut Session) -> Result<(), String> {
    let fail = |e: io::Error| format!("Error: {}", reason(&e));
    let timeout = session.options.pipe_timeout;
    let connection = session.connection.as_mut().ok_or("Error: not connected")?;
    connection.set_nonblocking(true).map_err(fail)?;
    let mark: [u8; 20] = {
        let mut bytes = [0; 10];
        getrandom::fill(&mut bytes).map_err(|e| format!("Error: {e}"))?;
        let text: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
        text.as_bytes().try_into().expect("ten bytes are twenty digits")
    };
    let (mut out, mut at, mut ended) = (Vec::new(), 0, false);
    let (mut replies, mut errors) = (0u64, 0u64);
    let mut quiet_since = Instant::now();
    let mut stdin = io::stdin().lock();
    let (mut input, mut arrival) = (Vec::new(), resp::Arrival::default());
    let mut done = false;
    while !done {
        if at == out.len() && !ended {
            out.resize(PIPE_CHUNK, 0);
            let n = stdin.read(&mut out).map_err(|e| format!("Error reading from stdin: {e}"))?;
            out.truncate(n);
            at = 0;
            if n == 0 {
                ended = true;
                // An empty line first ends a half-sent inline command.
                out.extend_from_slice(b"\r\n");
                resp::encode_command(&mut out, [&b"ECHO"[..], &mark].into_iter());
                println!("All data transferred. Waiting for the last reply...");
                quiet_since = Instant::now();
            }
        }
        let flags = if at < out.len() { PollFlags::IN | PollFlags::OUT } else { PollFlags::IN };
        let mut fds = [PollFd::from_borrowed_fd(connection.fd(), flags)];
        let _ = poll(&mut fds, Some(&timespec(Duration::from_secs(1))));
        let mut more = [0; 64 << 10];
        loop {
            match connection.read(&mut more) {
                Ok(0) => return Err("Server closed the connection".into()),
                Ok(n) => {
                    input.extend_from_slice(&more[..n]);
                    quiet_since = Instant::now();
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(e) => return Err(format!("Error reading from the server: {}", reason(&e))),
            }
        }
        let mut parsed = 0;
        while arrival.is_whole(&input[parsed..])
            && let Some((value, len)) = resp::parse_value(&input[parsed..]).map_err(|e| e.to_string())?
        {
            parsed += len;
            match &value {
                Value::Error(text) => {
                    errors += 1;
                    replies += 1;
                    eprintln!("{}", String::from_utf8_lossy(text));
                }
                Value::Bulk(text) if ended && *text == mark => {
                    println!("Last reply received from server.");
                    done = true;
                    break;
                }
                Value::Push(_) => {}
                Value::Null | Value::Int(_) | Value::Double(_) | Value::Bool(_) | Value::BigNumber(_) => replies += 1,
                Value::Simple(_) | Value::Bulk(_) | Value::Verbatim(..) => replies += 1,
                Value::Array(_) | Value::Set(_) | Value::Map(_) => replies += 1,
            }
        }
        input.drain(..parsed);
        while at < out.len() {
            match connection.write(&out[at..]) {
                Ok(n) => at += n,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(e) => return Err(format!("Error writing to the server: {}", reason(&e))),
            }
        }
        if ended && !timeout.is_zero() && quiet_since.elapsed() > timeout {
            println!("No replies for {} seconds: exiting.", timeout.as_secs());
            errors += 1;
            break;
        }
    }
    println!("errors: {errors}, replies: {replies}");
    if errors > 0 { Err(String::new()) } else { Ok(()) }
}

/// `--rdb` and `--functions-rdb`: fetches a snapshot like a replica does, and writes it to a file (`-`: the standard
/// output).
pub fn rdb(session: &mut Session, path: &str, functions_only: bool) -> Result<(), String> {
    // A server may refuse either option. They ask for the format with an end mark, and for a snapshot only.
    for words in [[&b"REPLCONF"[..], b"capa", b"eof"], [b"REPLCONF", b"rdb-only", b"1"]] {
        if let Value::Error(text) = session.call(&words)? {
            eprintln!("REPLCONF {} error: {}", String::from_utf8_lossy(words[1]), String::from_utf8_lossy(&text));
        }
    }
    // A refusal matters here, because the server would send the whole data set instead.
    if functions_only && let Value::Error(text) = session.call(&[b"REPLCONF", b"rdb-filter-only", b"functions"])? {
        return Err(format!("REPLCONF rdb-filter-only error: {}", String::from_utf8_lossy(&text)));
    }
    let connection = session.connection.as_mut().ok_or("Error: not connected")?;
    let snapshot = Snapshot::request(connection)?;
    match &snapshot {
        Snapshot::Mark(mark, _) => {
            eprintln!("SYNC sent to master, writing bytes of bulk transfer until EOF marker '{mark}' to '{path}'");
        }
        Snapshot::Length(length) => eprintln!("SYNC sent to master, writing {length} bytes to '{path}'"),
    }
    if path == "-" {
        snapshot.copy(connection, &mut io::stdout())?;
        io::stdout().flush().map_err(|e| format!("Error writing data to disk: {e}"))?;
    } else {
        let mut download = Download::begin(path.as_ref()).map_err(|e| format!("Error opening '{path}': {e}"))?;
        snapshot.copy(connection, download.file())?;
        download.finish().map_err(|e| format!("Error writing data to disk: {e}"))?;
    }
    eprintln!("Transfer finished with success.");
    Ok(())
}

/// `--replica`: asks for the replication stream like a replica, skips the snapshot, and prints the commands.
pub fn replica(session: &mut Session) -> Result<(), String> {
    session.call(&[b"REPLCONF", b"capa", b"eof"])?;
    // The data is not needed, and a server that supports this option sends none.
    session.call(&[b"REPLCONF", b"rdb-filter-only", b""])?;
    let connection = session.connection.as_mut().ok_or("Error: not connected")?;
    let snapshot = Snapshot::request(connection)?;
    let is_diskless = matches!(snapshot, Snapshot::Mark(..));
    eprintln!("SYNC with master, discarding the snapshot...");
    snapshot.copy(connection, &mut io::sink())?;
    eprintln!("SYNC done. Logging commands from master.");
    if is_diskless {
        // After a diskless transfer the primary starts the stream when the replica acknowledges the snapshot. Redis
        // accepts that only after it has seen the exit of the child process that sent it.
        std::thread::sleep(Duration::from_secs(1));
        connection.send(&["REPLCONF", "ACK", "0"]).map_err(|e| format!("Error: {}", reason(&e)))?;
    }
    session.options.style = Style::Csv;
    loop {
        let mut command = session.read_next()?;
        // The record of shared users has hashes of passwords.
        if let Value::Array(words) = &mut command
            && let [name, record] = &mut words[..]
            && name.as_bytes() == Some(&b"PING"[..])
            && record.as_bytes().is_some_and(|bytes| bytes.starts_with(shared::MAGIC))
        {
            *record = Value::Bulk("rekindle-shared (redacted)".into());
        }
        session.print(&command, false);
        output::check()?;
    }
}

/// A size in the unit that suits it.
fn human(bytes: i64) -> String {
    let n = bytes as f64;
    match bytes {
        b if b < 1 << 10 => format!("{b}B"),
        b if b < 1 << 20 => format!("{:.2}K", n / 1024.0),
        b if b < 1 << 30 => format!("{:.2}M", n / 1048576.0),
        _ => format!("{:.2}G", n / 1073741824.0),
    }
}

/// `--stat`: a line of figures every interval, for ever.
pub fn stat(session: &mut Session) -> Result<(), String> {
    let interval = if session.options.interval.is_zero() { Duration::from_secs(1) } else { session.options.interval };
    let mut requests_before = 0;
    for row in 0u64.. {
        let info = loop {
            match session.call(&[b"INFO"]) {
                Ok(Value::Error(text)) => return Err(format!("ERROR: {}", String::from_utf8_lossy(&text))),
                Ok(value) => break client::Info::of(&value),
                Err(error) if row == 0 => return Err(error),
                Err(_) => std::thread::sleep(interval),
            }
        };
        let number = |name: &str| info.number(name);
        let is_db = |name: &&str| name.strip_prefix("db").is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit()));
        let keys: i64 = info.names().filter(is_db).filter_map(|db| info.part(db, "keys").parse::<i64>().ok()).sum();
        if row % 20 == 0 {
            println!("------- data ------ --------------------- load -------------------- - child -");
            println!("keys       mem      clients blocked requests            connections          ");
        }
        let requests = number("total_commands_processed");
        let shown =
            if row == 0 { format!("{requests} (+0)") } else { format!("{requests} (+{})", requests - requests_before) };
        requests_before = requests;
        let (saving, rewriting) = (number("rdb_bgsave_in_progress") != 0, number("aof_rewrite_in_progress") != 0);
        let child = match (saving, rewriting, number("loading") != 0) {
            (_, _, true) => "LOAD",
            (true, true, _) => "SAVE + AOF",
            (true, false, _) => "SAVE",
            (false, true, _) => "AOF",
            _ => "",
        };
        println!(
            "{keys:<11}{:<9}{:<8}{:<8}{shown:<20}{:<12}{child}",
            human(number("used_memory")),
            number("connected_clients"),
            number("blocked_clients"),
            number("total_connections_received")
        );
        output::check()?;
        std::thread::sleep(interval);
    }
    Ok(())
}

/// One PING's time, in milliseconds.
fn ping(session: &mut Session) -> Result<f64, String> {
    let start = Instant::now();
    session.call(&[b"PING"])?;
    Ok(start.elapsed().as_secs_f64() * 1000.0)
}

/// `--latency` and `--latency-history`: the round-trip time of PINGs, shown live on a terminal and otherwise once.
pub fn latency(session: &mut Session, history: bool) -> Result<(), String> {
    let live = io::stdout().is_terminal() && session.options.style == Style::People;
    let default = Duration::from_secs(if history { 15 } else { 1 });
    let period = if session.options.interval.is_zero() { default } else { session.options.interval };
    loop {
        let start = Instant::now();
        let (mut least, mut most, mut sum, mut n) = (f64::MAX, 0f64, 0.0, 0u64);
        loop {
            let ms = ping(session)?;
            (least, most, sum, n) = (least.min(ms), most.max(ms), sum + ms, n + 1);
            let mean = sum / n as f64;
            let over = start.elapsed() >= period && (history || !live);
            if live {
                print!("\x1b[0G\x1b[2Kmin: {least:.0}, max: {most:.0}, avg: {mean:.2} ({n} samples)");
                if history {
                    print!(" -- {:.2} seconds range", start.elapsed().as_secs_f64());
                    if over {
                        println!();
                    }
                }
            } else if over {
                match session.options.style {
                    Style::Csv => println!("{least:.0},{most:.0},{mean:.2},{n}"),
                    Style::Json | Style::QuotedJson => {
                        println!("{{\"min\": {least:.0}, \"max\": {most:.0}, \"avg\": {mean:.2}, \"count\": {n}}}")
                    }
                    Style::People | Style::Raw => println!("{least:.0} {most:.0} {mean:.2} {n}"),
                }
            }
            if over && !history {
                return Ok(());
            }
            output::check()?;
            if over {
                break;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// `--latency-dist`: the share of PINGs in each range of times, one line per interval.
pub fn latency_dist(session: &mut Session) -> Result<(), String> {
    const BOUNDS_MS: [f64; 10] = [0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 50.0, 100.0, 1000.0];
    let period = if session.options.interval.is_zero() { Duration::from_secs(1) } else { session.options.interval };
    println!("share of PINGs in % by time: {} ms, more", BOUNDS_MS.map(|b| format!("≤{b}")).join(" "));
    loop {
        let start = Instant::now();
        let mut counts = [0u64; BOUNDS_MS.len() + 1];
        while start.elapsed() < period {
            let ms = ping(session)?;
            counts[BOUNDS_MS.iter().position(|b| ms <= *b).unwrap_or(BOUNDS_MS.len())] += 1;
            std::thread::sleep(Duration::from_millis(1));
        }
        let total: u64 = counts.iter().sum();
        println!("{}", counts.map(|c| format!("{:>5.1}", 100.0 * c as f64 / total.max(1) as f64)).join(" "));
        output::check()?;
    }
}

/// `--intrinsic-latency`: the longest pause that the machine itself imposes on a busy process.
pub fn intrinsic(seconds: u64) -> Result<(), String> {
    let end = Instant::now() + Duration::from_secs(seconds);
    let (mut longest, mut runs, mut work) = (Duration::ZERO, 0u64, 1u64);
    let begin = Instant::now();
    loop {
        let start = Instant::now();
        for i in 0..100u64 {
            work = std::hint::black_box(work.wrapping_mul(6364136223846793005).wrapping_add(i));
        }
        let time = start.elapsed();
        runs += 1;
        if time > longest {
            longest = time;
            println!("Max latency so far: {} microseconds.", time.as_micros());
            output::check()?;
        }
        if Instant::now() >= end {
            break;
        }
    }
    let mean = begin.elapsed().as_secs_f64() / runs as f64 * 1e6;
    println!("\n{runs} total runs (avg latency: {mean:.4} microseconds / {:.2} nanoseconds per run).", mean * 1000.0);
    println!("Worst run took {:.0}x longer than the average latency.", longest.as_secs_f64() * 1e6 / mean);
    Ok(())
}
