//! CLIENT: who is connected, how each connection is treated, pausing and unblocking.

use crate::clients::pause::Holder;
use crate::clients::relayed::Relayed;
use crate::clients::tracking::{Interest, Mode};
use crate::clients::{Class, Client, ClientFlags, ClientKey};
use crate::commands::options::{int, is};
use crate::engine::core::client_lines::redirection;
use crate::engine::handlers::Run;
use crate::engine::{Core, Engine, relayed};
use crate::error::{self, Error, Result, up_to_zero};
use crate::store::prefixes::{Prefixes, overlapping_pair};
use acl::UserId;
use resp::Args;
use std::collections::BTreeSet;

/// The handlers of this family.
pub(in crate::engine) const COMMANDS: super::Family = &[
    ("client|caching", Run::Core(caching)),
    ("client|getname", Run::Core(getname)),
    ("client|getredir", Run::Core(getredir)),
    ("client|help", Run::Core(help)),
    ("client|id", Run::Core(id)),
    ("client|info", Run::Core(info)),
    ("client|kill", Run::Core(kill)),
    ("client|list", Run::Core(list)),
    ("client|no-evict", Run::Core(no_evict)),
    ("client|no-touch", Run::Core(no_touch)),
    ("client|capa", Run::Core(capa)),
    ("readonly", Run::Core(readonly)),
    ("readwrite", Run::Core(readwrite)),
    ("client|pause", Run::Core(pause)),
    ("client|reply", Run::Core(reply)),
    ("client|setinfo", Run::Core(setinfo)),
    ("client|setname", Run::Core(setname)),
    ("client|tracking", Run::Admin(tracking)),
    ("client|trackinginfo", Run::Core(trackinginfo)),
    ("client|unblock", Run::Core(unblock)),
    ("client|unpause", Run::Core(unpause)),
];

fn id(core: &mut Core, _: &Args) -> Result {
    let id = core.client().id;
    core.out.int(id as i64);
    Ok(())
}

fn info(core: &mut Core, a: &Args) -> Result {
    let mut line = core.client_line(core.clients.current, a.raw().len());
    line.push('\n');
    core.out.verbatim("txt", line.as_bytes());
    Ok(())
}

fn class_of(word: &[u8]) -> Result<Class> {
    match () {
        () if is(word, "normal") => Ok(Class::Normal),
        () if is(word, "replica") || is(word, "slave") => Ok(Class::Replica),
        () if is(word, "pubsub") => Ok(Class::PubSub),
        () if is(word, "master") || is(word, "primary") => Ok(Class::Primary),
        () => Err(Error::quoting("ERR Unknown client type '", word, "'")),
    }
}

fn list(core: &mut Core, a: &Args) -> Result {
    let keys: Vec<ClientKey> = match a.len() {
        2 => core.clients.keys(),
        4 if is(&a[2], "TYPE") => {
            let class = class_of(&a[3])?;
            core.clients.iter().filter(|(_, c)| c.class() == class).map(|(k, _)| k).collect()
        }
        n if n >= 4 && is(&a[2], "ID") => {
            let mut keys = Vec::new();
            for word in a.iter_from(3) {
                // Ids that nobody has are left out, and so are those that nobody can have.
                let id = int(word).map_err(|_| Error::fixed("ERR Invalid client ID"))?;
                keys.extend(u64::try_from(id).ok().and_then(|id| core.clients.key_of(id)));
            }
            keys
        }
        _ => return Err(error::SYNTAX),
    };
    let mut text = String::new();
    for key in keys {
        text.push_str(&core.client_line(key, a.raw().len()));
        text.push('\n');
    }
    core.out.verbatim("txt", text.as_bytes());
    Ok(())
}

/// Which clients CLIENT KILL means.
#[derive(Default)]
struct Filter<'a> {
    /// The client must have one of these IDs, unless there are none.
    ids: BTreeSet<u64>,
    class: Option<Class>,
    addr: Option<&'a [u8]>,
    laddr: Option<&'a [u8]>,
    user: Option<UserId>,
    min_age_s: Option<i64>,
    /// The client must have a login that would not work again.
    is_revoked: bool,
}

impl Filter<'_> {
    fn fits(&self, client: &Client, users: &acl::Users, now_ms: i64) -> bool {
        (self.ids.is_empty() || self.ids.contains(&client.id))
            && self.class.is_none_or(|class| client.class() == class)
            && self.user.is_none_or(|user| client.user == user && !client.flags.any(ClientFlags::PRIMARY))
            && (!self.is_revoked || client.is_revoked(users))
            && self.fits_connection(&client.addr, &client.laddr, now_ms - client.created_ms)
    }

    /// Only the primary knows the ID, the user and the subscriptions of a relayed client.
    fn fits_relayed(&self, client: &Relayed, now_ms: i64) -> bool {
        self.ids.is_empty()
            && self.user.is_none()
            && !self.is_revoked
            && self.class.is_none_or(|class| class == Class::Normal)
            && self.fits_connection(&client.addr, &client.laddr, now_ms - client.created_ms)
    }

    fn fits_connection(&self, addr: &str, laddr: &str, age_ms: i64) -> bool {
        self.addr.is_none_or(|wanted| addr.as_bytes() == wanted)
            && self.laddr.is_none_or(|wanted| laddr.as_bytes() == wanted)
            && self.min_age_s.is_none_or(|age| age_ms / 1000 >= age)
    }
}

fn kill(core: &mut Core, a: &Args) -> Result {
    let mut filter = Filter::default();
    let mut skip_me = true;
    let old_form = a.len() == 3;
    if old_form {
        filter.addr = Some(&a[2]);
        skip_me = false;
    } else {
        if !a.len().is_multiple_of(2) {
            return Err(error::SYNTAX);
        }
        for i in (2..a.len()).step_by(2) {
            let (word, value) = (&a[i], &a[i + 1]);
            match () {
                () if is(word, "ID") => {
                    let wrong = Error::fixed("ERR client-id should be greater than 0");
                    filter.ids.insert(int(value).ok().filter(|id| *id > 0).ok_or(wrong)? as u64);
                }
                () if is(word, "TYPE") => filter.class = Some(class_of(value)?),
                () if is(word, "ADDR") => filter.addr = Some(value),
                () if is(word, "LADDR") => filter.laddr = Some(value),
                () if is(word, "USER") => {
                    let unknown = || Error::quoting("ERR No such user '", value, "'");
                    filter.user = Some(core.acl.users.find(value).ok_or_else(unknown)?);
                }
                () if is(word, "MAXAGE") => {
                    let wrong = Error::fixed("ERR maxage is not an integer or out of range");
                    filter.min_age_s = Some(int(value).map_err(|_| wrong.clone())?).filter(|age| *age > 0);
                    if filter.min_age_s.is_none() {
                        return Err(Error::fixed("ERR maxage should be greater than 0"));
                    }
                }
                () if is(word, "LOGIN") && is(value, "revoked") => filter.is_revoked = true,
                () if is(word, "SKIPME") && is(value, "yes") => skip_me = true,
                () if is(word, "SKIPME") && is(value, "no") => skip_me = false,
                () => return Err(error::SYNTAX),
            }
        }
    }
    let now_ms = core.clock.steady_ms;
    let me = core.clients.current;
    // A sentinel closes a whole class so that clients look for the new primary, which sessions do by themselves.
    let spares_sessions = core.clients[me].is_sentinel() && a.len() == 4 && filter.class.is_some();
    let is_spared =
        |key, client: &Client| skip_me && key == me || spares_sessions && client.flags.any(ClientFlags::SESSION);
    let chosen: Vec<ClientKey> = core
        .clients
        .iter()
        .filter(|(k, c)| filter.fits(c, &core.acl.users, now_ms) && !is_spared(*k, c))
        .map(|(k, _)| k)
        .collect();
    for &key in &chosen {
        // The one who asks still gets the answer.
        if key == me { core.clients.close_after_reply(key) } else { core.close(key) }
    }
    let relayed = core.clients.sessions.relayed.kill(|client| !spares_sessions && filter.fits_relayed(client, now_ms));
    let killed = chosen.len() + relayed;
    match (old_form, killed == 0) {
        (true, true) => return Err(Error::fixed("ERR No such client")),
        (true, false) => core.out.ok(),
        (false, _) => core.out.int(killed as i64),
    }
    Ok(())
}

fn getname(core: &mut Core, _: &Args) -> Result {
    let name = core.client().name.clone();
    if name.is_empty() {
        core.out.null()
    } else {
        core.out.bulk(&name)
    }
    Ok(())
}

/// Names stand in lines that are split at spaces: only visible ASCII will do.
fn is_plain(name: &[u8]) -> bool {
    name.iter().all(|b| (b'!'..=b'~').contains(b))
}

fn setname(core: &mut Core, a: &Args) -> Result {
    if !is_plain(&a[2]) {
        return Err(Error::fixed("ERR Client names cannot contain spaces, newlines or special characters."));
    }
    core.clients.refuse_sentinel_session(&a[2])?;
    core.clients.check_room_for([&a[2]])?;
    core.client().name = a[2].into();
    core.out.ok();
    Ok(())
}

fn setinfo(core: &mut Core, a: &Args) -> Result {
    let (option, value) = (&a[2], &a[3]);
    core.clients.check_room_for([value])?;
    let client = core.client();
    let slot = match () {
        () if is(option, "lib-name") => &mut client.lib_name,
        () if is(option, "lib-ver") => &mut client.lib_version,
        () => return Err(Error::quoting("ERR Unrecognized option '", option, "'")),
    };
    if !is_plain(value) {
        return Err(Error::quoting("ERR ", option, " cannot contain spaces, newlines or special characters."));
    }
    *slot = value.into();
    core.out.ok();
    Ok(())
}

fn on_off(word: &[u8]) -> Result<bool> {
    match () {
        () if is(word, "on") => Ok(true),
        () if is(word, "off") => Ok(false),
        () => Err(error::SYNTAX),
    }
}

fn no_evict(core: &mut Core, a: &Args) -> Result {
    let on = on_off(&a[2])?;
    core.client().flags.set(ClientFlags::NO_EVICT, on);
    core.out.ok();
    Ok(())
}

fn no_touch(core: &mut Core, a: &Args) -> Result {
    let on = on_off(&a[2])?;
    core.client().flags.set(ClientFlags::NO_TOUCH, on);
    core.store.no_touch = on;
    core.out.ok();
    Ok(())
}

/// CLIENT CAPA capability …: those that are not known are for other servers, as in Valkey.
fn capa(core: &mut Core, a: &Args) -> Result {
    if a.iter_from(2).any(|word| is(word, "redirect")) {
        core.client().flags.set(ClientFlags::REDIRECTED, true);
    }
    core.out.ok();
    Ok(())
}

fn readonly(core: &mut Core, _: &Args) -> Result {
    set_readonly(core, true)
}

fn readwrite(core: &mut Core, _: &Args) -> Result {
    set_readonly(core, false)
}

/// Without a cluster it means something only to clients that are sent to the primary otherwise.
fn set_readonly(core: &mut Core, on: bool) -> Result {
    if !core.is_cluster() && !core.client().flags.any(ClientFlags::REDIRECTED) {
        return Err(error::NO_CLUSTER);
    }
    core.client().flags.set(ClientFlags::READONLY, on);
    core.out.ok();
    Ok(())
}

fn pause(core: &mut Core, a: &Args) -> Result {
    if a.len() > 4 {
        return Err(Error::subcommand_use("CLIENT", &a[1]));
    }
    let writes_only = match a.get(3) {
        None => false,
        Some(word) if is(word, "ALL") => false,
        Some(word) if is(word, "WRITE") => true,
        Some(_) => return Err(Error::fixed("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    let ms = int(&a[2]).map_err(|_| error::TIMEOUT_NOT_INTEGER)?;
    if ms < 0 {
        return Err(error::TIMEOUT_NEGATIVE);
    }
    let until_ms = core.clock.steady_ms.checked_add(ms).ok_or(error::TIMEOUT_NOT_INTEGER)?;
    let holder = if core.client().flags.any(ClientFlags::SENTINEL) { Holder::Sentinel } else { Holder::Client };
    if holder == Holder::Sentinel && !core.pause.is_held_by(holder, core.clock.steady_ms) {
        relayed::announce_subscribers(core);
    }
    core.pause_begin(holder, until_ms, writes_only);
    core.out.ok();
    Ok(())
}

fn unpause(core: &mut Core, _: &Args) -> Result {
    core.pause_end(Holder::Client);
    core.pause_end(Holder::Sentinel);
    core.out.ok();
    Ok(())
}

fn reply(core: &mut Core, a: &Args) -> Result {
    let flags = &mut core.client().flags;
    match () {
        () if is(&a[2], "on") => {
            flags.set(ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP | ClientFlags::REPLY_SKIP_NEXT, false);
            core.out.ok();
        }
        () if is(&a[2], "off") => flags.set(ClientFlags::REPLY_OFF, true),
        () if is(&a[2], "skip") => {
            if !flags.any(ClientFlags::REPLY_OFF) {
                flags.set(ClientFlags::REPLY_SKIP_NEXT, true);
            }
        }
        () => return Err(error::SYNTAX),
    }
    Ok(())
}

fn unblock(core: &mut Core, a: &Args) -> Result {
    const UNBLOCKED: Error = Error::fixed("UNBLOCKED client unblocked via CLIENT UNBLOCK");
    if a.len() > 4 {
        return Err(Error::subcommand_use("CLIENT", &a[1]));
    }
    let with_error = match a.get(3) {
        None => false,
        Some(word) if is(word, "timeout") => false,
        Some(word) if is(word, "error") => true,
        Some(_) => return Err(Error::fixed("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
    };
    let id = int(&a[2])?;
    let key = u64::try_from(id).ok().and_then(|id| core.clients.key_of(id));
    let done = key
        .filter(|key| core.blocking.may_be_unblocked(*key))
        .is_some_and(|key| core.unblock_with(key, with_error.then_some(&UNBLOCKED)));
    core.out.int(i64::from(done));
    Ok(())
}

fn getredir(core: &mut Core, _: &Args) -> Result {
    let id = redirection(core.client());
    core.out.int(id);
    Ok(())
}

/// The options of CLIENT TRACKING as they were given.
#[derive(Default)]
struct TrackingOptions<'a> {
    redirect: Option<u64>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    noloop: bool,
    prefixes: Vec<&'a [u8]>,
}

impl<'a> TrackingOptions<'a> {
    fn parse(e: &Engine, a: &'a Args) -> Result<Self> {
        let mut options = Self::default();
        let mut i = 3;
        while i < a.len() {
            let word = &a[i];
            let value = a.get(i + 1);
            match (word, value) {
                (w, Some(id)) if is(w, "REDIRECT") => {
                    if options.redirect.is_some() {
                        return Err(Error::fixed("ERR A client can only redirect to a single other client"));
                    }
                    let id = int(id)?;
                    let there = u64::try_from(id).ok().filter(|id| e.core.clients.key_of(*id).is_some());
                    options.redirect =
                        Some(there.ok_or(Error::fixed("ERR The client ID you want redirect to does not exist"))?);
                    i += 1;
                }
                (w, Some(prefix)) if is(w, "PREFIX") => {
                    options.prefixes.push(prefix);
                    i += 1;
                }
                (w, _) if is(w, "BCAST") => options.broadcast = true,
                (w, _) if is(w, "OPTIN") => options.opt_in = true,
                (w, _) if is(w, "OPTOUT") => options.opt_out = true,
                (w, _) if is(w, "NOLOOP") => options.noloop = true,
                _ => return Err(error::SYNTAX),
            }
            i += 1;
        }
        Ok(options)
    }

    /// What these options ask for, where they go together and with what the client has.
    fn interest(self, old: Option<&Interest>) -> Result<Interest> {
        if !self.broadcast && !self.prefixes.is_empty() {
            return Err(Error::fixed("ERR PREFIX option requires BCAST mode to be enabled"));
        }
        if old.is_some_and(|old| (old.mode == Mode::Broadcast) != self.broadcast) {
            return Err(Error::fixed(
                "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.",
            ));
        }
        if self.broadcast && (self.opt_in || self.opt_out) {
            return Err(Error::fixed("ERR OPTIN and OPTOUT are not compatible with BCAST"));
        }
        if self.opt_in && self.opt_out {
            return Err(Error::fixed("ERR You can't specify both OPTIN mode and OPTOUT mode"));
        }
        let old_mode = old.map(|old| old.mode);
        if (self.opt_in && old_mode == Some(Mode::OptOut)) || (self.opt_out && old_mode == Some(Mode::OptIn)) {
            return Err(Error::fixed(
                "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.",
            ));
        }
        let mode = match () {
            () if self.broadcast => Mode::Broadcast,
            () if self.opt_in => Mode::OptIn,
            () if self.opt_out => Mode::OptOut,
            () => Mode::Reads,
        };
        check_prefixes(&self.prefixes, old)?;
        let mut prefixes: BTreeSet<Box<[u8]>> = self.prefixes.into_iter().map(Into::into).collect();
        if self.broadcast && prefixes.is_empty() {
            prefixes.insert(Box::default());
        }
        Ok(Interest {
            mode,
            redirect: self.redirect,
            noloop: self.noloop,
            caching: false,
            broken: false,
            prefixes,
            prefix_bytes: 0,
        })
    }
}

/// Up to this many prefixes of one request are compared each with each, so that the error names those that Redis would.
const FEW_PREFIXES: usize = 64;

/// A key must not fall under two prefixes of one client.
fn check_prefixes(new: &[&[u8]], old: Option<&Interest>) -> Result {
    let overlap = |a: &[u8], b: &[u8]| a.starts_with(b) || b.starts_with(a);
    let refuse = |prefix: &[u8], what: &str, other: &[u8]| {
        let before = [b"ERR Prefix '", up_to_zero(prefix), b"' overlaps with ", what.as_bytes(), b" prefix '"].concat();
        let after = b"'. Prefixes for a single client must not overlap.";
        Err(Error::new([&before, up_to_zero(other), after].concat()))
    };
    for (i, prefix) in new.iter().enumerate() {
        if let Some(other) = old.and_then(|old| old.prefixes.overlapping(prefix)) {
            return refuse(prefix, "an existing", other);
        }
        if new.len() <= FEW_PREFIXES
            && let Some(other) = new[i + 1..].iter().find(|other| overlap(prefix, other))
        {
            return refuse(prefix, "another provided", other);
        }
    }
    if new.len() > FEW_PREFIXES
        && let Some((prefix, other)) = overlapping_pair(new)
    {
        return refuse(prefix, "another provided", other);
    }
    Ok(())
}

fn tracking(e: &mut Engine, a: &Args) -> Result {
    let options = TrackingOptions::parse(e, a)?;
    if on_off(&a[2])? {
        let interest = options.interest(e.core.client().tracking.as_deref())?;
        e.core.clients.check_room_for(interest.prefixes.iter().map(|prefix| &**prefix))?;
        // A library flushes its cache when the connection that gets the invalidations closes, so that connection must not move.
        if let Some(receiver) = interest.redirect.and_then(|id| e.core.clients.key_of(id)) {
            e.core.clients.pin_session(receiver);
        }
        e.core.tracker().track(interest);
    } else {
        let key = e.core.clients.current;
        e.core.tracker().untrack(key);
    }
    e.core.out.ok();
    Ok(())
}

fn caching(core: &mut Core, a: &Args) -> Result {
    let Some(interest) = &mut core.client().tracking else {
        return Err(Error::fixed(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        ));
    };
    match () {
        () if is(&a[2], "yes") && interest.mode == Mode::OptIn => interest.caching = true,
        () if is(&a[2], "no") && interest.mode == Mode::OptOut => interest.caching = true,
        () if is(&a[2], "yes") => {
            return Err(Error::fixed("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."));
        }
        () if is(&a[2], "no") => {
            return Err(Error::fixed("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."));
        }
        () => return Err(error::SYNTAX),
    }
    core.out.ok();
    Ok(())
}

fn trackinginfo(core: &mut Core, _: &Args) -> Result {
    let client = core.client();
    let redirect = redirection(client);
    let interest = client.tracking.as_deref().cloned();
    let mut flags = vec![if interest.is_some() { "on" } else { "off" }];
    let mut prefixes = BTreeSet::new();
    if let Some(interest) = interest {
        match interest.mode {
            Mode::Reads => {}
            Mode::Broadcast => flags.push("bcast"),
            Mode::OptIn => flags.push("optin"),
            Mode::OptOut => flags.push("optout"),
        }
        if interest.caching {
            flags.push(if interest.mode == Mode::OptIn { "caching-yes" } else { "caching-no" });
        }
        if interest.noloop {
            flags.push("noloop");
        }
        if interest.broken {
            flags.push("broken_redirect");
        }
        prefixes = interest.prefixes;
    }
    let out = &mut core.out;
    out.map(3);
    out.bulk(b"flags");
    out.set(flags.len());
    for flag in flags {
        out.bulk(flag.as_bytes());
    }
    out.bulk(b"redirect");
    out.int(redirect);
    out.bulk(b"prefixes");
    out.array(prefixes.len());
    for prefix in &prefixes {
        out.bulk(prefix);
    }
    Ok(())
}

fn help(core: &mut Core, _: &Args) -> Result {
    crate::commands::help(
        &mut core.out,
        "CLIENT",
        &[
            ("CACHING (YES|NO)", "Whether the keys of the next command are tracked (OPTIN, OPTOUT)."),
            ("GETNAME", "The name of this connection."),
            ("GETREDIR", "The client that gets the invalidation messages of this one, -1 for none."),
            ("ID", "The id of this connection."),
            ("INFO", "The facts of this connection."),
            ("KILL <ip:port>", "Close the connection from this address."),
            (
                "KILL <option> <value> [<option> <value> ...]",
                "Close the connections that fit all of ID, TYPE, USER, ADDR, LADDR, MAXAGE; SKIPME (yes|no) spares this one.",
            ),
            ("KILL [USER <name>] LOGIN REVOKED", "Close the connections whose password has been removed."),
            ("LIST [TYPE (NORMAL|MASTER|REPLICA|PUBSUB) | ID <id> ...]", "The facts of all connections or of some."),
            ("NO-EVICT (ON|OFF)", "Keep this connection from being closed for its memory."),
            ("NO-TOUCH (ON|OFF)", "Let reads of this connection not count as accesses to keys."),
            ("PAUSE <milliseconds> [WRITE|ALL]", "Put off all commands, or those that may write."),
            ("RELAY <request> <arg> [<arg> ...]", "For `rekindle proxy` only."),
            ("REPLY (ON|OFF|SKIP)", "Send replies, send none, or leave out the next one."),
            ("SETINFO (LIB-NAME|LIB-VER) <value>", "Tell which client library this is."),
            ("SETNAME <name>", "Give this connection a name."),
            (
                "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]] [OPTIN] [OPTOUT] [NOLOOP]",
                "Be told when keys that this connection has read change.",
            ),
            ("TRACKINGINFO", "What this connection tracks."),
            ("UNBLOCK <id> [TIMEOUT|ERROR]", "End the waiting of a client in a blocking command."),
            ("UNPAUSE", "End a pause at once."),
        ],
    )
}
