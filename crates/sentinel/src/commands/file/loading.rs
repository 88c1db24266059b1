//! Applying the sentinel lines of the configuration file.
//!
//! An option may stand before the `monitor` line of its primary. So the lines are applied in rounds: the options for
//! all primaries, the primaries, their options and instances, and last the instances that included files name.

use crate::context::Context;
use crate::formats::addr::parse_port;
use crate::formats::config::{ConfigError, DIRECTIVES, Statement};
use crate::formats::config::{
    address_reason, conflict, epoch, is_name, not_empty, positive_ms, whole_number, yes_or_no,
};
use crate::links::{Links, roster};
use crate::view::instance::InstanceId;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The parts that the file fills.
pub(crate) struct Loader<'a> {
    pub cx: &'a mut Context,
    pub links: &'a mut Links,
}

impl Loader<'_> {
    /// Applies the sentinel lines of a file.
    pub fn load(&mut self, statements: &[Statement]) -> Result<(), ConfigError> {
        let round = |s: &Statement| match s.option().as_str() {
            "monitor" => 1,
            _ if s.is_global() => 0,
            _ if s.is_included() && s.names_an_instance() => 3,
            _ => 2,
        };
        for number in 0..4 {
            for statement in statements.iter().filter(|s| round(s) == number) {
                if number < 3 || !self.knows_instance(statement) {
                    self.apply(statement).map_err(|reason| statement.error(&reason))?;
                }
            }
        }

        for statement in statements {
            if let Some(option) = self.password_beside(statement) {
                return Err(statement.error(&conflict(option)));
            }
        }
        Ok(())
    }

    /// If this line names a password file, the option that also gives that password. The error quotes a line, so it
    /// must be about the one without the password.
    fn password_beside(&self, statement: &Statement) -> Option<&'static str> {
        let (option, password, file) = match statement.option().as_str() {
            "sentinel-pass-file" => ("sentinel-pass", &self.cx.options.auth_pass, &self.cx.options.auth_pass_file),
            "auth-pass-file" => {
                let primary = self.cx.options_of(self.named(statement.words().get(1)?).ok()?);
                ("auth-pass", &primary.auth_pass, &primary.auth_pass_file)
            }
            _ => return None,
        };
        (password.is_some() && file.is_some()).then_some(option)
    }

    /// Whether the replica or sentinel in a line is known already. The main file has all that were known at the last
    /// save, and a replica that an included file names may be the primary by now.
    fn knows_instance(&mut self, statement: &Statement) -> bool {
        let [_, name, host, port, run_id @ ..] = statement.words() else { return false };
        let (Ok(owner), Some(port)) = (self.named(name), parse_port(port)) else { return false };
        match run_id {
            [] => {
                let Ok(addr) = self.cx.address(host, port) else { return false };
                self.cx.view[owner].addr.same(&addr) || self.cx.view.find_replica(owner, &addr).is_some()
            }
            [run_id] => self.cx.view.primary(owner).sentinels.contains_key(run_id),
            _ => false,
        }
    }

    fn named(&self, name: &str) -> Result<InstanceId, String> {
        self.cx.view.named(name).ok_or_else(|| "No such master with specified name.".into())
    }

    fn apply(&mut self, statement: &Statement) -> Result<(), String> {
        let words: Vec<&str> = statement.words().iter().map(String::as_str).collect();
        let option = words[0].to_ascii_lowercase();
        // Asking the table first keeps a directive from working without being in the manuals.
        if !DIRECTIVES.iter().any(|directive| directive.names().any(|name| name == option)) {
            return Err("Unrecognized sentinel configuration statement.".into());
        }
        match (option.as_str(), &words[1..]) {
            ("monitor", [name, host, port, quorum]) => self.apply_monitor(name, host, port, quorum),
            ("current-epoch", [number]) => {
                self.cx.epochs.load(epoch(number)?);
                Ok(())
            }
            ("myid", [id]) => {
                if id.len() != 40 || !id.bytes().all(|b| b.is_ascii_alphanumeric()) {
                    return Err("Malformed Sentinel id in myid option.".into());
                }
                self.cx.my_id = id.to_string();
                Ok(())
            }
            ("announce-ip", [ip]) => {
                self.cx.options.announce_ip = not_empty(ip);
                Ok(())
            }
            ("announce-port", [port]) => {
                self.cx.options.announce_port = port.parse().map_err(|_| "Invalid port number.")?;
                Ok(())
            }
            ("sentinel-user", [user]) => {
                self.cx.options.auth_user = not_empty(user);
                Ok(())
            }
            ("sentinel-pass", [password]) => {
                self.cx.options.auth_pass = not_empty(password);
                Ok(())
            }
            ("sentinel-pass-file", [path]) => {
                self.cx.options.auth_pass_file = not_empty(path);
                Ok(())
            }
            ("deny-scripts-reconfig", [answer]) => {
                let answer =
                    yes_or_no(answer).ok_or("Please specify yes or no for the deny-scripts-reconfig options.")?;
                self.cx.options.deny_scripts_reconfig = answer;
                Ok(())
            }
            ("resolve-hostnames", [answer]) => {
                let answer = yes_or_no(answer).ok_or("Please specify yes or no for the resolve-hostnames option.")?;
                self.cx.options.resolve_hostnames = answer;
                Ok(())
            }
            ("announce-hostnames", [answer]) => {
                let answer = yes_or_no(answer).ok_or("Please specify yes or no for the announce-hostnames option.")?;
                self.cx.options.announce_hostnames = answer;
                Ok(())
            }
            // Old versions wrote no run ID. That sentinel will introduce itself.
            ("known-sentinel", [_, _, _]) => Ok(()),
            (option, [name, values @ ..]) => self.apply_to_primary(option, name, values),
            (_, []) => Err("Unrecognized sentinel configuration statement.".into()),
        }
    }

    fn apply_monitor(&mut self, name: &str, host: &str, port: &str, quorum: &str) -> Result<(), String> {
        let quorum = match whole_number(quorum).map_err(|_| "Quorum must be a whole number.")? {
            ..=0 => return Err("Quorum must be 1 or greater.".into()),
            quorum => quorum.try_into().map_err(|_| "Quorum is too large.")?,
        };
        if !is_name(name) {
            return Err("Invalid master name.".into());
        }
        let port = parse_port(port).ok_or("Invalid port number.")?;
        if self.cx.view.named(name).is_some() {
            return Err("Duplicate master name.".into());
        }
        let addr = self.cx.address(host, port).map_err(|e| address_reason(e).to_string())?;
        roster::add_primary(self.cx, self.links, name, addr, quorum);
        Ok(())
    }

    fn apply_to_primary(&mut self, option: &str, name: &str, values: &[&str]) -> Result<(), String> {
        let unknown = || String::from("Unrecognized sentinel configuration statement.");
        match (option, values) {
            ("known-slave" | "known-replica", [host, port]) => {
                let owner = self.named(name)?;
                let port = parse_port(port).ok_or("Invalid port number.")?;
                let addr = self.cx.address(host, port).map_err(|e| address_reason(e).to_string())?;
                if self.cx.view.find_replica(owner, &addr).is_some() {
                    return Err("Duplicate hostname and port for replica.".into());
                }
                roster::add_replica(self.cx, self.links, owner, addr);
                return Ok(());
            }
            ("known-sentinel", [host, port, run_id]) => {
                let owner = self.named(name)?;
                // A port 0 was written for a sentinel whose address was taken by another.
                let Some(port) = parse_port(port) else {
                    return if *port == "0" { Ok(()) } else { Err("Invalid port number.".into()) };
                };
                let addr = self.cx.address(host, port).map_err(|e| address_reason(e).to_string())?;
                if self.cx.view.primary(owner).sentinels.contains_key(*run_id) {
                    return Err("Duplicate runid for sentinel.".into());
                }
                if let Some(id) = roster::add_sentinel(self.cx, self.links, owner, run_id, addr) {
                    // The file lists only verified sentinels.
                    self.cx.view.peer_mut(id).verified = true;
                }
                return Ok(());
            }
            ("rename-command", [from, to]) => {
                let owner = self.named(name)?;
                let renamed = &mut self.cx.view.primary_mut(owner).options.renamed;
                let entry = (from.to_string(), to.to_string());
                return match renamed.insert(from.to_ascii_uppercase(), entry) {
                    None => Ok(()),
                    Some(_) => Err("Same command renamed multiple times with rename-command.".into()),
                };
            }
            _ => {}
        }
        let [value] = values else { return Err(unknown()) };
        const KNOWN: [&str; 12] = [
            "down-after-milliseconds",
            "failover-timeout",
            "parallel-syncs",
            "notification-script",
            "client-reconfig-script",
            "auth-pass",
            "auth-pass-file",
            "auth-user",
            "config-epoch",
            "leader-epoch",
            "master-reboot-down-after-period",
            "primary-reboot-down-after-period",
        ];
        if !KNOWN.contains(&option) {
            return Err(unknown());
        }
        let owner = self.named(name)?;
        let primary = self.cx.view.primary_mut(owner);
        let options = &mut primary.options;
        match option {
            "down-after-milliseconds" => options.down_after_ms = positive_ms(value)?,
            "failover-timeout" => options.failover_timeout_ms = positive_ms(value)?,
            "parallel-syncs" => {
                options.parallel_syncs = value.parse().map_err(|_| "Invalid number of parallel syncs.")?
            }
            "notification-script" => options.notification_script = not_empty(value),
            "client-reconfig-script" => options.client_reconfig_script = not_empty(value),
            "auth-pass" => options.auth_pass = not_empty(value),
            "auth-pass-file" => options.auth_pass_file = not_empty(value),
            "auth-user" => options.auth_user = not_empty(value),
            "leader-epoch" => primary.vote.epoch = epoch(value)?,
            "config-epoch" => {
                primary.config_epoch = epoch(value)?;
                self.cx.epochs.load(primary.config_epoch);
            }
            _ => {
                options.reboot_down_after_ms =
                    whole_number(value)?.try_into().map_err(|_| "negative time parameter.")?;
            }
        }
        Ok(())
    }
}
