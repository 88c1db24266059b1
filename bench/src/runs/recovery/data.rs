//! The data: keys of 16 bytes with random values, which no compression shrinks.

use super::machines::Machines;
use crate::resp::{self, Control};
use crate::runs::init::MACHINES;
use crate::runs::note;
use crate::server::Product;
use anyhow::{Result, ensure};
use std::io::{Read, Write};
use std::ops::Range;
use std::time::{Duration, Instant};

/// The usual size of a value.
pub const VALUE_BYTES: usize = 200;
const KEYS_PER_REQUEST: u64 = 500;
/// So many requests are under way, so that the servers work while their disks sync.
const WINDOW: u64 = 16;
/// How often a fill may be interrupted. A machine that is this busy can cause an election.
const INTERRUPTIONS_MAX: usize = 5;
/// Options that only make the fill faster. The one base at its end is the same without them.
const WHILE_FILLING: [(&str, &str); 2] = [("auto-aof-rewrite-percentage", "0"), ("rdbcompression", "no")];

fn request(numbers: Range<u64>, value_bytes: usize) -> Result<Vec<u8>> {
    let keys: Vec<String> = numbers.map(|number| format!("key:{number:012}")).collect();
    let mut values = vec![0; keys.len() * value_bytes];
    openssl::rand::rand_bytes(&mut values)?;

    let mut words: Vec<&[u8]> = vec![b"MSET"];
    for (key, value) in keys.iter().zip(values.chunks(value_bytes)) {
        words.extend([key.as_bytes(), value]);
    }

    let mut request = Vec::new();
    resp::command(&mut request, &words);
    Ok(request)
}

/// Writes the `missing` keys. After an error, that range has those which were not acknowledged.
pub fn write(client: &mut Control<impl Read + Write>, missing: &mut Range<u64>, value_bytes: usize) -> Result<()> {
    let mut next = missing.start;
    while !missing.is_empty() {
        while next < missing.end.min(missing.start + WINDOW * KEYS_PER_REQUEST) {
            client.send_bytes(&request(next..missing.end.min(next + KEYS_PER_REQUEST), value_bytes)?)?;
            next += KEYS_PER_REQUEST;
        }

        client.answer()?;
        missing.start += KEYS_PER_REQUEST;
    }
    Ok(())
}

/// The time of `SAVE` and the size of its file. A single server runs it, so that no other save competes.
pub fn save(product: &Product, keys: u64) -> Result<(Duration, u64)> {
    let server = product.start(&[])?;
    let stream = resp::connect(server.port)?;
    // The save may take minutes, and the measurement has its own deadline.
    stream.set_read_timeout(None)?;
    let mut client = Control::over(stream);
    write(&mut client, &mut (0..keys), VALUE_BYTES)?;

    let began = Instant::now();
    client.ask("SAVE")?;
    Ok((began.elapsed(), server.folder().join("dump.rdb").metadata()?.len()))
}

/// Fills a group, and leaves each server with all data in the base of its append-only file. Returns the size of that.
pub fn fill(machines: &mut Machines, keys: u64, value_bytes: usize) -> Result<u64> {
    let mut defaults = Vec::new();
    for (option, value) in WHILE_FILLING {
        defaults.push((option, machines.option(0, option)?));
        machines.set_option(option, value)?;
    }

    let base_bytes = fill_as_configured(machines, keys, value_bytes)?;
    for (option, value) in defaults {
        machines.set_option(option, &value)?;
    }
    Ok(base_bytes)
}

/// A slower [`fill`] that sets no option. An option that was set, even to its default, no longer adapts to the data.
pub fn fill_as_configured(machines: &mut Machines, keys: u64, value_bytes: usize) -> Result<u64> {
    let mut missing = 0..keys;
    for _ in 0..=INTERRUPTIONS_MAX {
        let primary = machines.await_whole()?;
        match write(&mut machines.connect(primary)?, &mut missing, value_bytes) {
            Ok(()) => break,
            Err(error) => note(&format!("the fill was interrupted: {error:#}")),
        }
    }

    let primary = machines.await_whole()?;
    let there: u64 = machines.ask(primary, "DBSIZE")?.parse()?;
    ensure!(there == keys, "{there} keys instead of {keys}");

    machines.rewrite(&Vec::from_iter(0..MACHINES))?;
    Ok(machines.info(primary)?.number("aof_base_size"))
}
