//! The group that `rekindle init` sets up, and a load on it from processes of `rekindle benchmark`.

use super::Plan;
use super::sync::until;
use crate::process::Folder;
use crate::resp::{self, Control};
use crate::server::{Helper, Product, Server};
use crate::syncs::Syncs;
use anyhow::{Context, Result, ensure};
use openssl::ssl::{SslConnector, SslMethod, SslStream};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub const MACHINES: usize = 3;
/// The distance between the ports of a machine's shards.
pub const SHARD_STEP: u16 = 10;
const LIMIT: Duration = Duration::from_secs(120);

/// What each process of the load sends.
#[derive(Clone, Copy)]
pub struct Case {
    pub command: &'static str,
    pub clients: u64,
    pub pipeline: u64,
}

/// An encrypted connection.
pub type Client = Control<SslStream<TcpStream>>;

/// The folders that `rekindle init` has written. The peers use its certificates too.
pub struct Folders {
    folder: Folder,
    /// The first of each machine's three ports.
    pub ports: Vec<u16>,
    pub password: String,
    /// All servers that run from these folders count their syncs here.
    pub syncs: Syncs,
    connector: SslConnector,
}

/// Runs a program to its end, and returns what it has printed.
fn output_of(program: &Path, words: &[&str]) -> Result<String> {
    Helper::start(program, words)?.output(LIMIT)
}

/// The first of so many free ports in a row. They lie below the ports that the system gives to outgoing connections.
fn free_ports(count: u16) -> Result<u16> {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    (7100..8000).step_by(count.into()).find(|first| (*first..first + count).all(is_free)).context("no ports are free")
}

impl Folders {
    pub fn write(ours: &Product) -> Result<Folders> {
        Self::with_shards(ours, 1)
    }

    /// One shard stands for a group without shards.
    pub fn with_shards(ours: &Product, shards: u16) -> Result<Folders> {
        Self::with_flags(ours, shards, &[])
    }

    /// The same with further flags of `init`.
    pub fn with_flags(ours: &Product, shards: u16, flags: &[&str]) -> Result<Folders> {
        let folder = Folder::new()?;
        let first = free_ports(SHARD_STEP * shards)?;
        let ports: Vec<u16> = (first..).step_by(3).take(MACHINES).collect();
        let (at, program) = (folder.path().display().to_string(), ours.path.display().to_string());
        let hosts: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let count = shards.to_string();
        let mut words = vec!["-C", &at, &program, "init", "group", &hosts[0], &hosts[1], &hosts[2], "--data-dir", &at];
        if shards > 1 {
            words.extend(["--shards", &count]);
        }
        words.extend(flags);

        let output = output_of(Path::new("env"), &words)?;
        let password = std::fs::read_to_string(folder.path().join("group/admin/app.password")).context(output)?;
        let mut connector = SslConnector::builder(SslMethod::tls_client())?;
        connector.set_ca_file(folder.path().join("group/admin/ca.crt"))?;
        Ok(Folders {
            folder,
            ports,
            password: password.trim().to_owned(),
            syncs: Syncs::new()?,
            connector: connector.build(),
        })
    }

    /// Connects, and logs in as the application.
    pub fn client(&self, port: u16) -> Result<Client> {
        self.log_in(resp::connect(port)?, "app", &self.password)
    }

    /// The same without TLS, as to a proxy.
    pub fn plain_client(&self, port: u16) -> Result<Control> {
        let mut client = Control::connect(port)?;
        client.ask_args(&["AUTH", "app", &self.password])?;
        Ok(client)
    }

    /// Connects as any user of the admin folder. No answer may take longer than `patience`.
    pub fn client_as(&self, user: &str, port: u16, patience: Duration) -> Result<Client> {
        let password = std::fs::read_to_string(self.file(&format!("admin/{user}.password")))?;
        let stream = resp::connect(port)?;
        stream.set_read_timeout(Some(patience))?;
        self.log_in(stream, user, password.trim())
    }

    fn log_in(&self, stream: TcpStream, user: &str, password: &str) -> Result<Client> {
        let mut client = Control::over(self.connector.connect("127.0.0.1", stream)?);
        client.ask_args(&["AUTH", user, password])?;
        Ok(client)
    }

    /// Founds the group, whose servers run.
    pub fn found(&self, product: &Product) -> Result<()> {
        let output = self.run_group(product, &["found"])?;
        ensure!(output.contains("Founded"), "the group was not founded: {output}");
        Ok(())
    }

    /// Runs `rekindle group` with these words, and returns what it has printed.
    pub fn run_group(&self, product: &Product, words: &[&str]) -> Result<String> {
        let (variable, program) =
            (format!("REKINDLE_GROUP={}", self.file("admin")), product.path.display().to_string());
        output_of(Path::new("env"), &[&[&variable, &program, "group"], words].concat())
    }

    pub fn file(&self, name: &str) -> String {
        self.folder.path().join("group").join(name).display().to_string()
    }

    /// A server's data directory.
    pub fn data_of(&self, machine: usize) -> PathBuf {
        self.folder.path().join(format!("127.0.0.1-{}", self.ports[machine]))
    }

    pub fn of_machine(&self, machine: usize, name: &str) -> String {
        self.file(&format!("127.0.0.1-{}/{name}", self.ports[machine]))
    }
}

/// Three servers that run, the primary first.
pub struct Running {
    /// Where the three processes of the load connect.
    pub ports: Vec<u16>,
    pub servers: Vec<u32>,
    pub proxy: Option<Helper>,
    pub _processes: (Vec<Helper>, Vec<Server>),
}

pub fn await_port(port: u16) -> Result<()> {
    until("the start", || Ok(TcpStream::connect(("127.0.0.1", port)).is_ok()))
}

pub fn start_ours(product: &Product, folders: &Folders, options: &[&str]) -> Result<Running> {
    let mut servers = Vec::new();
    for (machine, port) in folders.ports.iter().enumerate() {
        let file = folders.of_machine(machine, "rekindle.conf");
        let program = product.path.display().to_string();
        servers.push(Helper::start(
            "env",
            &[&folders.syncs.variables()[..], &[&program, "server", &file], options].concat(),
        )?);
        await_port(*port)?;
    }
    folders.found(product)?;
    Ok(Running {
        ports: folders.ports.iter().map(|port| port + 1).collect(),
        servers: servers.iter().map(Helper::id).collect(),
        proxy: None,
        _processes: (servers, Vec::new()),
    })
}

/// Starts `rekindle proxy`, and returns it with its port.
pub fn start_proxy(product: &Product, folders: &Folders) -> Result<(Helper, u16)> {
    let port = free_ports(1)?;
    let words = ["proxy", &folders.file("app"), "--port", &port.to_string(), "--admin-port", "0"];
    let proxy = Helper::start(&product.path, &words)?;

    await_port(port)?;
    Ok((proxy, port))
}

/// What one process of the load reports.
#[derive(Debug, PartialEq)]
pub struct Report {
    pub per_second: f64,
    pub median_ms: f64,
    pub p99_ms: f64,
}

/// Reads the output of `--csv`, whose columns are test, rate, mean, least, p50, p95, p99 and longest.
fn parse_report(output: &str) -> Option<Report> {
    let cells: Vec<&str> = output.lines().last()?.split(',').map(|cell| cell.trim_matches('"')).collect();
    let number = |at: usize| cells.get(at)?.parse().ok();
    Some(Report { per_second: number(1)?, median_ms: number(4)?, p99_ms: number(6)? })
}

/// Runs one process of the load for each port, all at once. Each sends so many requests.
pub fn load(plan: &Plan, folders: &Folders, ports: &[u16], case: Case, requests: u64) -> Result<Vec<Report>> {
    let tls = ["--tls", "--cacert", &folders.file("admin/ca.crt")];
    let mut processes = Vec::new();
    for port in ports {
        processes.push(start_load(plan, folders, (*port, &tls), case, requests)?);
    }
    processes.into_iter().map(report_of).collect()
}

/// Runs one process of the load without TLS for each port, all at once.
pub fn plain_loads(plan: &Plan, folders: &Folders, ports: &[u16], case: Case, requests: u64) -> Result<Vec<Report>> {
    let start = |port: &u16| start_load(plan, folders, (*port, &[]), case, requests);
    let processes = ports.iter().map(start).collect::<Result<Vec<_>>>()?;
    processes.into_iter().map(report_of).collect()
}

/// Runs one process of the load without TLS.
pub fn plain_load(plan: &Plan, folders: &Folders, port: u16, case: Case, requests: u64) -> Result<Report> {
    report_of(start_load(plan, folders, (port, &[]), case, requests)?)
}

fn start_load(
    plan: &Plan,
    folders: &Folders,
    (port, tls): (u16, &[&str]),
    case: Case,
    requests: u64,
) -> Result<Helper> {
    let Case { command, clients, pipeline } = case;
    let numbers = format!("-p {port} -t {command} -c {clients} -P {pipeline} -n {requests} -d 64 -r 100000");

    let mut words = vec!["benchmark", "--csv", "--user", "app", "-a", &folders.password];
    words.extend(tls);
    words.extend(numbers.split(' '));
    Helper::start(&plan.products[0].path, &words)
}

fn report_of(process: Helper) -> Result<Report> {
    let output = process.output(LIMIT)?;
    parse_report(&output).with_context(|| format!("the load has failed: {output}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_the_last_line_and_an_error_is_none() {
        let output = "\"test\",\"rps\"\n\"SET\",\"1500.50\",\"0.6\",\"0.1\",\"0.5\",\"0.9\",\"1.25\",\"3.0\"\n";
        assert_eq!(parse_report(output), Some(Report { per_second: 1500.5, median_ms: 0.5, p99_ms: 1.25 }));
        assert_eq!(parse_report("Error from server: NOAUTH\n"), None);
    }
}
