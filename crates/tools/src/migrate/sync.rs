//! Waits for the target: for its full sync, and for the writes since.

use super::node::Node;
use super::progress_bar;
use client::Info;
use client::reply::text;
use client::waiting::{poll, poll_within};
use std::time::{Duration, Instant};

/// So many full syncs without a link mean that the next one will fail too.
const FULL_SYNCS_MAX: u64 = 3;

/// Waits until writes flow to the target, or until it is no replica any more. `patience` bounds only a time in which no sync runs.
pub fn await_link(from: &mut Node, to: &mut Node, patience: Duration) -> Result<(), String> {
    let bar = progress_bar("{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec}", 0);
    let (syncs_before, mut active_at) = (from.report()?.count("sync_full"), Instant::now());
    poll(Duration::from_millis(50), || {
        let (source, target) = (from.report()?, to.report()?);
        if target.info.history().is_fed_by(source.info.history()) || target.info.is_primary() {
            return Ok(Some(()));
        }
        let (read, loaded) = (target.count("master_sync_read_bytes"), target.count("loading_loaded_bytes"));
        let is_loading = target.info.get("loading") == "1" || target.info.get("async_loading") == "1";
        let (what, done, total) = if is_loading && loaded > 0 {
            ("Loading", loaded, target.count("loading_total_bytes"))
        } else {
            (if read > 0 { "Copying" } else { "Waiting" }, read, target.count("master_sync_total_bytes"))
        };
        bar.set_message(what);
        // A snapshot that is streamed has no length. It is seldom larger than the data in memory.
        bar.set_length(if total > 0 { total } else { source.count("used_memory_dataset").max(done) });
        bar.set_position(done);
        let is_queued =
            source.info.numbered("slave").any(|(_, field)| source.info.part(field, "state") == "wait_bgsave");
        if is_loading || is_queued || target.info.get("master_sync_in_progress") == "1" {
            active_at = Instant::now();
        }
        let trouble = if source.count("sync_full") > syncs_before.saturating_add(FULL_SYNCS_MAX) {
            "fails one full sync after another, as with data that it cannot read or a client-output-buffer-limit that is too low"
        } else if active_at.elapsed() > patience {
            "gets no link"
        } else {
            return Ok(None);
        };
        let cause = match target.info.get("master_stream_error") {
            "" => String::new(),
            error => format!(" ({error:.200})"),
        };
        Err(format!(
            "{to} {trouble}{cause}. Its log has the cause. It keeps trying to follow {from} until REPLICAOF NO ONE"
        ))
    })
}

/// Waits until the target has all that the source has written so far. Returns whether that took less than `limit`.
pub fn catch_up(from: &mut Node, to: &mut Node, limit: Duration) -> Result<bool, String> {
    let began = Instant::now();
    let source = from.report()?;

    let caught_up = poll_within(limit.saturating_sub(began.elapsed()), Duration::from_millis(2), |_| {
        let target = to.report()?;
        let has_all = target.info.history().is_fed_by(source.info.history())
            && target.count("slave_repl_offset") >= source.count("master_repl_offset");
        Ok::<_, String>(has_all.then_some(()))
    })?;
    Ok(caught_up.is_some())
}

/// Whether a primary's `INFO` has this replica online, as `FAILOVER TO` demands. Redis and Valkey say so only when the process of the
/// full sync has ended, which can be after the replica has loaded the data.
pub fn is_online(primary: &Info, host: &str, port: &str) -> bool {
    let parts = |field| ["ip", "port", "state"].map(|name| primary.part(field, name));
    primary.numbered("slave").any(|(_, field)| parts(field) == [host, port, "online"])
}

/// The host and the port under which the source lists the target, which `FAILOVER TO` needs. They are derived from the target's own
/// end of the link, because another replica may have the same port.
pub fn listed_address(from: &mut Node, to: &mut Node) -> Result<[String; 2], String> {
    let mut host = to.setting("replica-announce-ip")?;
    if host.is_empty() {
        let link = text(&to.ask("client|list", &["type", "master"])?);
        let local = link.split(' ').find_map(|field| field.strip_prefix("laddr=")?.rsplit_once(':'));
        host = local.map_or("", |(host, _)| host).trim_matches(['[', ']']).to_owned();
    }
    let own_port = if to.setting("tls-replication")? == "yes" { "tls-port" } else { "port" };
    let port = match to.setting("replica-announce-port")? {
        announced if announced != "0" => announced,
        _ => to.setting(own_port)?,
    };
    let info = from.report()?.info;
    if info.numbered("slave").any(|(_, field)| info.part(field, "ip") == host && info.part(field, "port") == port) {
        return Ok([host, port]);
    }
    Err(format!(
        "{from} lists no replica at {host}:{port}. TO must follow FROM directly. Behind NAT it needs replica-announce-ip and \
         replica-announce-port, with an address that FROM can reach, and a new link (CLIENT KILL TYPE master)"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_not_online_while_its_source_still_waits_for_the_save() {
        let info = Info::parse(
            "slave0:ip=a,port=1,state=wait_bgsave,offset=0,lag=0\r\nslave1:ip=b,port=1,state=online,offset=0,lag=0\r\n",
        );
        assert_eq!(["a", "b", "c"].map(|host| is_online(&info, host, "1")), [false, true, false]);
    }
}
