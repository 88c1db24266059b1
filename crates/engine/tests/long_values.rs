//! Long values that are shared instead of being copied. An engine that copies them is the model.

use crate::support::Server;

/// A blob, and a string in chunks.
const LENGTHS: [usize; 2] = [40_000, 300_000];

fn pattern(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8).collect()
}

#[test]
fn replies_that_share_a_value_are_those_that_copy_it() {
    let programs: [&[&str]; 9] = [
        &["GET k", "SETRANGE k 5 changed", "GET k", "APPEND k more", "MGET k none k", "DEL k"],
        &["GETRANGE k 3 -4", "GETRANGE k 70 9000", "GETRANGE k 7 9"],
        &["GETEX k EX 5", "GETEX k EX never", "GETDEL k"],
        &["SET k short GET", "GETSET k shorter"],
        &["MULTI", "GET k", "SETBIT k 9 0", "GET k", "EXEC"],
        &["GET k", "CLIENT REPLY SKIP", "GET k", "PING", "CLIENT REPLY OFF", "GET k", "CLIENT REPLY ON"],
        &["GET k", "CLIENT REPLY OFF", "MULTI", "GET k", "EXEC", "CLIENT REPLY ON"],
        &["GET k", "EVAL return(redis.call('GET','k')) 0", "EVAL error('no') 0", "GET k"],
        &["GET k", "SCAN 0", "RPUSH list a", "MGET list k", "GET list"],
    ];
    for (len, program) in LENGTHS.into_iter().flat_map(|len| programs.map(|program| (len, program))) {
        let [copied, shared] = [false, true].map(|takes_shared| {
            let mut s = Server::new();
            s.engine.clients[s.first].takes_shared = takes_shared;
            s.run_words(s.first, &[&b"SET"[..], b"k", &pattern(len)]);
            for line in program {
                s.send(s.first, &line.split(' ').collect::<Vec<_>>());
            }
            let client = &s.engine.clients[s.first];
            assert_eq!(client.out.shared_len() > 0, takes_shared, "{program:?}");
            assert!(s.engine.client_memory_bytes(s.first) >= client.output_bytes());
            (client.output_bytes(), s.take_output(s.first))
        });
        assert!(copied == shared, "{program:?} with {len} bytes");
    }
}
