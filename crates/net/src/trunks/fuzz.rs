//! The fuzz target. It feeds arbitrary bytes to both ends of a trunk, while their channels send, pause and close.

use super::frames::Name;
use super::multiplexer::{CHANNELS_MAX, Multiplexer, Report, Side};
use super::window::WINDOW_BYTES_MAX;
use crate::PeerEnd;
use std::collections::{BTreeMap, BTreeSet};

/// What the owner of a channel knows of it.
#[derive(Default)]
struct Seen {
    is_sending: bool,
    has_ended: bool,
    /// The bytes that have arrived since the channel was paused.
    after_pause: Option<usize>,
}

/// Runs one input. The first byte sets the size of the pieces in which the rest arrives.
///
/// # Panics
/// If a report is about no open channel, a name comes twice, a pause does not hold, or the reports depend on the pieces.
pub fn fuzz_trunk(data: &[u8]) {
    let Some((piece, data)) = data.split_first() else { return };
    let piece_len = usize::from(*piece) + 1;
    for side in [Side::Opening, Side::Accepting] {
        assert_eq!(bytes_by_channel(side, data, piece_len), bytes_by_channel(side, data, data.len().max(1)));
        run(side, data, piece_len);
    }
}

fn with_channels(side: Side) -> (Multiplexer, Vec<Name>) {
    let mut end = Multiplexer::new(side, Vec::new());
    let names = (0..3).filter_map(|_| end.open()).collect();
    (end, names)
}

fn bytes_by_channel(side: Side, data: &[u8], piece_len: usize) -> BTreeMap<Name, Vec<u8>> {
    let (mut end, mut all) = (with_channels(side).0, BTreeMap::<Name, Vec<u8>>::new());
    for bytes in data.chunks(piece_len) {
        let mut reports = Vec::new();
        let outcome = end.receive(bytes, &mut reports);
        for report in reports {
            if let Report::Data(name, range) = report {
                all.entry(name).or_default().extend_from_slice(&bytes[range]);
            }
        }
        if outcome.is_err() {
            break;
        }
    }
    all
}

fn run(side: Side, data: &[u8], piece_len: usize) {
    let (mut end, names) = with_channels(side);
    let mut open: BTreeMap<Name, Seen> = names.iter().map(|name| (*name, Seen::default())).collect();
    let mut used: BTreeSet<Name> = names.into_iter().collect();
    for bytes in data.chunks(piece_len).take(2000) {
        let mut reports = Vec::new();
        let outcome = end.receive(bytes, &mut reports);
        for report in reports {
            match report {
                Report::Opened(name) => {
                    assert!(side == Side::Accepting && used.insert(name));
                    open.insert(name, Seen::default());
                }
                Report::Data(name, range) => {
                    let seen = open.get_mut(&name).expect("the channel is open");
                    seen.after_pause = seen.after_pause.map(|before| before + bytes[range].len());
                    assert!(!seen.has_ended && seen.after_pause <= Some(WINDOW_BYTES_MAX));
                }
                Report::Ended(name) => open.get_mut(&name).expect("the channel is open").has_ended = true,
                Report::Closed(name, _) => assert!(open.remove(&name).is_some()),
            }
        }
        assert!(end.names().eq(open.keys().copied()) && end.channels() == open.len() && open.len() <= CHANNELS_MAX);
        if outcome.is_err() {
            return;
        }
        // The last byte of the piece decides what the owner does.
        let choice = usize::from(bytes[bytes.len() - 1]);
        let at = choice / 8 % open.len().max(1);
        let Some((&name, seen)) = open.iter_mut().nth(at) else { continue };
        match choice % 8 {
            1 if !seen.is_sending => seen.is_sending = end.send(name, vec![0; 1 + choice * 600].into()).is_none(),
            2 | 3 => {
                seen.after_pause = (choice % 8 == 2).then_some(0);
                end.set_paused(name, seen.after_pause.is_some());
            }
            4 => {
                end.close(name, PeerEnd::Closed);
                open.remove(&name);
            }
            5 => {
                if let Some(name) = end.open() {
                    assert!(used.insert(name));
                    open.insert(name, Seen::default());
                }
            }
            _ => {}
        }
        end.take_output(Vec::new(), |name, _| {
            assert!(std::mem::take(&mut open.get_mut(&name).expect("the channel is open").is_sending));
        });
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_runs() {
        let folder = format!("{}/../../fuzz/corpus/trunk", env!("CARGO_MANIFEST_DIR"));
        let mut files = 0;
        for file in std::fs::read_dir(&folder).unwrap_or_else(|error| panic!("{folder}: {error}")) {
            super::fuzz_trunk(&std::fs::read(file.unwrap().path()).unwrap());
            files += 1;
        }
        assert!(files > 0, "{folder} is empty");
    }
}
