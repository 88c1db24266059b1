//! The world of revocations: real engines with configuration files, ACL files and snapshots, as one group or as three shards of a cluster.
//!
//! Operators grant and revoke logins, save and load files, and switch `replicate-acl`. Servers restart from whatever they have saved, replicas
//! lag and are promoted, and shards are cut off. The invariant: **a server never accepts a login whose revocation it knows.**
//!
//! | a server knows a revocation | because |
//! |---|---|
//! | that it has made, or got from its primary | it has the change |
//! | that another shard knew when both had the same digest | it has confirmed the change |
//! | after a restart, that it knew at its last snapshot, `ACL SAVE`, `ACL LOAD` or `CONFIG REWRITE` | any of them is enough, whichever came last |
//!
//! Each password is granted once. Only `ACL LOAD` of a file that names it grants it again.
//!
//! Limits: streams and merges arrive whole and in order, and one shard at a time goes back to older data.

use super::server::{Files, Server};
use base::rng::Rng;
use shared::spread::{Action, Event, Primary, Spreader, Trouble};
use shared::{Kind, Record};
use std::collections::BTreeSet;

const STEPS: usize = 120;
const STEP_MS: i64 = 250;
/// The steps that a healed world gets to agree and to forget.
const CALM_STEPS: usize = 60;
const USERS: [&str; 2] = ["app", "ops"];

/// A user and a password.
type Login = (&'static str, String);
type Logins = BTreeSet<Login>;

/// The revocations that a server knows, by where it keeps them.
#[derive(Clone, Debug, Default)]
struct Knowledge {
    now: Logins,
    /// In the configuration file and the ACL file.
    in_files: Logins,
    /// In the snapshot, or saved after it. `None` unless there is a snapshot from the present time of sharing.
    with_data: Option<Logins>,
}

impl Knowledge {
    fn retain(&mut self, keeps: impl Fn(&Login) -> bool) {
        for logins in [&mut self.now, &mut self.in_files].into_iter().chain(&mut self.with_data) {
            logins.retain(&keeps);
        }
    }
}

/// A place in a shard's stream: the number of its history, and of a part of that.
type Position = (u32, usize);

struct Node {
    server: Server,
    knows: Knowledge,
    position: Option<Position>,
    snapshot_position: Option<Position>,
}

/// A primary and its replica.
struct Shard {
    primary: usize,
    replica: usize,
    history: u32,
    /// The parts of the stream, each with what the primary knew after it.
    stream: Vec<(Vec<u8>, Logins)>,
    spreader: Spreader<usize, ()>,
    is_cut_off: bool,
}

struct World {
    rng: Rng,
    now_ms: i64,
    nodes: Vec<Node>,
    shards: Vec<Shard>,
    /// `replicate-acl`, which all servers have alike.
    shares: bool,
    /// A shard that is cut off still reaches the others.
    are_cuts_one_sided: bool,
    granted: Vec<Login>,
    /// The shard that has gone back to older data, if the shards have not agreed since.
    stale_shard: Option<usize>,
    trace: Vec<String>,
}

/// Runs the world of a seed. Odd seeds are clusters.
///
/// # Errors
/// What was violated, and the events that led to it.
pub fn run(seed: u64) -> Result<(), String> {
    let (result, events) = run_with_events(seed);
    result.map_err(|what| format!("seed {seed}: {what}\n{}", events.join("\n")))
}

pub(crate) fn run_with_events(seed: u64) -> (Result<(), String>, Vec<String>) {
    let mut world = World::new(seed);
    (world.run(), world.trace)
}

/// One step of a directed scenario. Shards are named by their numbers, from 0 to 2.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The shard's primary runs this command.
    Change(usize, &'static str),
    /// The shard is cut off from the others.
    CutOff(usize),
    /// From now on, a shard that is cut off still reaches the others.
    OneSidedCuts,
    /// All shards reach each other again.
    Heal,
    /// The shard's primary takes a snapshot.
    Snapshot(usize),
    /// The shard's primary runs `CONFIG REWRITE` and `ACL SAVE`.
    Save(usize),
    /// The shard's primary restarts from what it has saved.
    Restart(usize),
    /// The shard's replica gets all that its primary has, by a full sync if it needs one.
    Follow(usize),
    /// The shard's replica takes a snapshot.
    SnapshotReplica(usize),
    /// The shard's replica runs `CONFIG REWRITE` and `ACL SAVE`.
    SaveReplica(usize),
    /// The shard's replica restarts from what it has saved.
    RestartReplica(usize),
    /// So many quarters of a second pass.
    Wait(usize),
}

/// Runs these steps in a cluster whose files have the user `app`.
///
/// # Errors
/// What was violated, and the events that led to it.
pub fn play(steps: &[Step]) -> Result<(), String> {
    let mut world = World::new(1);
    for step in steps {
        world.play(*step).map_err(|what| format!("{what}\n{}", world.trace.join("\n")))?;
    }
    Ok(())
}

impl World {
    fn new(seed: u64) -> Self {
        let (mut rng, count) = (Rng::new(seed), if seed % 2 == 1 { 3 } else { 1 });
        let password = if rng.below(2) == 0 { "requirepass first\n" } else { "" };
        let line = "user app on >first ~* +get\n";
        let files = if rng.below(2) == 0 {
            Files {
                config: format!("{password}aclfile users.acl\n").into(),
                acl: Some(line.into()),
                ..Files::default()
            }
        } else {
            Files { config: format!("{password}{line}").into(), ..Files::default() }
        };
        let now_ms = 1_700_000_000_000;
        let node = |at: usize| Node {
            server: Server::start(now_ms, files.clone(), (count > 1).then_some(at), true, at % 2 == 1),
            knows: Knowledge::default(),
            position: None,
            snapshot_position: None,
        };
        let shard = |at: usize| Shard {
            primary: 2 * at,
            replica: 2 * at + 1,
            history: 0,
            stream: Vec::new(),
            spreader: Spreader::default(),
            is_cut_off: false,
        };
        Self {
            rng,
            now_ms,
            nodes: (0..2 * count).map(node).collect(),
            shards: (0..count).map(shard).collect(),
            shares: true,
            are_cuts_one_sided: seed % 4 == 3,
            // Only a default user without a password accepts `any`.
            granted: vec![("default", "any".into()), ("default", "first".into()), ("app", "first".into())],
            stale_shard: None,
            trace: Vec::new(),
        }
    }

    fn is_cluster(&self) -> bool {
        self.shards.len() > 1
    }

    fn below(&mut self, limit: usize) -> usize {
        self.rng.below(limit as u64) as usize
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..STEPS {
            self.pass_time();
            self.check()?;
            self.disturb();
            self.check()?;
        }
        self.trace.push("calm".into());
        if !self.shares {
            self.switch(false);
        }
        for shard in &mut self.shards {
            shard.is_cut_off = false;
        }
        // A name that was deleted, however often, can be used again.
        let login = self.new_login("app");
        for step in 0..CALM_STEPS {
            self.pass_time();
            if step == CALM_STEPS / 2 {
                self.change(0, &format!("ACL SETUSER app reset on >{}", login.1));
            }
            for shard in 0..self.shards.len() {
                while self.replicate(shard) {}
            }
            self.check()?;
        }
        let first = self.accepted(0);
        for (at, Node { server, .. }) in self.nodes.iter().enumerate() {
            if self.accepted(at) != first || !first.contains(&login) {
                return Err(format!("the server {at} ends with {:?}, and the first with {first:?}", self.accepted(at)));
            }
            if self.is_cluster() && server.engine.sharing.table().forgettable_bytes() > 0 {
                return Err(format!("the server {at} never forgets its deletions"));
            }
        }
        Ok(())
    }

    fn play(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Change(shard, line) => self.change(shard, line),
            Step::CutOff(shard) => self.shards[shard].is_cut_off = true,
            Step::OneSidedCuts => self.are_cuts_one_sided = true,
            Step::Heal => {
                for shard in &mut self.shards {
                    shard.is_cut_off = false;
                }
            }
            Step::Snapshot(shard) => self.take_snapshot(self.shards[shard].primary),
            Step::Save(shard) => self.save_both_files(self.shards[shard].primary),
            Step::Restart(shard) => self.restart(shard, self.shards[shard].primary),
            Step::Follow(shard) => while self.replicate(shard) {},
            Step::SnapshotReplica(shard) => self.take_snapshot(self.shards[shard].replica),
            Step::SaveReplica(shard) => self.save_both_files(self.shards[shard].replica),
            Step::RestartReplica(shard) => self.restart(shard, self.shards[shard].replica),
            Step::Wait(count) => {
                for _ in 0..count {
                    self.pass_time();
                    self.check()?;
                }
            }
        }
        self.check()
    }

    fn accepted(&self, at: usize) -> Logins {
        self.granted.iter().filter(|(user, password)| self.nodes[at].server.accepts(user, password)).cloned().collect()
    }

    fn check(&self) -> Result<(), String> {
        for (at, Node { server, knows, .. }) in self.nodes.iter().enumerate() {
            if let Some((user, password)) = knows.now.iter().find(|(user, password)| server.accepts(user, password)) {
                return Err(format!("the revoked login of {user} is back on the server {at}: {password}"));
            }
        }
        Ok(())
    }

    fn new_login(&mut self, user: &'static str) -> Login {
        let login = (user, format!("p{}", self.granted.len()));
        self.granted.push(login.clone());
        login
    }

    fn disturb(&mut self) {
        let (shard, user) = (self.below(self.shards.len()), USERS[self.below(USERS.len())]);
        let at = [self.shards[shard].primary, self.shards[shard].replica][self.below(2)];
        let may_go_back = self.stale_shard.is_none();
        match self.below(32) {
            0 | 1 => {
                let (_, password) = self.new_login(user);
                self.change(shard, &format!("ACL SETUSER {user} reset on >{password} ~* +get"));
            }
            2 => {
                let (_, password) = self.new_login(user);
                self.change(shard, &format!("ACL SETUSER {user} resetpass >{password}"));
            }
            3 | 4 => self.change(shard, &format!("ACL DELUSER {user}")),
            5 => self.change(shard, &format!("ACL SETUSER {user} off")),
            6..9 => self.change(shard, &format!("ACL SETUSER {user} resetkeys ~{}:*", self.now_ms)),
            9 => {
                let (_, password) = self.new_login("default");
                self.change(shard, &format!("CONFIG SET requirepass {password}"));
            }
            10 | 11 => self.load(shard),
            12 => self.save(at, "ACL SAVE"),
            13 | 14 => self.save(at, "CONFIG REWRITE"),
            15 | 16 => self.take_snapshot(at),
            17 | 18 if may_go_back || self.stale_shard == Some(shard) => self.restart(shard, at),
            19 | 20 if may_go_back && self.shares => self.fail_over(shard),
            21 if !self.is_cluster() => {
                let by_restart = self.below(2) == 0;
                self.switch(by_restart);
            }
            21 | 22 if self.is_cluster() => {
                let is_cut_off = self.shards.iter().all(|other| !other.is_cut_off);
                self.trace.push(format!("shard {shard} is cut off: {is_cut_off}"));
                for (number, other) in self.shards.iter_mut().enumerate() {
                    other.is_cut_off = is_cut_off && number == shard;
                }
            }
            _ => _ = self.replicate(shard),
        }
    }

    // What operators do.

    fn command(&mut self, at: usize, line: &str) -> bool {
        let reply = self.nodes[at].server.run(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        self.trace.push(format!("{at}: {line}: {:.40}", String::from_utf8_lossy(&reply).trim_end()));
        !reply.starts_with(b"-")
    }

    /// Runs a command on a primary. The logins that it ends are revoked.
    fn change(&mut self, shard: usize, line: &str) {
        let at = self.shards[shard].primary;
        let mut before = self.accepted(at);
        before.retain(|login| !self.is_unheard_password(at, login));

        self.command(at, line);
        let after = self.accepted(at);
        self.nodes[at].knows.now.extend(before.difference(&after).cloned());
        self.collect_stream(shard);
    }

    /// Whether another shard has set this password, and this server accepts it only because it accepts any.
    fn is_unheard_password(&self, at: usize, (user, password): &Login) -> bool {
        let is_open = |at: usize| self.nodes[at].server.accepts(user, "any");
        let has_it =
            |other: &Shard| !is_open(other.primary) && self.nodes[other.primary].server.accepts(user, password);
        is_open(at) && self.shards.iter().any(has_it)
    }

    fn load(&mut self, shard: usize) {
        let Some(text) = self.nodes[self.shards[shard].primary].server.files.acl.clone() else { return };
        let nobody = acl::User::new(acl::rules::Terms::default());
        let users = acl::file::parse("", &text, nobody, acl::rules::Terms::default()).expect("it has been loaded");
        let stays = |(user, password): &Login| {
            users.log_in(user.as_bytes(), &acl::hash_password(password.as_bytes())).is_none()
        };
        for node in &mut self.nodes {
            node.knows.retain(stays);
        }
        for (_, known) in self.shards.iter_mut().flat_map(|shard| &mut shard.stream) {
            known.retain(stays);
        }
        self.change(shard, "ACL LOAD");
        self.note_saved_with_data(self.shards[shard].primary);
    }

    fn save(&mut self, at: usize, line: &str) {
        if !self.command(at, line) {
            return;
        }
        let Node { server, knows, .. } = &mut self.nodes[at];
        // Beside an ACL file, the configuration file has at most the password of the default user.
        let acl_file = server.files.acl.as_ref().filter(|_| line == "CONFIG REWRITE");
        let is_saved =
            |user: &str| acl_file.is_none_or(|text| user == "default" && !acl::file::defines(text, acl::DEFAULT_NAME));
        knows.in_files.retain(|(user, _)| !is_saved(user));
        knows.in_files.extend(knows.now.iter().filter(|(user, _)| is_saved(user)).cloned());
        self.note_saved_with_data(at);
    }

    fn save_both_files(&mut self, at: usize) {
        for line in ["CONFIG REWRITE", "ACL SAVE"] {
            self.save(at, line);
        }
    }

    fn note_saved_with_data(&mut self, at: usize) {
        if let Knowledge { now, with_data: Some(with_data), .. } = &mut self.nodes[at].knows {
            with_data.clone_from(now);
        }
    }

    fn take_snapshot(&mut self, at: usize) {
        self.trace.push(format!("{at}: snapshot"));
        let node = &mut self.nodes[at];
        node.server.files.snapshot = Some(node.server.snapshot());
        node.snapshot_position = node.position;
        let has_users = self.shares && node.server.engine.sharing.table().shares(&Kind::User);
        node.knows.with_data = has_users.then(|| node.knows.now.clone());
    }

    /// Turns `replicate-acl` off or on everywhere, beginning with the primary.
    fn switch(&mut self, by_restart: bool) {
        self.shares = !self.shares;
        let Shard { primary, replica, .. } = self.shards[0];
        for at in [primary, replica] {
            self.nodes[at].knows.with_data = None;
            if by_restart {
                self.restart(0, at);
            } else {
                self.command(at, &format!("CONFIG SET replicate-acl {}", if self.shares { "yes" } else { "no" }));
            }
            self.nodes[at].server.tick();
            self.collect_stream(0);
        }
        // The replica gives its own users up for those of a table that may lag.
        self.nodes[replica].knows = Knowledge::default();
        // A part from an earlier time of sharing tells it nothing, since it ignores the users of that time after a restart.
        self.shards[0].stream.iter_mut().for_each(|(_, known)| known.clear());
    }

    // Faults.

    fn restart(&mut self, shard: usize, at: usize) {
        self.trace.push(format!("{at}: restart with replicate-acl {}", self.shares));
        let (is_primary, id) = (self.shards[shard].primary == at, self.is_cluster().then_some(at));
        let node = &mut self.nodes[at];
        node.server = Server::start(self.now_ms, node.server.files.clone(), id, self.shares, !is_primary);
        node.knows.now = node.knows.in_files.iter().chain(node.knows.with_data.iter().flatten()).cloned().collect();
        node.position = node.snapshot_position;
        if is_primary {
            self.begin_history(shard);
        }
    }

    /// Promotes the replica, with what it has.
    fn fail_over(&mut self, shard: usize) {
        let Shard { primary, replica, .. } = &mut self.shards[shard];
        std::mem::swap(primary, replica);
        self.trace.push(format!("{primary}: takes over"));
        for (at, is_replica) in [(*primary, false), (*replica, true)] {
            self.nodes[at].server.set_role(is_replica);
            self.nodes[at].server.save_role();
        }
        self.begin_history(shard);
    }

    fn begin_history(&mut self, number: usize) {
        self.stale_shard = self.is_cluster().then_some(number);
        let shard = &mut self.shards[number];
        (shard.history, shard.stream, shard.spreader) = (shard.history + 1, Vec::new(), Spreader::default());
        let node = &mut self.nodes[shard.primary];
        node.position = Some((shard.history, 0));
        node.server.engine.sharing.set_entries_current_until(i64::MIN);
    }

    // What the servers do by themselves.

    fn collect_stream(&mut self, shard: usize) {
        let shard = &mut self.shards[shard];
        let node = &mut self.nodes[shard.primary];
        let bytes = node.server.take_stream();
        if !bytes.is_empty() {
            shard.stream.push((bytes, if self.shares { node.knows.now.clone() } else { Logins::new() }));
        }
        node.position = Some((shard.history, shard.stream.len()));
    }

    /// The replica gets a full sync, or the next part of the stream. Returns whether it lacked anything.
    fn replicate(&mut self, shard: usize) -> bool {
        let Shard { primary, replica, history, stream, .. } = &self.shards[shard];
        let (snapshot, known) = (self.nodes[*primary].server.snapshot(), self.nodes[*primary].knows.now.clone());
        let node = &mut self.nodes[*replica];
        match node.position.filter(|(own, _)| own == history) {
            Some((_, next)) => {
                let Some((bytes, known)) = stream.get(next) else { return false };
                self.trace.push(format!("{replica}: follows part {next}"));
                node.server.follow(bytes);
                node.position = Some((*history, next + 1));
                if self.shares {
                    node.knows.now.clone_from(known);
                }
            }
            None => {
                self.trace.push(format!("{replica}: full sync"));
                node.server.sync_fully(&snapshot);
                node.position = Some((*history, stream.len()));
                // What the primary has lost is lost, as any write.
                node.knows.retain(|login| known.contains(login));
                if self.shares && !snapshot.is_empty() && node.server.engine.sharing.table().shares(&Kind::User) {
                    node.knows.now = known;
                }
            }
        }
        true
    }

    fn pass_time(&mut self) {
        self.now_ms += STEP_MS;
        for node in &mut self.nodes {
            node.server.engine.core.set_time(self.now_ms);
            node.server.tick();
        }
        if self.is_cluster() {
            for shard in 0..self.shards.len() {
                self.spread(shard);
            }
            let digest = |shard: &Shard| self.nodes[shard.primary].server.engine.sharing.table().cluster_digest();
            if self.shards.iter().all(|shard| digest(shard) == digest(&self.shards[0])) {
                self.stale_shard = None;
            }
        }
        for shard in 0..self.shards.len() {
            self.collect_stream(shard);
        }
    }

    /// Runs a primary's spreader until it has nothing more to do at this time.
    fn spread(&mut self, shard: usize) {
        let own = self.shards[shard].primary;
        let is_cut_off = self.shards[shard].is_cut_off && !self.are_cuts_one_sided;
        let seen =
            |other: &Shard| Primary { id: other.primary, is_failing: is_cut_off || other.is_cut_off, has_slots: true };
        let others: Vec<_> = self.shards.iter().filter(|other| other.primary != own).map(seen).collect();
        let mut events = std::collections::VecDeque::from([Event::Primaries { own, others: others.clone() }]);
        for change in self.nodes[own].server.engine.sharing.take_cluster_changes() {
            events.push_back(Event::Changed { keys: change.keys, waiter: (), patience_ms: 3000 });
        }
        events.push_back(Event::Tick);
        while let Some(event) = events.pop_front() {
            let table = self.nodes[own].server.engine.sharing.table();
            for action in self.shards[shard].spreader.handle(self.now_ms, table, event) {
                match action {
                    Action::Send { to, exchange, record } => {
                        let is_reached = others.iter().any(|other| other.id == to && !other.is_failing);
                        let answer =
                            if is_reached { self.merge(own, to, record) } else { Err(Trouble::Silent(String::new())) };
                        events.push_back(Event::Answered { from: to, exchange, answer });
                    }
                    Action::Forget { has_other_shards } => {
                        self.trace.push(format!("{own}: forgets"));
                        let engine = &mut self.nodes[own].server.engine;
                        engine.sharing.forget_deleted_users(&mut engine.core, has_other_shards);
                    }
                    Action::Release(..) | Action::Report(..) => {}
                }
            }
        }
        let until_ms = if self.shards[shard].spreader.is_current() { i64::MAX } else { i64::MIN };
        self.nodes[own].server.engine.sharing.set_entries_current_until(until_ms);
    }

    fn merge(&mut self, from: usize, to: usize, record: Record) -> Result<u64, Trouble> {
        let record =
            self.nodes[from].server.engine.sharing.sealed(&self.nodes[from].server.engine.core, record).encode();
        let reply = self.nodes[to].server.run(&[b"SHARED", b"MERGE", to.to_string().as_bytes(), &record]);
        assert!(reply.starts_with(b"$"), "{}", String::from_utf8_lossy(&reply));
        let [sent, digest] = [from, to].map(|at| self.nodes[at].server.engine.sharing.table().cluster_digest());
        if sent == digest {
            let both: Logins = self.nodes[from].knows.now.union(&self.nodes[to].knows.now).cloned().collect();
            self.nodes[from].knows.now.clone_from(&both);
            self.nodes[to].knows.now = both;
        }
        Ok(digest)
    }
}
