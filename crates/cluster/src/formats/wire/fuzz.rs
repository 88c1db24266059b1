//! What the fuzz targets `cluster_bus` and `nodes_conf` run.

use super::{decode, encode, frame};
use crate::formats::file::NodesFile;
use crate::formats::open_slots::{parse_list, write_list};

/// A packet that is read is written back with the same content, and no part of it is a packet.
///
/// # Panics
/// If not.
pub fn fuzz_packet(data: &[u8]) {
    // The fuzzer would rarely change the length together with the content.
    let mut fitted = data.to_vec();
    if let Some(length) = fitted.get_mut(4..8) {
        length.copy_from_slice(&(data.len() as u32).to_be_bytes());
    }
    for bytes in [data, &fitted] {
        let Ok(packet) = decode(bytes) else { continue };
        assert_eq!(frame(bytes), Ok(Some(bytes.len())));
        assert!(decode(&bytes[..bytes.len() - 1]).is_err());
        assert_eq!(decode(&encode(packet.header.as_ref(), &packet.body)), Ok(packet));
    }
}

/// A file that is read is written back with the same nodes, slots and epochs, and forgets no node or vote if it is cut.
///
/// # Panics
/// If not.
pub fn fuzz_file(data: &[u8]) {
    // The list of open slots in a full sync is made of the same words as the file.
    if let Some(slots) = parse_list(data) {
        assert_eq!(parse_list(write_list(slots.clone()).as_bytes()), Some(slots));
    }
    for tls in [false, true] {
        let Ok(file) = NodesFile::parse(data, tls) else { continue };
        let text = file.write(tls);
        let again = NodesFile::parse(text.as_bytes(), !tls).expect("a written file is read");
        assert_eq!((again.current_epoch, again.last_vote_epoch), (file.current_epoch, file.last_vote_epoch));
        assert_eq!(again.nodes.len(), file.nodes.len());
        for (new, old) in again.nodes.iter().zip(&file.nodes) {
            assert_eq!((new.id, new.flags, new.primary, new.epoch), (old.id, old.flags, old.primary, old.epoch));
            assert_eq!((new.endpoint.tcp_port, new.endpoint.tls_port), (old.endpoint.tcp_port, old.endpoint.tls_port));
            assert_eq!((new.endpoint.client_port, &new.endpoint.zone), (old.endpoint.client_port, &old.endpoint.zone));
            assert_eq!((&new.slots, new.endpoint.host), (&old.slots, old.endpoint.host));
        }
        let cut = data.iter().map(|byte| usize::from(*byte)).sum::<usize>() % text.len();
        if let Ok(rest) = NodesFile::parse(&text.as_bytes()[..cut], tls) {
            assert_eq!((rest.nodes.len(), rest.current_epoch), (file.nodes.len(), file.current_epoch));
            // No node votes in an epoch beyond its current one.
            assert!(rest.last_vote_epoch >= file.last_vote_epoch.min(file.current_epoch));
        }
    }
}
