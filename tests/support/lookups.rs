//! Small questions about a server.

use crate::support::Server;
use crate::support::client::{Client, texts};
use std::path::PathBuf;

/// Whether a new connection can log in.
pub fn logs_in(server: &Server, user: &str, password: &str) -> bool {
    let login = ["AUTH", user, password];
    if let Ok(reply) = Client::tcp(server.port).unwrap().try_call(&login) {
        return crate::support::client::text(&reply) == "OK";
    }

    // A deletion of the user right after the login closes the connection before the reply. The user is then gone.
    let reply = Client::tcp(server.port).unwrap().text(&login);
    assert!(reply.starts_with("WRONGPASS"), "the server closed a login of {user}, and then replied {reply}");
    false
}

pub fn users(server: &Server) -> Vec<String> {
    texts(&server.call(&["ACL", "LIST"]))
}

pub fn option(server: &Server, name: &str) -> String {
    texts(&server.call(&["CONFIG", "GET", name])).remove(1)
}

pub fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

pub fn aof_dir(server: &Server) -> PathBuf {
    server.folder.path().join("appendonlydir")
}

pub fn temporary_files(server: &Server) -> usize {
    let is_temporary = |entry: &std::fs::DirEntry| entry.file_name().to_string_lossy().starts_with("temp-");
    std::fs::read_dir(server.folder.path()).unwrap().flatten().filter(is_temporary).count()
}
