//! Splits the time of a durable write into its waits, from outside, so that any build can be measured.
//!
//! The *floor* is what the first three waits add up to: no commit quorum on these disks can answer sooner.

use super::init::Folders;
use crate::resp::{Control, Stream};
use crate::table::median;
use anyhow::Result;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

const SAMPLES: usize = 300;
/// The pause before each sample. A processor that has slept is slower, as it is below full load.
const PAUSE: Duration = Duration::from_micros(1500);
const RECORD: [u8; 128] = [b'#'; 128];

/// Median times in milliseconds.
pub struct Waits {
    /// A write without effect, which goes to the primary and needs no disk.
    pub request_ms: f64,
    /// A write into written space and its sync, by this process.
    pub sync_ms: f64,
    /// A `PING` to a server's ordinary port, which stands for the way to a voter and back.
    pub round_trip_ms: f64,
    /// A write that meets no other.
    pub lone_write_ms: f64,
}

fn median_ms(mut sample: impl FnMut(usize) -> Result<()>) -> Result<f64> {
    let mut times = Vec::new();
    for number in 0..SAMPLES {
        std::thread::sleep(PAUSE);
        let began = Instant::now();
        sample(number)?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(&times))
}

fn time_requests(clients: &mut [Control<impl Stream>], request: &str) -> Result<f64> {
    median_ms(|number| clients[number % clients.len()].ask(request).map(drop))
}

fn time_syncs(folders: &Folders, delay: Duration) -> Result<f64> {
    let file = File::create(folders.file("synced"))?;
    file.write_all_at(&RECORD.repeat(SAMPLES), 0)?;
    file.sync_all()?;

    median_ms(|number| {
        file.write_all_at(&RECORD, (number * RECORD.len()) as u64)?;
        std::thread::sleep(delay);
        Ok(file.sync_data()?)
    })
}

impl Waits {
    /// Measures an otherwise idle group, each of whose syncs takes `delay` longer. The clients take turns.
    pub fn measure(folders: &Folders, clients: &mut [Control<impl Stream>], delay: Duration) -> Result<Self> {
        Ok(Self {
            request_ms: time_requests(clients, "SET absent value XX")?,
            sync_ms: time_syncs(folders, delay)?,
            round_trip_ms: time_requests(&mut [folders.client(folders.ports[1])?], "PING")?,
            lone_write_ms: time_requests(clients, "SET lone value")?,
        })
    }

    pub fn floor_ms(&self) -> f64 {
        self.request_ms + self.sync_ms + self.round_trip_ms
    }
}
