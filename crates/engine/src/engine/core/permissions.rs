//! What the rights of users mean for clients: who is which user, whose requests are looked at, who is cut off.
//!
//! Only clients of users who may not do everything are looked at: they have the flag [`ClientFlags::LIMITED`], which takes their
//! requests off the short way through dispatch. For all others users cost nothing. Scripts ask with [`Core::check_rights`] and
//! refuse with [`Core::refuse_right`].

use super::Core;
use super::password_uses::PasswordUses;
use crate::clients::{Class, ClientFlags, ClientKey, Kept, Origin};
use crate::error::{self, Error, up_to_zero};
use crate::stats::shortened;
use crate::table::request::Request;
use crate::table::{Command, CommandTable};
use acl::log::{Context, Log, Reason, Refusal};
use acl::rules::RulesError;
use acl::{Denial, User, UserId, Users};
use options::Config;
use relay::{HELLO_CHANNEL, Login};
use resp::Args;
use spec::Flags;
use std::collections::BTreeSet;

/// Users, and what was refused to them.
#[derive(Debug)]
pub struct Acl {
    /// All users.
    pub users: Users,
    /// What was refused.
    pub log: Log,
    /// Who has used which password.
    pub(crate) uses: PasswordUses,
    /// How often users may have been removed.
    pub(crate) removals: u64,
    /// See [`Acl::unshared_changes`].
    pub(crate) unshared_changes: u64,
    /// `requirepass` as the default user has last been given it.
    requirepass: String,
}

impl Acl {
    /// The users that the settings name.
    pub fn new(config: &Config) -> Self {
        let users = config.users().expect("the lines have been tried when the settings were read");
        Self {
            users,
            log: Log::default(),
            uses: PasswordUses::default(),
            removals: 0,
            unshared_changes: 0,
            requirepass: config.requirepass.get().to_owned(),
        }
    }

    /// How often users may have gained something by a change that the replication stream has no record of.
    pub fn unshared_changes(&self) -> u64 {
        self.unshared_changes
    }

    /// Takes over a `requirepass` that has changed: it becomes the one password of the default user. False where it has not.
    pub fn apply_config(&mut self, config: &Config) -> bool {
        let password = config.requirepass.get();
        if *password == *self.requirepass {
            return false;
        }
        self.requirepass = password.to_owned();
        self.unshared_changes += 1;
        let mut user = self.users.default_user().clone();
        user.set_password(password.as_bytes());
        self.users.set(acl::DEFAULT_NAME, user);
        true
    }
}

/// What the client is told whose request is refused. It says no more of keys and channels than the client has sent.
fn text_of(denial: Denial, user: &[u8], command: &Command) -> Error {
    match denial {
        Denial::Command => {
            let after = format!(" has no permissions to run the '{}' command", command.spec.name);
            Error::quoting("NOPERM User ", user, &after)
        }
        Denial::Key(_) => Error::fixed("NOPERM No permissions to access a key"),
        Denial::UnknownKeys => Error::new(format!(
            "NOPERM The keys of this '{}' command cannot be checked, because its arguments are malformed",
            command.spec.name
        )),
        Denial::ForeignKeys => Error::new(format!(
            "NOPERM This '{}' command could list keys that the user may not access. Use KEYS or SCAN with a pattern \
             that begins with the user's prefix",
            command.spec.name
        )),
        Denial::Channel(_) => Error::fixed("NOPERM No permissions to access a channel"),
        Denial::Database(_) => Error::fixed("NOPERM No permissions to access database"),
        Denial::NoUser => Error::fixed("NOPERM This connection is not logged in, or its user has been deleted"),
    }
}

/// What `ACL DRYRUN` says of a refusal: with the key or the channel.
pub(crate) fn full_text(denial: Denial, user: &[u8], command: &Command, args: &Args) -> Vec<u8> {
    let (what, object, kind): (_, &[u8], _) = match denial {
        Denial::Command | Denial::UnknownKeys | Denial::ForeignKeys | Denial::NoUser => {
            ("run", command.spec.name.as_bytes(), "command")
        }
        Denial::Database(at) => {
            return [b"User ", user, b" has no permissions to access database ", &args[at]].concat();
        }
        Denial::Key(at) => ("access", up_to_zero(&args[at]), "key"),
        Denial::Channel(at) => ("access", up_to_zero(&args[at]), "channel"),
    };
    let (before, after) = (format!(" has no permissions to {what} the '"), format!("' {kind}"));
    [b"User ", user, before.as_bytes(), object, after.as_bytes()].concat()
}

/// Whether a user's rules allow the request on this line, whose words are separated by spaces. The request uses no data.
pub(crate) fn user_may_run(table: &'static CommandTable, user: &User, line: &str) -> bool {
    let request = Kept::of_words(line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
    let args = request.args();
    table.resolve(&args).is_ok_and(|command| user.check(&Request::new(command, &args).for_acl(0, 1)).is_ok())
}

/// Whether a user may name another primary for a server.
pub(crate) fn may_replace_primary(table: &'static CommandTable, user: &User) -> bool {
    ["REPLICAOF NO ONE", "SLAVEOF NO ONE"].iter().any(|line| user_may_run(table, user, line))
}

impl Core {
    /// Whether a client's user may run this request. Clients of a user who may do everything are not looked at, nor is the link to our primary.
    ///
    /// # Errors
    /// What it may not: the command, a database, a key or a channel.
    #[inline]
    pub fn check_rights(&self, client: ClientKey, request: &Request) -> Result<(), Denial> {
        self.check_rights_in(self.database_for(client, request.command), client, request)
    }

    /// The database in which a client's next request would run.
    #[inline]
    fn database_for(&self, key: ClientKey, command: &Command) -> usize {
        let client = &self.clients[key];
        let selected = if key == self.clients.current { self.store.db } else { client.db };
        match client.queued.selected_db() {
            Some(queued) if !command.flags.has(Flags::IN_MULTI) => queued,
            Some(_) | None => selected,
        }
    }

    /// Like [`Core::check_rights`], for a request in this database.
    ///
    /// # Errors
    /// What the client may not use.
    pub(crate) fn check_rights_in(&self, db: usize, client: ClientKey, request: &Request) -> Result<(), Denial> {
        let client = &self.clients[client];
        // A transaction or a script can outlast its client's login.
        let lacks_login = !client.authenticated && !request.command.flags.has(Flags::NO_AUTH);
        if lacks_login || client.flags.any(ClientFlags::ORPHANED) {
            return Err(Denial::NoUser);
        }
        if !client.flags.any(ClientFlags::LIMITED) {
            return Ok(());
        }
        self.check_rights_of_user(self.acl.users.get(client.user), db, request)
    }

    /// Whether a user may run this request in this database.
    ///
    /// # Errors
    /// What the user may not use: the command, a database, a key or a channel.
    pub(crate) fn check_rights_of_user(&self, user: &User, db: usize, request: &Request) -> Result<(), Denial> {
        match user.check(&request.for_acl(db, self.store.keyspace.databases())) {
            Err(Denial::Command) if self.is_request_for_events(user, request) => {}
            verdict => verdict?,
        }

        // Sentinels choose their primary by the hellos on a server's channel, so publishing there is as strong as `REPLICAOF`.
        let is_hello = request.command.spec.publishes() && request.args.get(1) == Some(HELLO_CHANNEL);
        if is_hello && !self.config.sentinel && !may_replace_primary(self.table, user) {
            return Err(Denial::Channel(1));
        }
        Ok(())
    }

    /// Whether the running client may also read keys that the request does not name, as SORT does for BY and GET.
    pub fn may_read_all_keys(&self, request: &Request) -> bool {
        let request = request.for_acl(self.store.db, self.store.keyspace.databases());
        self.clients.caller().is_none_or(|client| {
            !client.flags.any(ClientFlags::LIMITED) || self.acl.users.get(client.user).may_read_all_keys(&request)
        })
    }

    /// Whether the running client may name another primary for this server.
    pub fn may_replace_primary(&self) -> bool {
        self.client_may_replace_primary(self.clients.current)
    }

    /// The same for any client.
    pub fn client_may_replace_primary(&self, client: ClientKey) -> bool {
        ["replicaof", "slaveof"].iter().any(|name| self.client_may_run(client, &[name, "NO", "ONE"]))
    }

    /// Whether the running client may run this request, whatever `rename-command` calls it.
    pub fn may_run(&self, words: &[&str]) -> bool {
        self.client_may_run(self.clients.current, words)
    }

    fn client_may_run(&self, client: ClientKey, words: &[&str]) -> bool {
        self.client_may_send(client, words.iter().map(|word| word.as_bytes()))
    }

    /// Like [`Core::may_run`], for any client and for words that need not be text.
    pub(crate) fn client_may_send<'a>(
        &self,
        client: ClientKey,
        words: impl ExactSizeIterator<Item = &'a [u8]>,
    ) -> bool {
        let request = Kept::of_words(words);
        let args = request.args();
        self.table.resolve(&args).is_ok_and(|command| self.check_rights(client, &Request::new(command, &args)).is_ok())
    }

    /// Whether a client may watch this key of this database.
    pub(crate) fn may_watch(&self, client: ClientKey, db: usize, key: &[u8]) -> bool {
        let request = Kept::of_words([b"watch", key].into_iter());
        let args = request.args();
        let is_allowed = |command| self.check_rights_in(db, client, &Request::new(command, &args)).is_ok();
        self.table.resolve(&args).is_ok_and(is_allowed)
    }

    /// Notes that a request of the running client, or of its script, is refused, and gives the error for it.
    pub fn refuse_right(&mut self, request: &Request, denial: Denial) -> Error {
        let &Request { command, args, .. } = request;
        let user = self.acl.users.name(self.clients.client().user).to_vec();
        let object = match denial {
            Denial::Command | Denial::UnknownKeys | Denial::ForeignKeys | Denial::NoUser | Denial::Database(0) => {
                command.spec.name.as_bytes()
            }
            Denial::Database(at) | Denial::Key(at) | Denial::Channel(at) => &args[at],
        };
        let error = text_of(denial, &user, command);
        // Such a client only holds the place of the default user, who has been refused nothing.
        if denial != Denial::NoUser {
            self.note_refusal(args, denial.into(), object, &user);
        }
        match (self.clients.origin, error.text().strip_prefix(b"NOPERM ")) {
            (Origin::Script, Some(text)) => Error::new([b"ERR ACL failure in script: ", text].concat()),
            _ => error,
        }
    }

    fn note_refusal(&mut self, args: &Args, reason: Reason, object: &[u8], user: &[u8]) {
        let context = match self.clients.origin {
            Origin::Script => Context::Script,
            Origin::Transaction => Context::Multi,
            Origin::Client if self.clients.client().flags.any(ClientFlags::MULTI) => Context::Multi,
            Origin::Client => Context::TopLevel,
        };
        let client = self.client_line_with(self.clients.current, args.raw().len(), shortened);
        let refusal = Refusal { reason, context, object: shortened(object), user: shortened(user), client };
        self.acl.log.add(refusal, self.store.now_ms, self.config.acllog_max_len.get() as usize);
    }

    /// Like [`Core::refuse_right`], for a queued request that `EXEC` has come to.
    pub(crate) fn refuse_queued(&mut self, request: &Request, denial: Denial) -> Error {
        self.refuse_right(request, denial);
        let reason = match denial {
            Denial::Command => "no permission to execute the command or subcommand",
            Denial::Key(_) | Denial::UnknownKeys | Denial::ForeignKeys => "no permission to touch the specified keys",
            Denial::Database(_) => "no permission to access the database",
            Denial::NoUser => "the connection is not logged in, or its user has been deleted",
            Denial::Channel(_) => "no permission to access one of the channels used as arguments",
        };
        Error::new(format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed for the following reason: {reason}"
        ))
    }

    /// The user that a login as `default` means, if that is another one.
    pub(crate) fn fallback_user(&self) -> Option<&[u8]> {
        let users = &self.acl.users;
        let name = self.config.auth_fallback_user.get().as_bytes();

        // Any password would otherwise let a client in that does not even know the user's name.
        let takes_any_password = users.find(name).is_some_and(|user| users.get(user).needs_no_password());
        (!name.is_empty() && !users.default_user().is_enabled() && !takes_any_password).then_some(name)
    }

    /// Makes the running client this user if the password is right, and returns whether it is.
    pub(crate) fn log_in(&mut self, args: &Args, name: &[u8], password: &[u8]) -> error::Result<bool> {
        if self.clients.origin.is_nested() && self.config.auth_failure_delay.get() > 0 {
            return Err(Error::fixed("ERR AUTH is not allowed inside a transaction while auth-failure-delay is set"));
        }
        if !self.become_user_with(self.clients.current, name, password) {
            self.note_refusal(args, Reason::Auth, &args[0], name);
            return Ok(false);
        }
        Ok(true)
    }

    /// Makes a client this user if the password is right, and returns whether it is. A session keeps both for the next primary.
    pub(crate) fn become_user_with(&mut self, key: ClientKey, name: &[u8], password: &[u8]) -> bool {
        let hash = acl::hash_password(password);
        let Some(user) = self.acl.users.log_in(name, &hash) else { return false };
        let is_open_default = user == UserId::DEFAULT && self.acl.users.default_user().is_open();
        if is_open_default && !self.needs_no_login(key) {
            return false;
        }
        self.become_user(key, user, true);
        self.clients[key].password_hash = Some(hash);
        if !self.acl.users.get(user).needs_no_password() {
            self.acl.uses.note_login(name, hash, &self.clients[key], self.clock.steady_ms);
        }
        if let Some(session) = &mut self.clients[key].session {
            session.set_login(Login::Password { user: name.into(), password: password.into() });
        }
        true
    }

    fn become_user(&mut self, key: ClientKey, user: UserId, logged_in: bool) {
        let client = &mut self.clients[key];
        let is_another_user = client.user != user;
        client.user = user;
        client.logged_in = logged_in;
        client.password_hash = None;
        client.login_ms = self.store.now_ms;
        self.update_rights(key);

        if is_another_user {
            self.review_lasting_rights(key);
        }
    }

    /// Whether a client has the rights of the default user without a login.
    fn needs_no_login(&self, key: ClientKey) -> bool {
        self.acl.users.default_user().is_open() && !self.clients[key].flags.any(ClientFlags::MUST_LOG_IN)
    }

    /// Works out what a client may do as the user that it is.
    fn update_rights(&mut self, key: ClientKey) {
        let open = self.needs_no_login(key);
        let client = &mut self.clients[key];
        let limited = !self.acl.users.get(client.user).is_unlimited();
        client.authenticated = client.logged_in || open;
        client.flags.set(ClientFlags::LIMITED, limited && !client.flags.any(ClientFlags::PRIMARY));
    }

    /// Makes a client the default user, as one that has just connected: it needs no password where that user has none.
    pub fn become_default_user(&mut self, key: ClientKey) {
        let open = self.needs_no_login(key);
        self.become_user(key, UserId::DEFAULT, open);
        if let Some(session) = &mut self.clients[key].session {
            session.set_login(Login::Anonymous);
        }
    }

    /// Makes a client the user of this name, who needs no password for it; false where there is no such user, or it is off.
    pub fn become_named_user(&mut self, key: ClientKey, name: &[u8]) -> bool {
        let Some(user) = self.acl.users.find(name).filter(|user| self.acl.users.get(*user).is_enabled()) else {
            return false;
        };
        self.become_user(key, user, true);
        true
    }

    /// Users have changed: what their clients may do has, too. Where no password is needed, all are let in, for as long as that lasts.
    fn rights_changed(&mut self) {
        self.acl.uses.forget_all_removed(&self.acl.users);
        self.update_rights_of(|_| true);
    }

    /// Works out anew what the clients of some users may do, and whether their logins would still work.
    fn update_rights_of(&mut self, has_changed: impl Fn(UserId) -> bool) {
        let keys = self.clients_of(has_changed);
        for key in &keys {
            self.update_rights(*key);
        }
        self.note_revoked(&keys);
    }

    /// Takes over the settings that users depend on.
    pub(crate) fn apply_users_config(&mut self) {
        if self.acl.apply_config(&self.config) {
            self.rights_changed();
        }
    }

    /// Applies rules to a user, who is made if there is none of this name. Subscribers who lose a channel that they listen to are cut off.
    ///
    /// # Errors
    /// The first rule that cannot be taken; nothing has changed then.
    pub fn set_user(&mut self, name: &[u8], rules: &[&[u8]]) -> Result<(), RulesError> {
        let user = self.user_after(name, rules)?;
        self.put_users(vec![(name.into(), Some(user))]);
        Ok(())
    }

    /// What a user, or a new one of this name, would be after these rules.
    pub(crate) fn user_after(&self, name: &[u8], rules: &[&[u8]]) -> Result<User, RulesError> {
        let terms = self.config.terms();
        match self.acl.users.find(name) {
            Some(id) => self.acl.users.get(id).with(rules, terms),
            None => User::new(terms).with(rules, terms),
        }
    }

    /// Replaces, creates and deletes users. It looks at the clients a few times, however many users change.
    pub(crate) fn put_users(&mut self, changes: Vec<(Box<[u8]>, Option<User>)>) {
        let (mut changed, mut narrowed, mut deleted) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for (name, user) in changes {
            let Some(user) = user else {
                deleted.push(name);
                continue;
            };
            // A new user has no clients yet.
            if let Some(id) = self.acl.users.find(&name) {
                changed.insert(id);
                narrowed.extend((!user.keeps_channels_of(self.acl.users.get(id))).then_some(id));
            }
            self.acl.users.set(&name, user);
            self.acl.uses.forget_removed(&name, &self.acl.users);
            self.acl.unshared_changes += 1;
        }
        if !narrowed.is_empty() {
            self.cut_subscribers(&narrowed);
        }
        if !changed.is_empty() {
            // Whether the default user needs a password concerns all clients.
            self.update_rights_of(|user| changed.contains(&user) || changed.contains(&UserId::DEFAULT));
        }
        if !deleted.is_empty() {
            self.delete_users(deleted.iter().map(|name| &**name));
        }
    }

    /// Cuts off the clients of these users that listen to what their user may not any more.
    fn cut_subscribers(&mut self, users: &BTreeSet<UserId>) {
        let loses = |client: &crate::clients::Client| {
            let (user, s) = (self.acl.users.get(client.user), &client.subscriptions);
            s.channels.iter().chain(s.shard.iter()).any(|name| !user.may_subscribe(name, false))
                || s.patterns.iter().any(|pattern| !user.may_subscribe(pattern, true))
        };
        let mut theirs = self.clients_of(|user| users.contains(&user));
        theirs.retain(|key| self.clients[*key].class() == Class::PubSub && loses(&self.clients[*key]));
        theirs.into_iter().for_each(|key| self.cut_off(key));
    }

    /// The clients of some users. It looks at every client, so a command calls it once and not for each user.
    fn clients_of(&self, is_wanted: impl Fn(UserId) -> bool) -> Vec<ClientKey> {
        #[cfg(test)]
        tests::CLIENT_SCANS.set(tests::CLIENT_SCANS.get() + 1);
        self.clients.iter().filter(|(_, client)| is_wanted(client.user)).map(|(key, _)| key).collect()
    }

    /// Closes a client; the running one still gets its reply.
    pub(crate) fn cut_off(&mut self, key: ClientKey) {
        if key == self.clients.current { self.clients.close_after_reply(key) } else { self.close(key) }
    }

    /// Takes all rights from a client whose user is gone. The rest of its transaction or script still runs before it is closed.
    fn orphan(&mut self, key: ClientKey) {
        let client = &mut self.clients[key];
        client.flags.set(ClientFlags::ORPHANED, true);
        client.user = UserId::DEFAULT;
        client.logged_in = false;
        client.password_hash = None;
        self.update_rights(key);
    }

    /// Deletes users and cuts off their clients. Returns how many of them existed.
    pub fn delete_users<'a>(&mut self, names: impl Iterator<Item = &'a [u8]>) -> usize {
        let mut deleted = BTreeSet::new();
        for name in names {
            deleted.extend(self.acl.users.remove(name));
            self.acl.uses.forget_removed(name, &self.acl.users);
        }
        self.acl.removals += u64::from(!deleted.is_empty());
        let theirs = self.clients_of(|user| deleted.contains(&user));
        // No client may keep the number of a deleted user while another one is closed.
        for key in &theirs {
            self.orphan(*key);
        }
        for key in theirs {
            self.cut_off(key);
        }
        deleted.len()
    }

    /// Puts other users in the place of all. Clients whose user is gone, or may not listen any more to what they listen to, are cut off.
    pub fn replace_users(&mut self, users: Users) {
        let old = std::mem::replace(&mut self.acl.users, users);
        self.acl.removals += 1;
        self.acl.unshared_changes += 1;
        let moved: Vec<_> = self.clients.iter().map(|(key, c)| (key, self.acl.users.find(old.name(c.user)))).collect();
        for (key, user) in moved {
            match user {
                Some(user) => self.clients[key].user = user,
                None => {
                    self.orphan(key);
                    self.cut_off(key);
                }
            }
        }
        let users = &self.acl.users;
        let narrowed =
            old.iter().filter_map(|(name, old)| users.find(name).filter(|id| !users.get(*id).keeps_channels_of(old)));
        self.cut_subscribers(&narrowed.collect());
        self.rights_changed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use acl::rules::Terms;
    use std::cell::Cell;

    thread_local! {
        pub static CLIENT_SCANS: Cell<usize> = const { Cell::new(0) };
    }

    #[test]
    fn changing_many_users_does_not_scan_the_clients_for_each() {
        let mut e = Engine::new(Config::default(), 1, || 0);
        let names: Vec<Vec<u8>> = (0..10_000).map(|i| format!("u{i}").into_bytes()).collect();
        let scans = CLIENT_SCANS.get();
        names.iter().for_each(|name| e.core.set_user(name, &[b"on", b"nopass", b"&news"]).unwrap());
        let clients = [&names[7], &names[9999]].map(|name| {
            let client = e.core.clients.add("a:1".into(), "b:1".into(), -1, 0);
            assert!(e.core.become_named_user(client, name));
            client
        });
        let mut narrowed = e.core.acl.users.clone();
        for name in &names {
            narrowed.set(name, User::new(Terms::default()));
        }
        e.core.replace_users(narrowed);
        assert_eq!(e.core.delete_users(names[..9999].iter().chain(&names[..5]).map(Vec::as_slice)), 9999);
        assert_eq!(CLIENT_SCANS.get() - scans, 3);
        assert_eq!(clients.map(|client| e.core.clients[client].flags.any(ClientFlags::CLOSING)), [true, false]);
    }

    #[test]
    fn scripts_have_the_rights_of_who_runs_them() {
        let mut e = Engine::new(Config::default(), 1, || 0);
        let client = e.core.clients.add("a:1".into(), "b:1".into(), -1, 0);
        e.core.set_user(b"u", &[b"on", b"nopass", b"+get", b"~a"]).unwrap();
        let id = e.core.acl.users.find(b"u").unwrap();
        e.core.begin(client);
        e.core.become_user(client, id, true);
        e.core.clients.origin = Origin::Script;
        for (words, expected) in [
            (&["get", "a"][..], None),
            (&["get", "b"], Some("ERR ACL failure in script: No permissions to access a key")),
            (&["del", "a"], Some("ERR ACL failure in script: User u has no permissions to run the 'del' command")),
        ] {
            let request = Kept::of_words(words.iter().map(|word| word.as_bytes()));
            let args = request.args();
            let command = e.core.table.resolve(&args).unwrap();
            let request = Request::new(command, &args);
            let refusal = e.core.check_rights(client, &request).err();
            let error = refusal.map(|denial| e.core.refuse_right(&request, denial).to_string());
            assert_eq!(error.as_deref(), expected);
        }
        let newest = e.core.acl.log.entries().next().unwrap();
        assert_eq!((newest.refusal.context, &*newest.refusal.object), (Context::Script, &b"del"[..]));
    }

    #[test]
    fn a_new_requirepass_takes_the_place_of_the_line() {
        let load = |text: &[u8]| {
            let mut config = Config::default();
            config.load(text, &mut |_| Err("no files here".into())).unwrap();
            config
        };
        let text = b"user default on >old ~* &* +@all\n";
        let mut config = load(text);
        let mut acl = Acl::new(&config);
        options::find(b"requirepass").unwrap().parse(&mut config, &[b"new"]).unwrap();
        acl.apply_config(&config);
        assert!(acl.users.default_user().may_log_in(b"new") && !acl.users.default_user().may_log_in(b"old"));
        let again = load(&options::rewrite(text, &config, &acl.users, false)).users().unwrap();
        assert_eq!(again.default_user(), acl.users.default_user());
    }
}
