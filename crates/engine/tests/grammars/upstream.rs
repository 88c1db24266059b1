//! A replica of ours that runs what a real server propagates.

use crate::grammars::compare::ask;
use crate::support::peer::{Connection, Peer};
use crate::support::{Server, values, words};
use crate::types::every_type::assert_same_digest;
use engine::clients::ClientFlags;
use resp::Value;

const MARK: &[u8] = b"$8\r\nupstream\r\n$4\r\nmark\r\n";

pub struct Follower {
    link: Connection,
    server: Server,
}

impl Follower {
    /// Follows a server that is still empty.
    pub fn of(primary: &mut Peer) -> Follower {
        primary.run(&words("CONFIG SET repl-ping-replica-period 9999 repl-timeout 99999"));
        let (mut link, mut bytes) = (primary.another(), Vec::new());
        link.send(&["SYNC"]);
        let has_snapshot = |bytes: &[u8]| {
            let header = bytes.trim_ascii_start().strip_prefix(b"$")?;
            let end = header.iter().position(|byte| *byte == b'\r')?;
            Some(header.len() == end + 2 + str::from_utf8(&header[..end]).ok()?.parse::<usize>().ok()?)
        };
        while has_snapshot(&bytes) != Some(true) {
            link.receive(&mut bytes);
        }
        let mut server = Server::new();
        server.engine.clients_mut()[server.first].flags.set(ClientFlags::PRIMARY, true);
        Follower { link, server }
    }

    /// Runs all that the primary has propagated. No command may fail, and the data must be the primary's.
    pub fn catch_up(&mut self, primary: &mut Peer) {
        primary.run(&words("PUBLISH upstream mark"));
        let mut bytes = Vec::new();
        while !bytes.ends_with(MARK) {
            self.link.receive(&mut bytes);
        }
        for command in values(&bytes) {
            let Value::Array(parts) = command else { panic!("the stream has {command:?}") };
            let command: Vec<_> = parts.iter().map(|part| part.as_bytes().expect("a string").to_vec()).collect();
            ask(&mut self.server, &command);
            assert_eq!(self.server.engine.stats().errors_total, 0, "{}", command.join(&b' ').escape_ascii());
        }
        self.server.take_stream();
        drop(self.server.engine.store_mut().current_mut().take_trash());
        assert_same_digest(&self.server, primary);
    }
}
