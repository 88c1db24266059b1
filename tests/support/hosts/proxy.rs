//! `rekindle proxy` on an application's host, and its clients.

use crate::support::client::{bulk, text};
use crate::support::groups::shop::Running;
use crate::support::hosts::site::{Site, wait_for};
use crate::support::{Client, time_bounds};
use base::machine::PROXY_PORT;
use resp::Value;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// A proxy with the folder that `rekindle init` has written. It is killed at the end.
pub struct Proxy<'a> {
    pub site: &'a Site,
    pub process: Running,
    host: usize,
}

impl<'a> Proxy<'a> {
    pub fn start(site: &'a Site, host: usize) -> Self {
        let data = site.data_of(host);
        std::fs::create_dir_all(&data).unwrap();

        // At this level the log says why a session was closed.
        let words = ["proxy", "shop/app", "--dir", &data, "--loglevel", "verbose"];
        let process = Running::start(&mut site.command(host, &words), site.folder());

        let proxy = Self { site, process, host };
        wait_for("a ready proxy", || proxy.get("/readyz"));
        proxy
    }

    fn connect(&self, port: u16) -> io::Result<TcpStream> {
        let connect = || {
            self.site.net.enter(self.host);
            TcpStream::connect((Ipv4Addr::LOCALHOST, port))
        };
        std::thread::scope(|scope| scope.spawn(connect).join().unwrap())
    }

    /// The body of a successful answer of its admin port.
    pub fn get(&self, path: &str) -> Option<String> {
        let mut socket = self.connect(PROXY_PORT - 1).ok()?;
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();

        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        head.contains(" 200 ").then(|| body.to_owned())
    }

    /// An application's connection, which has its link to the primary.
    pub fn session(&self) -> Client {
        self.try_session().unwrap()
    }

    pub fn try_session(&self) -> io::Result<Client> {
        Client::over(self.connect(PROXY_PORT)?).logged_in("app", &self.site.secret("app.password"))
    }

    /// A session that waits in `BRPOP` on the primary. It has the name of its queue.
    pub fn worker(&self, queue: &str) -> Client {
        let mut admin = self.site.admin(self.site.settle());
        let before = waiting_workers(&mut admin, queue);

        let mut worker = self.session();
        worker.ok(&["CLIENT", "SETNAME", queue]);
        worker.send(&["BRPOP", queue, "0"]);
        wait_for("a waiting worker", || (waiting_workers(&mut admin, queue) > before).then_some(()));
        worker
    }
}

impl Drop for Proxy<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- proxy on host {} ---\n{}", self.host, self.process.printed());
        }
    }
}

/// How many of [`Proxy::worker`] for this queue the primary's `CLIENT LIST` has.
pub fn waiting_workers(primary: &mut Client, queue: &str) -> usize {
    let name = format!(" name={queue} ");
    let list = text(&primary.call(&["CLIENT", "LIST"]));
    list.lines().filter(|line| line.contains(&name) && line.contains(" cmd=brpop ")).count()
}

/// Lets a proxy's silence last until its workers must get no job. The promise is 4 s, and a busy machine gets two more.
pub fn outlast_promise() {
    std::thread::sleep(Duration::from_secs(if time_bounds::are_checked() { 4 } else { 6 }));
}

/// Pushes so many jobs when the silence that has just begun has lasted for as long as promised. All must stay in the queue.
#[track_caller]
pub fn assert_no_worker_takes_jobs(site: &Site, queue: &str, count: usize) {
    outlast_promise();

    let mut primary = site.admin(site.settle());
    for _ in 0..count {
        primary.call(&["LPUSH", queue, "job"]);
    }
    assert_eq!(primary.call(&["LLEN", queue]), Value::Int(count as i64), "silent workers have taken jobs");
}

/// Asserts that a worker gets a job of [`assert_no_worker_takes_jobs`].
#[track_caller]
pub fn assert_gets_job(worker: &mut Client, queue: &str) {
    assert_eq!(worker.reply().elements(), [bulk(queue), bulk("job")]);
}
