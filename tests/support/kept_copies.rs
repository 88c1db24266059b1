//! The copies that a server keeps of data that a full sync replaces.

use crate::support::{Product, Server};
use std::fs;

pub const FIRST: &str = "dump.rdb.kept-1-1";

/// The names of a server's copies, whole or not.
pub fn copies(server: &Server) -> Vec<String> {
    let files = fs::read_dir(server.folder.path()).unwrap();
    let mut names: Vec<_> = files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
    names.retain(|name| name.starts_with("dump.rdb.ke"));
    names.sort();
    names
}

/// Starts a server on another one's first copy.
#[track_caller]
pub fn open_first_copy(server: &Server) -> Server {
    let mut reader = Server::prepare(Product::Ours, &[]);
    fs::copy(server.folder.file(FIRST), reader.folder.file("dump.rdb")).expect("no copy was kept");
    reader.restart();
    reader
}
