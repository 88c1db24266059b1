//! The option `group` and its companions, and the settings that they imply. An option that the operator has given is never changed.

use super::facts::Form;
use super::values::{OptionValue, Words, one, text};
use super::{Config, OptionSpec, backlog, find, memory_limit};
use base::group_name::GroupName;
use base::machine::{MACHINES_MAX, Machine, files};
use base::rights::{Role, SHARD_SERVER_RULES};
use base::shard::ShardNumber;

/// `group`: a group's name, and the machines that a server asks for that group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    name: GroupName,
    seeds: Vec<Machine>,
}

impl Group {
    /// Whether the option is given.
    pub fn is_set(&self) -> bool {
        self.name.is_set()
    }

    pub(super) fn name(&self) -> GroupName {
        self.name
    }

    /// The machines, which may include this one.
    pub fn seeds(&self) -> &[Machine] {
        &self.seeds
    }
}

/// The number of voters that suits so many machines: five if there are that many, and otherwise three. Further machines are spares.
pub fn voters_for(machines: usize) -> usize {
    if machines >= 5 { 5 } else { 3 }
}

fn parse_machine(word: &str) -> Result<Machine, String> {
    word.parse().map_err(|error| format!("'{}' is no machine: {error}", word.escape_debug()))
}

impl OptionValue for Group {
    const FORM: Form = Form::Other("`NAME HOST[:PORT] ...`");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let mut given = Words(Vec::new());
        given.parse(words)?;
        let Some((name, hosts)) = given.0.split_first() else {
            *self = Self::default();
            return Ok(());
        };
        let name = GroupName::parse(name.as_bytes()).map_err(|error| error.to_string())?;
        if !(1..=MACHINES_MAX).contains(&hosts.len()) {
            return Err(format!("a name and 1 to {MACHINES_MAX} machines are needed, such as: group shop db1 db2 db3"));
        }
        let mut seeds = Vec::new();
        for host in hosts {
            let machine = parse_machine(host)?;
            if seeds.contains(&machine) {
                return Err(format!("the machine {machine} is named twice"));
            }
            seeds.push(machine);
        }
        *self = Self { name, seeds };
        Ok(())
    }

    fn show(&self) -> String {
        let mut words = vec![self.name.to_string()];
        words.extend(self.seeds.iter().map(Machine::to_string));
        words.join(" ")
    }

    fn lines(&self, name: &str) -> Vec<String> {
        vec![format!("{name} {}", if self.is_set() { self.show() } else { "\"\"".into() })]
    }

    fn takes_many(&self) -> bool {
        true
    }
}

/// `group-machine`: the machine that this server runs on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnMachine(pub Option<Machine>);

impl OptionValue for OwnMachine {
    const FORM: Form = Form::Other("`HOST[:PORT]`");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let word = text(one(words)?)?;
        self.0 = if word.is_empty() { None } else { Some(parse_machine(&word)?) };
        Ok(())
    }

    fn show(&self) -> String {
        self.0.as_ref().map_or(String::new(), Machine::to_string)
    }
}

/// What the server has read in the folder of `group-secrets`.
#[derive(Clone)]
pub struct Secrets {
    /// The folder's absolute path.
    pub folder: String,
    /// The password of [`Role::Server`].
    pub server_password: String,
    /// The hash of the password of [`Role::Admin`], in lower-case hexadecimal digits.
    pub admin_hash: String,
    /// The token of the admin port.
    pub admin_token: String,
}

/// The options in which a server of a group keeps its state. The data folder has that state, so a rewrite leaves them out.
const STATE: [&str; 3] = ["replicaof", "quorum-group", "quorum-voters"];

impl OptionSpec {
    /// Whether a server of a group keeps its state in this option, so that no file decides about it.
    pub fn is_group_state(&self) -> bool {
        STATE.contains(&self.name)
    }

    /// Whether the machines of a group usually have the same value. Addresses, paths and secrets do not count.
    pub fn is_usually_alike(&self) -> bool {
        let is_place = ["availability-zone", "bind", "dir", "replicaof", "repl-compression", "site"]
            .contains(&self.name)
            || ["-port", "file", "-ip", "-bind", "-addr", "-hostname", "socket"]
                .iter()
                .any(|end| self.name.ends_with(end))
            || ["group", "port", "quorum-group"].iter().any(|beginning| self.name.starts_with(beginning));
        !is_place && !self.mutability.is_secret()
    }
}

impl Config {
    /// The option `group-shard`.
    pub fn shard(&self) -> Option<ShardNumber> {
        ShardNumber::new(self.group_shard.get() as u16)
    }

    /// The first conflict of `group` or its companions, as the option to change and the reason.
    pub fn group_conflict(&self) -> Option<(&'static str, String)> {
        let has_secrets = !self.group_secrets.get().is_empty();
        let (option, why) = if !self.group.is_set() {
            let companions = [
                ("group-shard", self.shard().is_some()),
                ("group-secrets", has_secrets),
                ("group-machine", self.group_machine.0.is_some()),
            ];
            let (option, _) = companions.into_iter().find(|(_, is_given)| *is_given)?;
            return Some((option, format!("{option} needs the option `group NAME HOST...`")));
        } else if self.sentinel {
            ("group", "group is for data servers: such a group needs no sentinels")
        } else if self.is_cluster() && self.shard().is_none() {
            ("group", "group cannot be combined with cluster mode without group-shard: see `rekindle group convert`")
        } else if self.replicaof.0.is_some() {
            ("replicaof", "group replaces replicaof, since the server finds its primary by itself: remove this line")
        } else if self.group_name.is_set() && self.group_name != self.group.name {
            ("group-name", "group-name differs from the name in the option `group`: remove this line")
        } else if has_secrets && !self.aclfile.get().is_empty() {
            (
                "aclfile",
                "aclfile cannot be combined with group-secrets: create users with ACL SETUSER, and the group keeps them",
            )
        } else {
            self.shard().and(self.shard_conflict())?
        };
        Some((option, why.into()))
    }

    fn shard_conflict(&self) -> Option<(&'static str, &'static str)> {
        const NO_PRIMARY: &str = "group-shard allows no primary-port, since each shard has its own primary";

        let host = self.group_machine.0.as_ref().map_or("", Machine::host);
        if !self.cluster_enabled && self.given.contains_key("cluster-enabled") {
            Some(("cluster-enabled", "group-shard needs cluster mode: remove this line"))
        } else if self.site.0 != base::site::DEFAULT {
            Some(("site", "group-shard allows no site, since a cluster has no standby site"))
        } else if self.primary_port.get() > 0 {
            Some(("primary-port", NO_PRIMARY))
        } else if self.tls_primary_port.get() > 0 {
            Some(("tls-primary-port", NO_PRIMARY))
        } else if base::host::is_long(host) && host.contains('_') {
            Some(("group-machine", "with group-shard, a host name of more than 45 characters must have no underscore"))
        } else {
            None
        }
    }

    /// Whether a given option must not come from `local.conf`, which the servers of all shards on a machine read.
    pub fn is_for_one_server(&self, option: &str) -> bool {
        let is_on = || find(option.as_bytes()).is_some_and(|spec| !["", "0"].contains(&&*spec.show(self)));
        match option {
            "group-shard" => true,
            _ if self.shard().is_none() => false,
            "dir" | "group" | "group-machine" | "quorum-group" => true,
            "cluster-config-file" => self.cluster_config_file.get().contains('/'),
            "port" | "unixsocket" | "pidfile" => is_on(),
            _ => option.ends_with("-port") && is_on(),
        }
    }

    /// Sets the options and users that `group` implies, once all sources are read. Without `group` it does nothing.
    pub fn imply_group_settings(&mut self, secrets: Option<&Secrets>) {
        if !self.group.is_set() {
            return;
        }
        let (name, voters) = (self.group.name, voters_for(self.group.seeds.len()).to_string());
        for (option, value) in [
            ("group-name", name.get()),
            ("quorum-voters", &voters),
            // Ruby's libraries send a write again after a pause of one second.
            ("quorum-failover-after", "700"),
            ("script-time-limit", "30000"),
            ("appendonly", "yes"),
            ("appendfsync", "always"),
            ("shutdown-on-sigterm", "failover"),
            ("replicate-acl", "yes"),
            ("replicate-config", "yes"),
            ("primary-port-reads", "local"),
        ] {
            self.imply(option, value);
        }
        // A start reads the append-only file, so a failed snapshot puts no write at risk.
        if self.appendonly {
            self.imply("stop-writes-on-bgsave-error", "no");
        }
        if !self.given.contains_key(memory_limit::OPTION) {
            self.maxmemory.imply();
        }
        if !self.given.contains_key(backlog::OPTION) {
            self.imply_backlog();
        }
        let is_secure = secrets.is_some() && self.group_tls;
        if let Some(secrets) = secrets {
            self.imply_logins(secrets);
            if is_secure {
                self.imply_tls(&secrets.folder);
            }
        }
        if self.shard().is_some() {
            self.imply_cluster();
        }
        // Shards have no relay, and pass their messages over the cluster's bus. So there these two change nothing.
        self.imply("primary-port-receipts", "yes");
        self.imply("quorum-commit-messages", "yes");
        self.imply_addresses(is_secure);
    }

    fn imply_cluster(&mut self) {
        let databases = self.databases.get().to_string();
        for (option, value) in [
            ("cluster-enabled", "yes"),
            ("replicate-functions", "yes"),
            // The files of a converted group may select any of its databases.
            ("cluster-databases", &databases),
            // Otherwise one shard without a majority would stop all.
            ("cluster-require-full-coverage", "no"),
            ("cluster-allow-replica-migration", "no"),
            // Otherwise a series of reboots would leave all primaries on one machine.
            ("quorum-return-after", "30000"),
        ] {
            self.imply(option, value);
        }

        if self.tls_replication {
            self.imply("tls-cluster", "yes");
        }
        let Some(machine) = self.group_machine.0.clone() else { return };
        let is_long = base::host::is_long(machine.host());
        self.imply(if is_long { "cluster-announce-hostname" } else { "cluster-announce-ip" }, machine.host());
    }

    fn imply_logins(&mut self, secrets: &Secrets) {
        let (server, admin) = (Role::Server, Role::Admin);
        self.imply("replicate-acl-local", &format!("{} {}", server.user(), admin.user()));
        self.imply("masteruser", server.user());
        if !self.given.contains_key("masterauth") {
            self.imply("masterauth-file", &format!("{}/{}", secrets.folder, files::SERVER_PASSWORD));
        }
        self.imply("admin-token", &secrets.admin_token);
        let passwords = [
            (server, format!(">{}", secrets.server_password), files::SERVER_PASSWORD),
            (admin, format!("#{}", secrets.admin_hash), files::ADMIN_HASH),
        ];
        for (role, password, file) in passwords {
            let mut rules: Vec<&str> = ["on", &password].into_iter().chain(role.rules().split(' ')).collect();
            if role == server && self.shard().is_some() {
                rules.extend(SHARD_SERVER_RULES.split(' '));
            }
            self.imply_user(role.user(), &rules, Some(format!("{}/{file}", secrets.folder)));
        }
        if self.requirepass.get().is_empty() {
            self.imply_user("default", &["off"], None);
        }
    }

    fn imply_tls(&mut self, folder: &str) {
        self.imply("tls-ca-cert-file", &format!("{folder}/{}", files::AUTHORITY));
        self.imply("tls-cert-file", &format!("{folder}/{}", files::CERTIFICATE));
        self.imply("tls-key-file", &format!("{folder}/{}", files::KEY));
        self.imply("tls-replication", "yes");
        self.imply("tls-auth-clients", "no");
        self.imply("tls-auto-reload-interval", "60");
    }

    fn imply_addresses(&mut self, is_secure: bool) {
        let machine = self.group_machine.0.clone();
        let port = machine.as_ref().map_or(base::machine::DEFAULT_PORT, Machine::port).to_string();
        if is_secure {
            self.imply("tls-port", &port);
            self.imply("port", "0");
        } else {
            self.imply("port", &port);
        }
        if let Some(machine) = &machine {
            self.imply("replica-announce-ip", machine.host());
            if machine.port() != self.servers_port() {
                self.imply("replica-announce-port", &port);
            }
        }
        // A server without a port, or without room after it, gets no further ports.
        if let Ok(ports) = Machine::new("localhost", self.servers_port()) {
            let is_encrypted = self.tls_replication && self.tls_port.get() > 0;
            if self.shard().is_none() {
                self.imply(
                    if is_encrypted { "tls-primary-port" } else { "primary-port" },
                    &ports.app_port().to_string(),
                );
            }
            self.imply("admin-port", &ports.admin_port().to_string());
        }
        // The admin port faces the network only behind a token. It still follows a `bind` to one loopback address, so that several
        // servers can share a machine and a port.
        let is_loopback =
            |word: &String| word.trim_start_matches('-').parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
        if !self.admin_token.get().is_empty() || !self.bind.0.is_empty() && self.bind.0.iter().all(is_loopback) {
            self.imply("admin-bind", &self.bind.show());
        }
    }

    pub(super) fn imply(&mut self, name: &str, value: &str) {
        let option = find(name.as_bytes()).expect("the table has each implied option");
        if !self.given.contains_key(option.name) {
            option.parse(self, &[value.as_bytes()]).expect("an implied value is valid");
            self.implied.insert(option.name, option.show(self));
        }
    }

    /// Whether a rewrite adds no line for this option, because `group` gives it this value or the data folder keeps it.
    pub(super) fn is_left_to_group(&self, option: &OptionSpec) -> bool {
        self.group.is_set()
            && (option.is_group_state()
                || self.follows_maxmemory(option)
                || self.is_implied_limit(option)
                || self.implied.get(option.name) == Some(&option.show(self)))
    }

    /// Whether `group` would give this option another value than its default, so that even the default needs a line.
    pub(super) fn is_implied_by_group(&self, option: &OptionSpec) -> bool {
        self.implied.contains_key(option.name)
            || self.group.is_set() && [backlog::OPTION, memory_limit::OPTION].contains(&option.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OPTIONS;
    use crate::file::rewritten;

    // `printf old | sha256sum`
    const HASH_OF_OLD: &str = "cba06b5736faf67e54b07b561eae94395e774c517a7d910a54369e1263ccfbd4";
    const FROM_INIT: &str = "group shop db1 db2 db3\ngroup-machine db2\ngroup-secrets .\n";

    fn load(text: &str) -> Result<Config, String> {
        let mut config = Config::default();
        config.load(text.as_bytes(), &mut |_| Err(String::new())).map_err(|error| error.reason)?;
        if let Some((_, why)) = config.group_conflict() {
            return Err(why);
        }
        let secrets = Secrets {
            folder: "/etc/x y".into(),
            server_password: "between us".into(),
            admin_hash: HASH_OF_OLD.into(),
            admin_token: "token".into(),
        };
        let has_secrets = !config.group_secrets.get().is_empty();
        config.imply_group_settings(has_secrets.then_some(&secrets));
        Ok(config)
    }

    fn value(config: &Config, option: &str) -> String {
        find(option.as_bytes()).unwrap().show(config)
    }

    #[test]
    fn the_ports_follow_the_machine_and_the_encryption() {
        for (text, ports) in [
            ("group shop a b c\n".to_owned(), ["6379", "0", "6380", "0", "6381", "0"]),
            ("group shop a b c\nport 7000\n".into(), ["7000", "0", "7001", "0", "7002", "0"]),
            (
                "group shop a b c\ntls-port 7000\ntls-replication yes\n".into(),
                ["6379", "7000", "0", "7001", "7002", "0"],
            ),
            (FROM_INIT.into(), ["0", "6379", "0", "6380", "6381", "0"]),
            (format!("{FROM_INIT}group-machine db2:7000\n"), ["0", "7000", "0", "7001", "7002", "0"]),
            (format!("{FROM_INIT}group-tls no\n"), ["6379", "0", "6380", "0", "6381", "0"]),
            (format!("{FROM_INIT}tls-port 7000\n"), ["0", "7000", "0", "7001", "7002", "6379"]),
        ] {
            let config = load(&text).unwrap();
            let options =
                ["port", "tls-port", "primary-port", "tls-primary-port", "admin-port", "replica-announce-port"];
            assert_eq!(options.map(|option| value(&config, option)), ports, "{text}");
            assert_eq!((config.quorum_conflicts().count(), config.primary_port_conflict()), (0, None), "{text}");
        }
    }

    #[test]
    fn the_admin_port_faces_the_network_only_behind_a_token() {
        for (text, addresses) in [
            ("group shop a\n", "127.0.0.1 -::1"),
            ("group shop a\nbind 192.0.2.1\n", "127.0.0.1 -::1"),
            ("group shop a\nbind 127.0.0.2\n", "127.0.0.2"),
            (FROM_INIT, "* -::*"),
        ] {
            assert_eq!(value(&load(text).unwrap(), "admin-bind"), addresses, "{text}");
        }
    }

    #[test]
    fn each_implied_option_yields_to_a_line_before_or_after_group() {
        let (implied, defaults) = (load(FROM_INIT).unwrap().implied, Config::default());
        assert!(implied.len() > 20, "{implied:?}");
        for option in OPTIONS.iter().filter(|option| implied.contains_key(option.name)) {
            let line = option.lines(&defaults, option.name).join("\n");
            for text in [format!("{line}\n{FROM_INIT}"), format!("{FROM_INIT}{line}\n")] {
                assert_eq!(option.show(&load(&text).unwrap()), option.show(&defaults), "{text}");
            }
        }
    }

    /// Whoever implies a further option has to decide what the verdict says of an override.
    #[test]
    fn each_implied_option_has_its_cost_or_is_known_to_weaken_no_promise() {
        // A wrong address, login or certificate cuts the server off, which the verdict sees. Reads are never stale.
        let is_harmless = |name: &str| {
            ["tls-", "admin-", "master", "replica-announce-"].iter().any(|beginning| name.starts_with(beginning))
                || ["group-name", "port", "primary-port-reads", "replicate-acl-local"].contains(&name)
        };

        let config = load(FROM_INIT).unwrap();
        for name in config.implied.keys() {
            let of_redis = base::promises::override_by(name, &value(&Config::default(), name));
            assert_eq!(of_redis.is_none(), is_harmless(name), "{name}");
            assert!(of_redis.is_none_or(|row| row.sound_value == value(&config, name)), "{name}");
        }
        assert!(OPTIONS.iter().all(|option| base::promises::override_by(option.name, &option.show(&config)).is_none()));
    }

    #[test]
    fn a_shard_announces_any_host_that_a_group_accepts() {
        let long = format!("{}.example.", "n".repeat(63));
        for (machine, ip, name) in [("db_2", "db_2", ""), ("[::1]:7000", "::1", ""), (&*long, "", &*long)] {
            let config = load(&format!("{FROM_INIT}group-shard 2\ngroup-machine {machine}\n")).unwrap();

            assert_eq!(value(&config, "cluster-announce-ip"), ip);
            assert_eq!(value(&config, "cluster-announce-hostname"), name);
            assert_eq!((config.cluster_conflicts().count(), config.primary_port_conflict()), (0, None));
        }
    }

    #[test]
    fn the_servers_of_a_machine_share_no_port_and_no_file() {
        for (shard, option, value, is_refused) in [
            (0, "dir", "/data", false),
            (0, "group-shard", "0", true),
            (1, "dir", "/data", true),
            (1, "admin-port", "9000", true),
            (1, "admin-port", "0", false),
            (2, "pidfile", "/run/x", true),
            (2, "cluster-config-file", "/data/nodes.conf", true),
            (2, "maxmemory", "1gb", false),
        ] {
            let config = load(&format!("{FROM_INIT}group-shard {shard}\n{option} {value}\n")).unwrap();
            assert_eq!(config.is_for_one_server(option), is_refused, "{shard}: {option} {value}");
        }
    }

    #[test]
    fn a_failed_snapshot_stops_writes_only_without_an_append_only_file() {
        assert!(!load(FROM_INIT).unwrap().stop_writes_on_bgsave_error);
        assert!(load(&format!("{FROM_INIT}appendonly no\n")).unwrap().stop_writes_on_bgsave_error);
    }

    #[test]
    fn the_secrets_make_two_local_users_and_turn_default_off() {
        let config = load(FROM_INIT).unwrap();
        let users = config.users().unwrap();
        let may_log_in = |name: &str, password: &str| {
            users.get(users.find(name.as_bytes()).unwrap()).may_log_in(password.as_bytes())
        };
        assert!(may_log_in("server", "between us") && may_log_in("admin", "old"));
        assert!(!may_log_in("admin", "between us") && !may_log_in("admin", HASH_OF_OLD) && !may_log_in("default", ""));
        assert_eq!(value(&config, "replicate-acl-local"), "server admin");
        assert!(load(&format!("{FROM_INIT}requirepass x\n")).unwrap().users().unwrap().default_user().may_log_in(b"x"));
    }

    #[test]
    fn a_rewrite_writes_only_what_the_operator_has_changed() {
        let mut config = load(FROM_INIT).unwrap();
        for (option, words) in [
            ("replicaof", &[&b"db1"[..], b"6379"][..]),
            ("quorum-group", &[b"0123456789abcdef"]),
            ("quorum-voters", &[b"5"]),
        ] {
            find(option.as_bytes()).unwrap().parse(&mut config, words).unwrap();
        }
        assert_eq!(rewritten(FROM_INIT, &config, &config.users().unwrap()), FROM_INIT);
        // `everysec` is the default without `group`, and needs a line here.
        find(b"appendfsync").unwrap().parse(&mut config, &[b"everysec"]).unwrap();
        let text = rewritten(FROM_INIT, &config, &config.users().unwrap());
        assert_eq!(text, format!("{FROM_INIT}# Generated by CONFIG REWRITE\nappendfsync everysec\n"));
    }

    #[test]
    fn the_implied_backlog_follows_maxmemory_and_a_given_one_does_not() {
        for (lines, bytes) in [
            ("", 64 << 20),
            ("maxmemory 64mb\n", 2 << 20),
            ("maxmemory 100gb\n", 64 << 20),
            ("maxmemory 1\n", 16 << 10),
            ("maxmemory 64mb\nrepl-backlog-size 64mb\n", 64 << 20),
        ] {
            assert_eq!(load(&format!("{FROM_INIT}{lines}")).unwrap().repl_backlog_size.get(), bytes, "{lines}");
        }
    }

    #[test]
    fn a_rewrite_writes_the_backlog_only_once_it_is_given() {
        let mut config = load(FROM_INIT).unwrap();
        config.maxmemory = crate::values::MemoryLimit::of_bytes(32 << 20);
        config.fit_backlog();
        let names_backlog =
            |config: &Config| rewritten(FROM_INIT, config, &config.users().unwrap()).contains(backlog::OPTION);
        assert!(!names_backlog(&config));
        // The value is both the implied one and the default.
        config.take(find(backlog::OPTION.as_bytes()).unwrap(), &Config::default());
        assert!(names_backlog(&config));
    }

    #[test]
    fn mistakes_are_refused_with_the_cause() {
        for (text, cause) in [
            ("group shop\n", "a name and 1 to 32 machines are needed"),
            ("group shop db1,db2,db3\n", "'db1,db2,db3' is no machine"),
            ("group shop db1 db2 DB1:6379\n", "the machine db1 is named twice"),
            ("group db1:6379 db2 db3\n", "a group name has at most"),
            ("group-machine db1\n", "group-machine needs the option `group"),
            (&format!("{FROM_INIT}group-shard 1\ngroup-machine {}\n", "a_".repeat(23)), "must have no underscore"),
            ("group-shard 1\n", "group-shard needs the option `group"),
            ("group shop a b c\ngroup-shard 1\ncluster-enabled no\n", "group-shard needs cluster mode"),
            ("group shop a b c\ngroup-shard 1\nsite west\n", "group-shard allows no site"),
            ("group shop a b c\ngroup-shard 1\nprimary-port 7000\n", "group-shard allows no primary-port"),
            ("group shop a b c\ngroup-shard 1\ntls-primary-port 7000\n", "group-shard allows no primary-port"),
            ("group-secrets .\n", "group-secrets needs the option `group"),
            ("group shop a b c\nreplicaof a 6379\n", "group replaces replicaof"),
            ("group shop a b c\ncluster-enabled yes\n", "cannot be combined with cluster mode"),
            ("group shop a b c\ngroup-name mail\n", "group-name differs"),
            ("group shop a b c\ngroup-secrets .\naclfile x\n", "aclfile cannot be combined"),
        ] {
            let error = load(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
