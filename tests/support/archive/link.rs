//! A connection that plays an archiver.

use crate::support::client::text;
use crate::support::waiting::connection;
use crate::support::{PATIENCE, Server, wait_until};
use std::io::{Read, Write};
use std::net::TcpStream;

pub struct Archiver {
    pub socket: TcpStream,
    pub received: Vec<u8>,
}

impl Archiver {
    /// Asks for a full sync.
    pub fn attach(server: &Server) -> Self {
        let mut archiver = Self { socket: connection(server.port), received: Vec::new() };
        archiver.send("REPLCONF listening-port 7777 capa eof capa psync2 capa archiver");
        archiver.read_until("+OK\r\n");
        archiver.received.clear();
        archiver.send("PSYNC ? -1");
        archiver
    }

    /// One that has stored its snapshot and nothing more.
    pub fn stored(server: &Server) -> Self {
        let mut archiver = Self::attach(server);
        let offset = archiver.finish_sync(server);
        archiver.send(&format!("REPLCONF ACK {offset} STORED {offset}"));
        wait_until(PATIENCE, || server.number("archive_lag_bytes") >= 0);
        archiver
    }

    pub fn send(&mut self, line: &str) {
        self.socket.write_all(format!("{line}\r\n").as_bytes()).unwrap();
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.received).into_owned()
    }

    #[track_caller]
    fn read_while(&mut self, condition: impl Fn(&str) -> bool) {
        while condition(&self.text()) {
            let mut bytes = [0; 4096];
            let len = self.socket.read(&mut bytes).unwrap();
            assert!(len > 0, "{}", self.text());
            self.received.extend(&bytes[..len]);
        }
    }

    #[track_caller]
    pub fn read_until(&mut self, wanted: &str) {
        self.read_while(|text| !text.contains(wanted));
    }

    /// Reads the snapshot and acknowledges it. Returns its offset.
    pub fn finish_sync(&mut self, server: &Server) -> i64 {
        let mark = |text: &str| Some(text.split_once("$EOF:")?.1.get(..40)?.to_owned());
        self.read_while(|text| mark(text).is_none_or(|mark| text.matches(&mark).count() < 2));
        let offset: i64 = self.text().split_whitespace().nth(2).unwrap().parse().unwrap();
        wait_until(PATIENCE, || server.info("archiver0").contains("state=online"));
        self.send(&format!("REPLCONF ACK {offset}"));
        offset
    }
}
