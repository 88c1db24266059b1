//! No command shows a change that is not committed, or makes one that a failover loses. These tests go through the
//! whole table of commands, so a new command fails them until it has a line here or in `footprints.rs`.

use crate::footprints::{MORE_LINES, run};
use crate::key_states::LINES;
use crate::support::{Server, show, values, words};
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::{Flow, server_commands};
use engine::scripts::{sha_of, sha_text};
use engine::store::footprints::Footprint;
use engine::table::Command;
use resp::Value;
use spec::Flags;

fn commands() -> impl Iterator<Item = &'static Command> {
    server_commands().iter_all().filter(|command| command.subcommands.is_empty() || command.arity_fits(1))
}

fn command_of(line: &str) -> &'static Command {
    let words = words(line);
    let command = server_commands().find(&words[0]).unwrap();
    words.get(1).and_then(|word| command.subcommand(word)).unwrap_or(command)
}

fn names_keys(command: &Command) -> bool {
    let has_keys = command.spec.keys.iter().any(|key| !key.flags.contains(&"NOT_KEY"));
    command.flags.any(Flags::WRITE | Flags::READONLY) && has_keys && command.program.is_none()
}

fn primary() -> Server {
    let mut server = Server::new();
    server.change_status(|status| status.leads_quorum = true);
    server
}

// Commands that name keys.

/// What the keys hold before a command. Some have a part that a read can change.
const STATES: &[&str] = &[
    "DEL @",
    "SET @ 12",
    "PFADD @ x y",
    "RPUSH @ a b a",
    "HSET @ f v g w n 1; HEXPIRE @ 100 FIELDS 1 g",
    "SADD @ a b",
    "ZADD @ 1 a 2 b",
    "XADD @ 1 f v; XGROUP CREATE @ g 0; XREADGROUP GROUP g c STREAMS @ >; XADD @ 2 f v",
    "XADD @ 1 f v; XADD @ 2 f v; XGROUP CREATE @ g 0; XREADGROUP GROUP g c STREAMS @ >; XDEL @ 1",
];

/// A primary and its replica, with the same clock.
struct Pair {
    primary: Server,
    replica: Server,
    link: ClientKey,
}

impl Pair {
    fn new() -> Self {
        let mut replica = Server::new();
        replica.change_status(|status| status.is_replica = true);
        let link = replica.client();
        replica.engine.clients_mut()[link].flags.set(ClientFlags::PRIMARY, true);
        Self { primary: primary(), replica, link }
    }

    /// Returns whether there was anything to replicate.
    fn replicate(&mut self) -> bool {
        let commands = values(&self.primary.take_stream());
        for command in &commands {
            let words = Vec::from_iter(command.elements().iter().filter_map(Value::as_bytes));
            assert_eq!(self.replica.send(self.link, &words), Flow::Done);
        }
        !commands.is_empty()
    }
}

/// Removes the times at which the consumers of a stream were last seen. Like the access time of a key, they are each
/// server's own.
fn without_activity(value: &Value) -> Value {
    let Value::Array(items) = value else { return value.clone() };
    let is_time = |at: usize| at > 0 && matches!(items[at - 1].as_bytes(), Some(b"seen-time" | b"active-time"));
    Value::Array((0..items.len()).filter(|at| !is_time(*at)).map(|at| without_activity(&items[at])).collect())
}

fn contents(server: &mut Server, key: &str) -> [String; 2] {
    let value = match server.run(&format!("XINFO STREAM {key} FULL")) {
        Value::Error(_) => server.run(&format!("DUMP {key}")),
        stream => without_activity(&stream),
    };
    [show(&value), show(&server.run(&format!("PEXPIRETIME {key}")))]
}

#[test]
fn each_change_of_a_key_reaches_the_replicas_and_the_commit_gate() {
    let lines = LINES.iter().chain(MORE_LINES).filter(|line| !line.ends_with(' ') && names_keys(command_of(line)));
    let lines = Vec::from_iter(lines.map(|line| (*line, command_of(line))));
    let has_line = |command: &Command| lines.iter().any(|(_, other)| other.index == command.index);
    let missing = Vec::from_iter(commands().filter(|command| names_keys(command) && !has_line(command)));
    assert!(missing.is_empty(), "add a line to MORE_LINES for {missing:?}");

    let mut pair = Pair::new();
    for (line, command) in lines {
        for state in STATES {
            run(&mut pair.primary, &format!("FLUSHALL; {}; {}", state.replace('@', "k"), state.replace('@', "d")));
            pair.replicate();
            pair.primary.pass(10);
            pair.replica.pass(10);

            let footprints = run(&mut pair.primary, line);
            if pair.replicate() {
                let is_write = command.flags.has(Flags::WRITE);
                let has_change = footprints.iter().any(|footprint| matches!(footprint, Footprint::Changed(_)));
                assert!(has_change || is_write && footprints.contains(&Footprint::Unknown), "{line} after {state}");

                // In a round without footprints, the gate takes a command for what its flags say.
                let all = &mut pair.primary.engine.store_mut().footprints;
                while !is_write && all.complete().is_some() {
                    all.note(Footprint::NoKey);
                }
                assert!(is_write || all.has_general_change(), "{line} after {state}");
            }

            for key in ["k", "d"] {
                assert_eq!(contents(&mut pair.primary, key), contents(&mut pair.replica, key), "{line} after {state}");
            }
        }
    }
}

/// A session is closed in a crash if the next primary lacks its last write. So that offset must not pass the uncommitted
/// write of another client, unless the reply waits for it.
#[test]
fn a_request_without_effects_is_not_the_last_write_of_its_client() {
    let lines = LINES.iter().chain(MORE_LINES).filter(|line| !line.ends_with(' ') && names_keys(command_of(line)));
    let mut server = primary();
    let asker = server.client();
    let mut checked = 0;

    for line in lines {
        let plain = words(line);
        let in_script = [words("EVAL redis.pcall(unpack(ARGV)) 0"), plain.clone()].concat();
        let in_transaction = vec![words("MULTI"), in_script.clone(), words("EXEC")];

        for requests in [vec![in_script], in_transaction, vec![words("MULTI"), plain, words("EXEC")]] {
            for state in STATES {
                run(&mut server, &format!("FLUSHALL; {}; {}", state.replace('@', "k"), state.replace('@', "d")));
                server.take_stream();

                let before = server.engine.clients()[asker].write_offset;
                for request in &requests {
                    server.run_words(asker, request);
                }
                if server.take_stream().is_empty() {
                    assert_eq!(server.engine.clients()[asker].write_offset, before, "{line} after {state}");
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > 1000, "{checked}");
}

// All other commands.

/// Commands that describe or steer one server or its connections. They must answer without a majority, so they do not
/// wait, even if they count keys or show an option. Most of them need a server or a cluster, which these tests lack.
const ABOUT_THE_SERVER: &str = "\
    acl|genpass acl|save asking auth bgrewriteaof bgsave client|list config|get config|help config|resetstat \
    config|rewrite debug failover function|kill function|stats info lastsave latency|graph latency|histogram \
    memory|doctor memory|malloc-stats memory|purge memory|stats module|load module|loadex module|unload psync quorum \
    readonly readwrite replconf replicaof role save script|kill shared|list shutdown slaveof sync wait waitaof \
    client|relay cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|cancelslotmigrations \
    cluster|count-failure-reports cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslots \
    cluster|forget cluster|getslotmigrations cluster|help cluster|info cluster|intent cluster|keyslot \
    cluster|links cluster|meet cluster|migrateslots cluster|myid cluster|myshardid cluster|nodes cluster|replicas \
    cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|shards \
    cluster|slaves cluster|slots cluster|syncslots";

/// These need a server too. They wait if they name something shared, as `ACL SETUSER` and `SHARED RESET` do here.
const CHANGE_SHARED_ENTRIES: &str = "acl|load config|set";

/// Requests for the commands that do not succeed with `k` for each argument. The last command of a line is the one
/// that is tried. `OLD` and `NEW` are the SHA-1 of two scripts.
const SAMPLES: &[&str] = &[
    "ACL DELUSER ada",
    "ACL DRYRUN ada GET k",
    "ACL GETUSER ada",
    "CLIENT NO-EVICT on",
    "CLIENT NO-TOUCH on",
    "CLIENT KILL ID 999",
    "CLIENT PAUSE 0",
    "CLIENT REPLY on",
    "CLIENT SETINFO LIB-NAME k",
    "CLIENT TRACKING on",
    "CLIENT TRACKING on OPTIN; CLIENT CACHING yes",
    "CLIENT UNBLOCK 999",
    "CLUSTERSCAN 0",
    "COMMAND GETKEYS GET k",
    "COMMAND GETKEYSANDFLAGS GET k",
    "COMMAND DOCS get",
    "EVAL return(redis.call('GET','k')) 0",
    "EVAL_RO return(redis.call('GET','k')) 0",
    "EVALSHA OLD 0",
    "EVALSHA_RO NEW 0",
    "FCALL one 0",
    "FCALL_RO one 0",
    "FUNCTION DELETE lib",
    "MULTI; DISCARD",
    "MULTI; GET k; EXEC",
    "SCAN 0",
    "SCRIPT DEBUG no",
    "SCRIPT EXISTS OLD NEW",
    "SCRIPT LOAD return(2)",
    "SCRIPT SHOW OLD",
    "SELECT 1",
    "SHARED RESET maxmemory-samples",
    "SWAPDB 0 1",
];

/// A change of each kind of state that a group replicates.
const CHANGES: &[&str] = &[
    "SET k v",
    "SCRIPT LOAD return(2)",
    "SCRIPT FLUSH",
    "FUNCTION FLUSH",
    "ACL DELUSER ada",
    "SHARED RESET maxmemory-samples",
];

fn sample_of(command: &Command) -> String {
    let is_tried = |line: &&&str| command_of(line.rsplit("; ").next().unwrap()).index == command.index;
    if let Some(line) = SAMPLES.iter().find(is_tried) {
        return line.replace("OLD", &sha_text(&sha_of(b"return(1)"))).replace("NEW", &sha_text(&sha_of(b"return(2)")));
    }

    let mut words = Vec::from_iter(command.spec.name.split('|'));
    words.resize(words.len().max(command.spec.arity.unsigned_abs() as usize), "k");
    words.join(" ")
}

/// A primary with a script, a function, a shared user and a shared option.
fn furnished_primary() -> Server {
    let mut server = primary();
    server.configure(|config| {
        config.replicate_acl = true;
        config.replicate_config = true;
    });

    let library = "\"#!lua name=lib\nredis.register_function('one', function() return 1 end)\"";
    for line in ["SCRIPT LOAD return(1)", &format!("FUNCTION LOAD {library}"), "ACL SETUSER ada on"] {
        assert!(!matches!(server.run(line), Value::Error(_)), "{line}");
    }

    let option = [options::find(b"maxmemory-samples").unwrap()];
    let config = server.engine.config().clone();
    let shared = server.engine.sharing.prepare_shared_settings(&mut server.engine.core, &option, &config).unwrap();
    server.engine.sharing.set_options(&mut server.engine.core, &option, &config, shared);
    server
}

/// What a request has done, and what the commit gate learns of it.
struct Trial {
    reply: Vec<u8>,
    is_replicated: bool,
    footprints: Vec<Footprint>,
    /// The hash of the key `k`.
    key: u64,
    /// The gate holds such output for all changes so far.
    is_unprompted: bool,
    /// Without footprints, the gate takes the command for one that uses data.
    uses_data: bool,
}

impl Trial {
    fn run(command: &Command, change: &str) -> Self {
        let mut server = furnished_primary();
        assert!(!matches!(server.run(change), Value::Error(_)), "{change}");
        server.take_stream();
        server.engine.store_mut().footprints.clear();

        let client = server.client();
        for line in sample_of(command).split("; ") {
            server.take_output(client);
            server.send(client, &words(line));
        }

        let has_data_flag = command.flags.any(Flags::USES_DATA | Flags::RUNS_QUEUED);
        Self {
            reply: server.take_output(client),
            is_replicated: !server.take_stream().is_empty(),
            footprints: server.engine.store().footprints.complete().unwrap().to_vec(),
            key: server.engine.store().keyspace.hash(b"k"),
            is_unprompted: server.engine.clients()[client].in_dirty_list,
            uses_data: has_data_flag || server.engine.core.flags_for_notes(command).is_some(),
        }
    }

    /// Whether the reply waits for the change, in a round with footprints and in one without.
    fn waits_for(&self, command: &Command, change: &str) -> bool {
        let is_general = !names_keys(command_of(change));
        let covers = |footprint: &Footprint| match footprint {
            Footprint::ReadAll | Footprint::Changed(_) | Footprint::Message | Footprint::Unknown => true,
            Footprint::Read(hash) => is_general || *hash == self.key,
            Footprint::NoKey => is_general,
            Footprint::Part(_) => false,
        };

        let shows_user = command.flags.has(Flags::SHOWS_USERS) && change.starts_with("ACL");
        let is_covered_by_flags = self.uses_data && (is_general || !command.spec.has_single_key()) || shows_user;
        self.is_unprompted || is_covered_by_flags && self.footprints.iter().any(covers)
    }
}

#[test]
fn a_reply_that_depends_on_a_change_waits_for_it() {
    let listed = Vec::from_iter(ABOUT_THE_SERVER.split(' ').chain(CHANGE_SHARED_ENTRIES.split(' ')));
    let unknown = Vec::from_iter(listed.iter().filter(|name| !commands().any(|command| command.spec.name == **name)));
    assert!(unknown.is_empty(), "{unknown:?}");

    let mut faults = Vec::new();
    for command in commands().filter(|command| !names_keys(command) && !listed.contains(&command.spec.name)) {
        let before = Trial::run(command, "PING");
        // A message is no change: Pub/Sub delivers at most once.
        let has_effect = before.is_replicated && !command.flags.has(Flags::PUBSUB);
        // An error proves nothing about the command's other replies.
        let is_doubtful = has_effect || before.reply.starts_with(b"-");
        // The commands of a script leave their own footprints.
        let worst_change = if command.program.is_some() { "SCRIPT FLUSH" } else { "SET k v" };
        if is_doubtful && !before.waits_for(command, worst_change) {
            faults.push(format!("{command:?} does not wait, and replies {}", before.reply.escape_ascii()));
        }

        for change in CHANGES {
            let after = Trial::run(command, change);
            let depends = after.reply != before.reply || after.is_replicated != before.is_replicated;
            if depends && !after.waits_for(command, change) {
                faults.push(format!("{command:?} shows an uncommitted {change}"));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}
