//! Links that fail: what is logged, which address is tried next, and a former primary that comes back.

use crate::bench::{Bench, MONITOR, OTHER};
use sentinel::{Action, Event, Reply};

fn open_all(bench: &mut Bench) {
    bench.healthy = true;
    for (link, _) in bench.connects() {
        bench.give(Event::LinkOpened { link, local: "10.0.0.9".parse().unwrap() });
    }
}

fn lines(bench: &Bench, part: &str) -> Vec<String> {
    let text = |action: &Action| if let Action::Log { text, .. } = action { Some(text.clone()) } else { None };
    bench.actions.iter().filter_map(text).filter(|text| text.contains(part)).collect()
}

#[test]
fn a_refusal_is_logged_once_until_the_command_has_worked_and_without_its_arguments() {
    let mut bench = Bench::new(MONITOR);
    open_all(&mut bench);
    for times in [1, 2] {
        let refusal = b"ERR unknown command 'PING', with args beginning with: 'secret'";
        let pong = std::mem::replace(&mut bench.pong, Reply::Error(refusal.to_vec()));
        bench.run_for(5000);
        assert_eq!(
            lines(&bench, "PING was refused by master mymaster 10.0.0.1 6379: ERR unknown command").len(),
            times
        );
        bench.pong = pong;
        bench.run_for(2000);
    }
    assert!(lines(&bench, "secret").is_empty());
}

#[test]
fn the_addresses_of_a_name_are_tried_in_turn_and_only_one_that_answers_is_announced() {
    let mut bench = Bench::new("sentinel resolve-hostnames yes\nsentinel monitor m a.local 6379 1\n");
    let resolve = |bench: &mut Bench| {
        let addresses = ["10.0.0.5", "10.0.0.6"].map(|ip| ip.parse().unwrap()).to_vec();
        bench.give(Event::Resolved { name: "a.local".into(), addresses });
        bench.connects().last().unwrap().1.clone()
    };
    let refuse = |bench: &mut Bench| {
        for (link, _) in bench.connects() {
            bench.give(Event::LinkClosed { link, reason: "Connection refused".into() });
        }
        bench.run_for(200);
    };
    let announced = |bench: &mut Bench| Bench::words(&bench.ask("SENTINEL GET-MASTER-ADDR-BY-NAME m")).remove(0);
    for expected in ["10.0.0.5:6379", "10.0.0.6:6379", "10.0.0.5:6379"] {
        assert_eq!(resolve(&mut bench), expected);
        refuse(&mut bench);
        assert_eq!(announced(&mut bench), "10.0.0.5");
    }
    assert_eq!(lines(&bench, "Connection refused").len(), 1);
    assert_eq!(resolve(&mut bench), "10.0.0.6:6379");
    open_all(&mut bench);
    assert_eq!(announced(&mut bench), "10.0.0.6");
    // A sentinel that knows the primary by its other address still gets a vote.
    let vote = bench.ask(&format!("SENTINEL IS-MASTER-DOWN-BY-ADDR 10.0.0.5 6379 1 {OTHER}"));
    assert_eq!(Bench::words(&vote)[1], OTHER);
    refuse(&mut bench);
    assert_eq!(resolve(&mut bench), "10.0.0.6:6379");
}

#[test]
fn a_former_primary_that_restarts_as_a_replica_is_announced_once_and_one_that_only_hands_over_is_not() {
    for (run_id, events) in [("2", 1), ("1", 0)] {
        let mut bench = Bench::new(MONITOR);
        open_all(&mut bench);
        bench.run_for(1000);
        bench.replica_infos = vec![bench.info.replace(&"1".repeat(40), &"3".repeat(40))];
        let follows = "role:slave\r\nmaster_host:10.0.0.2\r\nmaster_port:6379\r\n";
        bench.info = format!("run_id:{}\r\n{follows}", run_id.repeat(40));
        bench.hello(OTHER, "10.0.1.2", 1, "10.0.0.2,6379", 1);
        bench.run_for(30_000);
        assert!(bench.events().iter().any(|event| event.starts_with("+switch-master")));
        let expected = "+convert-to-slave slave 10.0.0.1:6379 10.0.0.1 6379 @ mymaster 10.0.0.2 6379";
        assert_eq!(bench.events().iter().filter(|event| *event == expected).count(), events);
    }
}
