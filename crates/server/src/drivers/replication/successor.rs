//! Asks a replica to run `CLUSTER FAILOVER`, for a primary of a cluster that is about to stop. The request uses the credentials and the
//! encryption of the replication link, so Redis and Valkey replicas take it too.

use super::WorkerEvent;
use crate::dispatch::Context;
use crate::os::dialer::{self, Age};
use crate::os::worker::{self, LoopHandle};
use client::Connection;
use resp::Value;
use std::io;
use std::time::Duration;

/// The limit for each step: connecting, sending, and each reply.
const STEP: Duration = Duration::from_secs(2);

/// Sends the request on a thread, which reports only a failure.
pub fn ask(cx: &Context, threads: &LoopHandle<WorkerEvent>, host: String, port: u16) {
    let config = cx.engine.config();
    let connector = cx.encryption.connector(config).map(|all| all.for_host(&host));
    let (login, mut request) = (crate::config::login(config), Vec::new());
    let logs_in = login.is_some();
    if let Some(login) = &login {
        login.encode(&mut request);
    }
    let is_named = config.group_name.is_set();
    if let Some(words) = config.group_name.request() {
        resp::encode_command(&mut request, words.into_iter());
    }
    resp::encode_command(&mut request, ["CLUSTER", "FAILOVER"].into_iter().map(str::as_bytes));
    let exchange = move || {
        let mut replica = connect(&(host, port))?;
        replica.set_timeout(STEP)?;
        if let Some(connector) = &connector {
            replica = replica.secure(connector)?;
        }
        replica.write_while_it_moves(&request, STEP)?;
        for step in 0..=u8::from(logs_in) + u8::from(is_named) {
            let tells_name = is_named && step == u8::from(logs_in);
            if let Value::Error(text) = replica.reply()?
                && !(tells_name && base::group_name::is_unknown_request(&text))
            {
                let text = base::private::reply_of_peer(&text[..text.len().min(200)]);
                return Err(io::Error::other(text.escape_debug().to_string()));
            }
        }
        Ok(())
    };
    let work = move |handle: &LoopHandle<_>| {
        if let Err(error) = exchange() {
            handle.send(WorkerEvent::SuccessorRefused(error.to_string()));
        }
    };
    worker::start("rk-successor", threads.clone(), work, |why| vec![WorkerEvent::SuccessorRefused(why.to_owned())]);
}

/// Tries each address of the replica. The addresses share one `STEP`, to leave time for asking the next replica.
fn connect(replica: &member::HostPort) -> io::Result<Connection> {
    // The request does not verify which server it has reached, so a stale cached address must not be used.
    let addresses = dialer::look_up(replica, Age::Fresh)?;
    let mut failure = io::Error::other("the name has no address");
    for &address in &addresses {
        match Connection::to_address(address, Some(STEP / addresses.len() as u32)) {
            Ok(connection) => return Ok(connection),
            Err(error) => failure = error,
        }
        dialer::avoid(replica, address);
    }
    Err(failure)
}
