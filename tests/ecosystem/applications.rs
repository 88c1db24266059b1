//! Celery, BullMQ and Socket.IO as three applications of one group, with nothing but what `rekindle app` writes.

use crate::support::client::words;
use crate::support::groups::shop::{Running, Shop};
use crate::support::languages::{JOBS, Language};
use crate::support::{Client, PATIENCE, free_range, holds_within, wait_until};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

/// An application's machine, with a copy of its folder and a proxy.
struct Machine<'a> {
    shop: &'a Shop,
    name: &'static str,
    packages: &'a Path,
    port: u16,
    _proxy: Running,
}

/// The two programs of an application.
struct Programs {
    worker: Running,
    producer: Running,
}

impl<'a> Machine<'a> {
    fn set_up(shop: &'a Shop, name: &'static str, packages: &'a Path) -> Self {
        shop.run(&["app", "add", name]).expect(0, &[]);
        copy_folder(shop, name);

        let port = free_range(2) + 1;
        let proxy = shop.spawn(&["proxy", name, "--port", &port.to_string()]);
        proxy.wait_for("Ready to accept");
        Self { shop, name, packages, port, _proxy: proxy }
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.shop.folder.file(&format!("{}/{file}", self.name))).unwrap().trim_end().to_owned()
    }

    fn start(&self, role: &str) -> Running {
        let line = match (self.name, role) {
            ("celery", "worker") => "python3 -B -m celery -A celery_jobs worker --pool solo".to_owned(),
            ("celery", _) => "python3 -B celery_jobs.py".to_owned(),
            (name, _) => format!("node {name}-jobs.js {role}"),
        };
        let words = words(&line);

        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(format!("{JOBS}/failover"));
        command.env("REDIS_URL", self.read("url").replace(":6378/", &format!(":{}/", self.port)));
        command.env("PYTHONPATH", self.packages).env("NODE_PATH", self.packages.join("node_modules"));
        Running::start(&mut command, &self.shop.folder)
    }

    fn start_programs(&self) -> Programs {
        let programs = Programs { worker: self.start("worker"), producer: self.start("producer") };
        programs.await_more_jobs();
        programs
    }
}

fn copy_folder(shop: &Shop, name: &str) {
    let status = Command::new("cp").args(["-R", &format!("shop/{name}"), "."]).current_dir(shop.folder.path()).status();
    assert!(status.unwrap().success());
}

/// The numbers in the lines that begin with this word.
fn numbers(program: &Running, word: &str) -> BTreeSet<u32> {
    program
        .printed()
        .lines()
        .filter_map(|line| line.strip_prefix(word)?.split_whitespace().next()?.parse().ok())
        .collect()
}

impl Programs {
    #[track_caller]
    fn await_more_jobs(&self) {
        let wanted = numbers(&self.worker, "done").len() + 5;
        let has_come = holds_within(PATIENCE, || numbers(&self.worker, "done").len() >= wanted);
        assert!(has_come, "{}\n{}", self.worker.printed(), self.producer.printed());
    }

    /// Stops the programs, and asserts that no push has failed and that each job was done.
    #[track_caller]
    fn finish(self) {
        self.producer.signal("KILL");
        let printed = self.producer.printed();
        assert!(printed.lines().all(|line| line.starts_with("pushed")), "{printed}");

        // A broadcast from before the browser has connected reaches nobody, as with any server.
        let first = *numbers(&self.worker, "done").first().unwrap();
        let pushed = numbers(&self.producer, "pushed").split_off(&first);
        let is_drained = holds_within(PATIENCE, || numbers(&self.worker, "done").is_superset(&pushed));
        assert!(is_drained, "{printed}\n{}", self.worker.printed());
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn queues_run_side_by_side_and_lose_no_job_while_their_passwords_are_rotated() {
    let (Some(python), Some(node)) = (Language::Python.packages(), Language::Js.packages()) else { return };
    let shop = Shop::founded(3, &[]);
    let run = |line: &str, status: i32, texts: &[&str]| shop.run(&words(line)).expect(status, texts);
    run("cli config set notify-keyspace-events KEA", 0, &[]);

    let machines = [("celery", python), ("bullmq", node), ("socket-io", node)]
        .map(|(name, packages)| Machine::set_up(&shop, name, packages));
    let old_passwords = machines.each_ref().map(|machine| (machine.name, machine.read("app.password")));
    let old_proxy_password = shop.read("proxy.password");
    let log_in = |machine: &Machine| {
        Client::tcp(machine.port).unwrap().logged_in(machine.name, &machine.read("app.password")).unwrap()
    };
    let mut listener = log_in(&machines[1]);
    listener.call(&["PSUBSCRIBE", "__key*"]);
    let programs = machines.each_ref().map(Machine::start_programs);

    // Celery has database 15, and BullMQ has database 14.
    for _ in 0..200 {
        let event = crate::support::client::texts(&listener.reply());
        assert!(event[2].contains("@14__"), "{event:?}");
    }
    drop(listener);
    for (machine, other_database) in [(&machines[0], "14"), (&machines[1], "15")] {
        for line in [format!("SELECT {other_database}"), "FLUSHALL".into(), "FLUSHDB".into(), "KEYS *".into()] {
            assert!(log_in(machine).text(&words(&line)).starts_with("NOPERM"), "{line}");
        }
    }
    for machine in 0..3 {
        shop.admin(machine).ok(&["ACL", "LOG", "RESET"]);
    }

    for name in ["celery", "bullmq", "socket-io", "proxy"] {
        run(&format!("app rotate {name}"), 0, &[]);
    }
    // One machine after the other is updated, so each failover meets old and new passwords.
    let mut programs = Vec::from(programs);
    for machine in &machines {
        run("group failover", 0, &[]);
        for own in &programs {
            own.await_more_jobs();
        }
        let finish = format!("app rotate {} --finish --unused-for 0", machine.name);
        run(&finish, 1, &["still in use"]);
        run("app rotate proxy --finish --unused-for 0", 1, &["still in use"]);

        programs.remove(0).finish();
        copy_folder(&shop, machine.name);
        programs.push(machine.start_programs());
        shop.run_until(&words(&finish), 0, &["Removed the old password"]);
    }
    shop.run_until(&words("app rotate proxy --finish --unused-for 0"), 0, &["Removed the old password"]);

    run("group failover", 0, &[]);
    for own in programs {
        own.await_more_jobs();
        own.finish();
    }
    wait_until(PATIENCE, || shop.run(&["group"]).status == Some(0));
    for machine in 0..3 {
        assert_eq!(shop.admin(machine).call(&["ACL", "LOG"]).elements(), []);
        for (user, password) in old_passwords.iter().chain([&("proxy", old_proxy_password.clone())]) {
            assert!(shop.admin(machine).text(&["AUTH", user, password]).starts_with("WRONGPASS"), "{user}");
        }
    }
}
