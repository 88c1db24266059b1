//! What the fuzzer calls: any bytes as what the other side of an encrypted connection sends.
//!
//! ```text
//!   byte 0   bit 0: we are the client; bit 1: the handshake is over; bit 2: the rest is sent by a real peer, with one byte changed
//!   byte 1   how many bytes come at once, or which byte is changed
//! ```

use crate::trial::Trial;
use crate::{Acceptor, Authority, Connector, Identity, Priority, Read, Session, Settings, Verify};
use std::sync::OnceLock;

/// Both sides, with certificates of their own.
fn sides() -> &'static (Acceptor, Connector) {
    static SIDES: OnceLock<(Acceptor, Connector)> = OnceLock::new();
    SIDES.get_or_init(|| {
        let folder = std::env::temp_dir().join(format!("rekindle-fuzz-tls-{}", std::process::id()));
        std::fs::create_dir_all(&folder).expect("the folder for temporary files can be written to");
        let put = |name: &str, bytes: &[u8]| {
            let path = folder.join(name);
            std::fs::write(&path, bytes).expect("the folder for temporary files can be written to");
            path.display().to_string()
        };
        let mut trial = Trial::new().expect("there is randomness");
        let issued = trial.issue("fuzz", 1, "").expect("there is randomness");
        let settings = Settings {
            identity: Identity {
                certificate: put("crt", &issued.certificate),
                key: put("key", &issued.key),
                password: String::new(),
            },
            authority: Authority {
                file: put("ca", &trial.authority().expect("there is memory")),
                folder: String::new(),
            },
            verify: Verify::Required,
            ..Settings::default()
        };
        let sides = (settings.acceptor().expect("they fit"), settings.connector().expect("they fit"));
        let _ = std::fs::remove_dir_all(&folder);
        sides
    })
}

/// The entry of the fuzz target `tls`.
pub fn fuzz_session(data: &[u8]) {
    let [how, number, rest @ ..] = data else { return };
    Priority::hinted_by(rest);
    let (acceptor, connector) = sides();
    let (mut ours, mut peer) = (Session::accept(acceptor), Session::connect(connector));
    if how & 1 == 1 {
        std::mem::swap(&mut ours, &mut peer);
    }
    let is_open = how & 2 == 2;
    if is_open {
        let (mut ready, mut peer_ready) = (false, false);
        while !(ready && peer_ready) {
            ready = ours.handshake().expect("they trust each other");
            peer.feed(&ours.take_output());
            peer_ready = peer.handshake().expect("they trust each other");
            ours.feed(&peer.take_output());
        }
    }
    let mut buf = [0; 256];
    if is_open && how & 4 == 4 && !rest.is_empty() {
        peer.write(rest).expect("the connection is open");
        let mut records = peer.take_output();
        let at = usize::from(*number) % records.len();
        records[at] ^= 1;
        ours.feed(&records);
        // What comes through before the change is noticed is what was sent.
        let mut got = Vec::new();
        while let Ok(Read::Bytes(len)) = ours.read(&mut buf) {
            got.extend_from_slice(&buf[..len]);
        }
        assert!(rest.starts_with(&got) && got.len() < rest.len(), "a changed record was taken");
        return;
    }
    let mut is_ready = is_open;
    for piece in rest.chunks(usize::from(*number).max(1)) {
        ours.feed(piece);
        if !is_ready {
            match ours.handshake() {
                Ok(over) => is_ready = over,
                Err(_) => break,
            }
        }
        let before = ours.read(&mut buf);
        assert!(!matches!(before, Ok(Read::Bytes(_))), "nobody has the keys to send this");
        if before.is_err() {
            break;
        }
    }
    ours.close();
    ours.take_output();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_corpus_runs() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/tls");
        let files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
        assert!(!files.is_empty(), "{folder} is empty");
        files.iter().for_each(|file| fuzz_session(&std::fs::read(file).unwrap()));
    }
}
