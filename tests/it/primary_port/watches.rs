//! In a commit quorum, a moved `WATCH` fails its `EXEC` only if a key may have changed.

use super::failovers::{hand_over, voters_with};
use super::messages::{DEBUGS, crash_behind, session_after, start};
use super::receipts::RECEIPTS;
use crate::support::{Client, PATIENCE, Server, wait_until};
use resp::Value;

fn run(client: &mut Client, lines: &str) {
    for line in lines.split(';').filter(|line| !line.is_empty()) {
        let reply = client.call(&line.split(' ').collect::<Vec<_>>());
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
    }
}

/// Whether a transaction runs. The session may have begun it already.
pub(super) fn commits(session: &mut Client) -> bool {
    session.call(&["MULTI"]);
    session.call(&["INCR", "commits"]);
    match session.call(&["EXEC"]) {
        Value::Null => false,
        Value::Array(_) => true,
        other => panic!("{other:?}"),
    }
}

/// What a session does, what another client does before the failover and after it, and whether `EXEC` then runs.
/// `#` stands for a key of its own.
const CASES: [(&str, &str, &str, bool); 14] = [
    ("WATCH #", "", "", true),
    ("SET # 1;WATCH # other;GET #;MULTI", "", "", true),
    ("WATCH #", "SET #:other 1", "SET #:other 2;PUBLISH # 1;XGROUP CREATE #:log g $ MKSTREAM", true),
    ("SELECT 3;WATCH #;SELECT 0", "", "", true),
    ("WATCH #", "SET # 1", "", false),
    ("WATCH #", "", "SET # 1", false),
    ("WATCH #", "", "SET # 1;DEL #", false),
    ("WATCH #;MULTI", "SET # 1;DEL #", "", false),
    ("SET # 1;WATCH #", "", "EVAL redis.call('SET',ARGV[1],1) 0 #", false),
    ("SET # 1;WATCH #;WATCH other", "", "EXPIRE # 1000", false),
    ("SET # 1;WATCH #;INCR #;WATCH other", "", "", false),
    ("SELECT 3;WATCH #;SELECT 0", "", "SELECT 3;SET # 1;DEL #", false),
    ("SET # 1;WATCH #;INCR #;UNWATCH;WATCH #", "", "", true),
    ("WATCH #", "", "SET #:source 1;RENAME #:source #;UNLINK #", false),
];

/// Sessions in the middle of each case.
struct Watchers(Vec<(Client, String, usize)>);

impl Watchers {
    fn begin(ports: &[u16], primary: &Server) -> Self {
        let mut all = Vec::new();
        for port in ports {
            for (number, (own, before, ..)) in CASES.into_iter().enumerate() {
                let key = format!("key:{port}:{number}");
                let mut session = Client::tcp(*port).unwrap();
                run(&mut session, &own.replace('#', &key));
                run(&mut primary.client(), &before.replace('#', &key));
                all.push((session, key, number));
            }
        }
        Self(all)
    }

    fn interfere(&self, primary: &Server) {
        for (_, key, number) in &self.0 {
            run(&mut primary.client(), &CASES[*number].2.replace('#', key));
        }
    }

    fn check(&mut self) {
        for (session, key, number) in &mut self.0 {
            assert_eq!(commits(session), CASES[*number].3, "{key}: {:?}", CASES[*number]);
        }
    }
}

#[test]
fn after_a_crash_exec_runs_unless_either_primary_has_changed_a_watched_key() {
    let (mut group, proxy) = start(&[]);
    let mut watchers = Watchers::begin(&[proxy.port], &group.0[0]);

    crash_behind(&proxy, &mut group, |primary| watchers.interfere(primary));
    watchers.check();

    let failures = CASES.iter().filter(|case| !case.3).count();
    assert_eq!(group.0[1].number("relay_failed_watches"), failures as i64);
}

#[test]
fn watches_outlast_planned_failovers_on_the_port_of_each_server() {
    let (group, ports) = voters_with("lease", &RECEIPTS);
    let mut watchers = Watchers::begin(&ports, &group.0[0]);

    hand_over(&group, &group.0[1]);
    hand_over(&group, &group.0[2]);
    watchers.interfere(&group.0[2]);
    watchers.check();
}

#[test]
fn exec_fails_after_a_crash_in_any_doubt() {
    let many: Vec<String> = (0..65).map(|number| number.to_string()).collect();
    let many = format!("WATCH {}", many.join(" "));

    // What the session does, and what the next primary does before the session arrives.
    let cases = [
        (&many[..], ""),
        ("SET k 1;WATCH k", "SWAPDB 0 1;SET copy 1;SWAPDB 0 1"),
        ("SET k 1;WATCH k", "DEBUG POPULATE 1"),
        ("AUTH app app-secret;WATCH k", "ACL SETUSER app resetkeys ~commits"),
    ];
    for (own, meanwhile) in cases {
        let (mut group, proxy) = start(&DEBUGS);
        let mut session = session_after(&proxy, own);

        crash_behind(&proxy, &mut group, |primary| run(&mut primary.client(), meanwhile));
        assert!(!commits(&mut session), "{own}: {meanwhile}");
    }
}

#[test]
fn exec_fails_after_a_crash_if_a_watched_key_has_expired_and_nobody_has_removed_it() {
    let (mut group, proxy) = start(&DEBUGS);
    for server in &group.0 {
        server.ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    }

    // On a stalled machine the key may be gone before it is watched.
    let mut session = proxy.session();
    wait_until(PATIENCE, || {
        run(&mut session, "UNWATCH;SET k 1 PX 3000;WATCH k");
        session.call(&["EXISTS", "k"]) == Value::Int(1)
    });

    crash_behind(&proxy, &mut group, |_| std::thread::sleep(std::time::Duration::from_millis(3001)));
    assert!(!commits(&mut session));
}

#[test]
fn exec_fails_after_a_crash_if_a_script_that_still_runs_has_changed_a_watched_key() {
    let (mut group, proxy) = start(&[]);
    let mut session = session_after(&proxy, "WATCH k");
    let script = "redis.call('SET', 'k', 1) redis.call('DEL', 'k') \
                  local began = redis.call('TIME')[1] while redis.call('TIME')[1] - began < 3 do end";

    let mut scripter = group.0[1].client();
    crash_behind(&proxy, &mut group, |_| scripter.send(&["EVAL", script, "0"]));
    assert_eq!(scripter.reply(), Value::Null);
    assert!(!commits(&mut session));
}
