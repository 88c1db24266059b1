//! The primary of a second group at the address of a server that is down, as replicas see it.

use super::conn::{ConnId, Parcel};
use super::world::World;

impl World {
    /// Answers a replica, if a stranger has the address and the connection is its own. Returns whether it has.
    pub(super) fn serve_as_stranger(&mut self, conn: ConnId, parcel: &Parcel) -> bool {
        let Some(accepted) = self.strangers.get_mut(&self.conns[conn].ends[1].server) else { return false };
        let answer = match parcel {
            Parcel::Syn => {
                accepted.push(conn);
                Parcel::SynAck
            }
            Parcel::Bytes(bytes) if accepted.contains(&conn) => {
                let text = String::from_utf8_lossy(bytes);
                let line = if text.contains("PSYNC") {
                    let replica = self.conns[conn].ends[0].server;
                    self.checker.fail(self.now, format!("server {replica} asks for another group's data"));
                    return true;
                } else if text.contains("group-name") {
                    "-WRONGGROUP its group-name is 'theirs', not 'ours'\r\n".into()
                } else {
                    "+OK\r\n".repeat(text.matches('*').count())
                };
                Parcel::Bytes(line.into_bytes())
            }
            Parcel::Bytes(_) | Parcel::SynAck | Parcel::End => return false,
        };
        self.send(conn, 1, answer);
        true
    }
}
