//! The sentinel lines of included files: which line counts, and what a save writes into the main file.

use crate::bench::{Bench, MONITOR, OTHER};
use sentinel::{IncludedLine, LogLevel, Millis, Reply, Sentinel, Setup};

/// A sentinel whose main file has a line `include`.
fn start(main: &str, included: &str) -> Bench {
    let included_at = main.lines().position(|line| line.starts_with("include")).map(|at| at + 1);
    let line =
        |(at, text): (usize, &str)| IncludedLine { file: "i".into(), line: at + 1, bytes: text.into(), included_at };
    let included: Vec<IncludedLine> = included.lines().enumerate().map(line).collect();
    let setup = Setup {
        config_text: main.into(),
        port: 26379,
        requirepass: None,
        group_name: Default::default(),
        log_level: LogLevel::Notice,
        seed: 1,
    };
    let mut bench = Bench::new("");
    let now = Millis { monotonic: bench.now, wall: bench.now as i64 + bench.wall_offset };
    bench.sentinel = Sentinel::with_included(setup, &included, now).unwrap();
    bench.ask("SENTINEL FLUSHCONFIG");
    bench
}

fn sentinel_user(bench: &mut Bench) -> Reply {
    let Reply::Map(mut pairs) = bench.ask("SENTINEL CONFIG GET sentinel-user") else { panic!("no map") };
    pairs.remove(0).1
}

#[test]
fn the_later_line_counts_and_a_change_survives_a_restart() {
    let included = "sentinel sentinel-user inner\n";
    for (main, first) in [
        ("include i\n", "inner"),
        ("sentinel sentinel-user outer\ninclude i\n", "inner"),
        ("include i\nsentinel sentinel-user outer\n", "outer"),
        // The `include` is on the command line.
        ("sentinel sentinel-user outer\n", "inner"),
    ] {
        let mut bench = start(main, included);
        assert_eq!(sentinel_user(&mut bench), Reply::Bulk(first.into()), "{main}");
        assert!(!bench.saved().contains("inner"), "{}", bench.saved());
        for user in ["new", "", "inner"] {
            bench.ask(&format!("SENTINEL CONFIG SET sentinel-user \"{user}\""));
            bench = start(&bench.saved(), included);
            assert_eq!(sentinel_user(&mut bench), Reply::Bulk(user.into()), "{}", bench.saved());
        }
    }
}

#[test]
fn the_state_in_the_main_file_counts_over_included_lines() {
    let included = format!(
        "{MONITOR}sentinel known-replica mymaster 10.0.0.2 6379\nsentinel known-replica mymaster 10.0.0.3 6379\n\
         sentinel known-sentinel mymaster 10.0.1.1 26379 {OTHER}\nsentinel leader-epoch mymaster 0\nsentinel config-epoch mymaster 0\n"
    );
    let first = start("include i\n", &included);
    assert_eq!(start(&first.saved(), &included).sentinel.views(), first.sentinel.views());
    // After a failover, and with the `include` below the state.
    let main = "sentinel monitor mymaster 10.0.0.2 6379 2\nsentinel known-replica mymaster 10.0.0.3 6379\n\
        sentinel config-epoch mymaster 5\nsentinel leader-epoch mymaster 5\ninclude i\n";
    let bench = start(main, &included);
    let view = &bench.sentinel.views()[0];
    assert_eq!((view.host.as_str(), view.config_epoch, view.vote_epoch, view.replicas.len()), ("10.0.0.2", 5, 5, 1));
    assert!(bench.saved().starts_with(main), "{}", bench.saved());
}

#[test]
fn a_renamed_command_of_an_included_file_can_get_its_name_back() {
    let included = "sentinel rename-command mymaster CONFIG secret\n";
    let mut bench = start(&format!("{MONITOR}include i\n"), included);
    assert!(!bench.saved().contains("rename-command"));
    bench.ask("SENTINEL SET mymaster rename-command config config");
    assert!(start(&bench.saved(), included).saved().ends_with("sentinel rename-command mymaster CONFIG CONFIG\n"));
}

#[test]
fn a_primary_that_an_included_file_names_cannot_be_removed() {
    let mut bench = start(&format!("{MONITOR}include i\n"), "sentinel auth-pass mymaster x\n");
    let Reply::Error(error) = bench.ask("SENTINEL REMOVE mymaster") else { panic!("it was removed") };
    assert!(String::from_utf8_lossy(error.as_ref()).contains("The included file i has lines about this master"));
}
