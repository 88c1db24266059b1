//! Copies of a running member's append-only files, as `cp`, `tar` and `rsync --append` make them.

use super::recoveries::DURABLE;
use crate::support::client::texts;
use crate::support::groups::voters::Voters;
use crate::support::lookups::aof_dir;
use crate::support::{Product, Server, free_port, peer_products};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

const WRITES_PER_PAUSE: usize = 150;
const VALUE_BYTES: usize = 2000;
const PAUSES: usize = 3;
/// How much each copy reads of a file between two pauses. The last reads all that there is, and later appends the rest.
const PIECE_BYTES: [u64; 5] = [4096, 50_001, 393_216, 400_003, u64::MAX];

fn value(number: usize) -> String {
    format!("{number:0VALUE_BYTES$}")
}

/// Adds the next piece of each file to its copy.
fn copy_piece(from: &Path, to: &Path, bytes: u64) {
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let mut copy = File::options().create(true).append(true).open(to.join(entry.file_name())).unwrap();
        let mut original = File::open(entry.path()).unwrap();
        original.seek(SeekFrom::Start(copy.metadata().unwrap().len())).unwrap();
        io::copy(&mut original.take(bytes), &mut copy).unwrap();
    }
}

/// Makes a copy for each size of a piece. The primary acknowledges writes in each pause. Returns the folders.
fn copy_with_pauses(group: &mut Voters) -> [PathBuf; PIECE_BYTES.len()] {
    let primary = &group.0[0];
    let copies = PIECE_BYTES.map(|bytes| primary.folder.path().join(format!("copy-{bytes}")));
    for copy in &copies {
        fs::create_dir(copy).unwrap();
    }

    for round in 0..=PAUSES {
        for number in round * WRITES_PER_PAUSE..(round + 1) * WRITES_PER_PAUSE {
            primary.int(&["RPUSH", "writes", &value(number)]);
        }
        for (copy, bytes) in copies.iter().zip(PIECE_BYTES) {
            copy_piece(&aof_dir(primary), copy, bytes);
        }
    }

    // A server that starts on a copy would find the group, and fetch what it lacks.
    for server in &mut group.0 {
        server.kill();
    }
    copies
}

fn prepare_loader(product: Product, copy: &Path) -> Server {
    // A member without its group answers reads only as a replica.
    let nobody = free_port().to_string();
    let loader = Server::prepare(product, &[&DURABLE[..], &["--replicaof", "127.0.0.1", &nobody]].concat());
    fs::create_dir(aof_dir(&loader)).unwrap();
    copy_piece(copy, &aof_dir(&loader), u64::MAX);
    loader
}

/// Checks that a server has a beginning of the writes, and returns their number.
#[track_caller]
fn count_gapless_writes(server: &Server) -> usize {
    let loaded = texts(&server.call(&["LRANGE", "writes", "0", "-1"]));
    let gap = loaded.iter().enumerate().position(|(number, own)| *own != value(number));
    assert_eq!(gap, None, "{:?} has {} writes", server.product, loaded.len());
    loaded.len()
}

#[test]
fn each_copy_loads_as_a_beginning_of_the_acknowledged_writes() {
    let mut group = Voters::start(&DURABLE);
    let acknowledged = (PAUSES + 1) * WRITES_PER_PAUSE;

    for (copy, bytes) in copy_with_pauses(&mut group).iter().zip(PIECE_BYTES) {
        // A command and its mark add less than 200 bytes to a value, and the group's record takes the room of one.
        let copied = bytes.saturating_mul(PAUSES as u64 + 1) / (VALUE_BYTES as u64 + 200) - 1;
        let least = acknowledged.min(copied as usize);

        for product in peer_products().into_iter().chain([Product::Ours]) {
            let mut loader = prepare_loader(product, copy);
            loader.restart();
            assert!(count_gapless_writes(&loader) >= least, "{product:?}, pieces of {bytes} bytes");
        }
    }
}
