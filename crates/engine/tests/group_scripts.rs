//! The script cache of a commit quorum's primary reaches its replicas through the stream.

use crate::support::{Server, show, values};
use engine::clients::ClientFlags;
use engine::clients::pause::Holder;
use engine::engine::Flow;
use engine::scripts::{sha_of, sha_text};
use resp::Value;

fn primary() -> Server {
    let mut server = Server::new();
    server.change_status(|status| status.leads_quorum = true);
    server
}

/// A replica that has applied this stream, and has then been elected.
fn successor(stream: &[u8]) -> Server {
    let mut server = Server::new();
    server.change_status(|status| status.is_replica = true);
    let link = server.client();
    server.engine.clients_mut()[link].flags.set(ClientFlags::PRIMARY, true);

    for command in values(stream) {
        let words: Vec<&[u8]> = command.elements().iter().filter_map(Value::as_bytes).collect();
        assert_eq!(server.send(link, &words), Flow::Done);
    }

    server.change_status(|status| status.is_replica = false);
    server.change_status(|status| status.leads_quorum = true);
    server
}

fn script(number: usize, padding: usize) -> String {
    format!("return({number})--{}", "x".repeat(padding))
}

fn has(server: &mut Server, script: &str) -> bool {
    server.run(&format!("SCRIPT EXISTS {}", sha_text(&sha_of(script.as_bytes())))) == Value::Array(vec![Value::Int(1)])
}

#[test]
fn a_script_enters_the_stream_once_however_it_arrives() {
    for way in ["EVAL # 0", "EVAL_RO # 0", "SCRIPT LOAD #", "MULTI, EVAL # 0, EXEC"] {
        let send = |server: &mut Server| {
            for line in way.replace('#', "return(7)").split(", ") {
                server.run(line);
            }
            server.take_stream()
        };
        assert_eq!(send(&mut Server::new()), b"", "outside a commit quorum");

        let mut first = primary();
        let mut next = successor(&send(&mut first));
        assert_eq!(next.run(&format!("EVALSHA {} 0", sha_text(&sha_of(b"return(7)")))), Value::Int(7), "{way}");
        assert_eq!([send(&mut first), send(&mut next)].concat(), b"", "{way}");
    }
}

#[test]
fn a_flush_reaches_the_group() {
    let mut first = primary();
    for line in ["SCRIPT LOAD return(1)", "SCRIPT FLUSH", "EVAL return(2) 0"] {
        first.run(line);
    }

    for mut server in [successor(&first.take_stream()), first] {
        assert!(!has(&mut server, "return(1)") && has(&mut server, "return(2)"));
    }
}

#[test]
fn generated_scripts_evict_neither_a_loaded_one_nor_one_in_use() {
    let mut first = primary();
    first.run("EVAL return(true) 0");
    first.run("SCRIPT LOAD return(true)");
    for number in 0..700 {
        first.run("EVAL return{} 0");
        first.run(&format!("EVAL {} 0", script(number, 0)));
    }

    for mut server in [successor(&first.take_stream()), first] {
        assert!(has(&mut server, "return(true)") && has(&mut server, "return{}"));
        assert!((0..700).filter(|number| has(&mut server, &script(*number, 0))).eq(201..700));
    }
}

#[test]
fn scripts_beyond_the_bounds_stay_with_their_primary_and_do_not_grow_the_stream() {
    for (count, padding, way, shared) in
        [(1, 1_000_000, "EVAL # 0", 0), (5, 900_000, "EVAL # 0", 4), (1001, 0, "SCRIPT LOAD #", 1000)]
    {
        let mut first = primary();
        let streams = [(); 2].map(|()| {
            for number in 0..count {
                let reply = first.run(&way.replace('#', &script(number, padding)));
                assert!(!show(&reply).starts_with('-'));
            }
            first.take_stream()
        });
        assert!(streams[1].is_empty());

        let mut next = successor(&streams[0]);
        assert_eq!((0..count).filter(|number| has(&mut next, &script(*number, padding))).count(), shared);
    }
}

#[test]
fn the_unused_scripts_of_earlier_primaries_give_way_to_a_new_one() {
    let mut first = primary();
    for number in 0..1000 {
        first.run(&format!("SCRIPT LOAD {}", script(number, 0)));
    }
    let stream = first.take_stream();

    let mut second = successor(&stream);
    assert!((1..1000).all(|number| has(&mut second, &script(number, 0))));
    second.run(&format!("SCRIPT LOAD {}", script(1000, 0)));

    let mut third = successor(&[stream, second.take_stream()].concat());
    assert!((0..=1000).filter(|number| has(&mut third, &script(*number, 0))).eq(1..=1000));
}

#[test]
fn no_note_is_written_during_a_handover() {
    let mut server = primary();
    server.run("SCRIPT LOAD return(1)");
    server.take_stream();

    server.change_status(|status| status.pauses = vec![Holder::Failover]);
    let client = server.client();
    assert_eq!(server.send(client, &["SCRIPT", "LOAD", "return(2)"]), Flow::Postponed);
    assert_eq!(server.send(client, &["SCRIPT", "FLUSH"]), Flow::Postponed);
    assert_eq!(server.run("EVAL_RO return(3) 0"), Value::Int(3));
    assert_eq!(server.take_stream(), b"");

    server.change_status(|status| status.pauses.clear());
    server.run("EVAL_RO return(3) 0");
    assert!(has(&mut successor(&server.take_stream()), "return(3)"));
}
