//! The process `rekindle proxy` of `--quorum`. The load reaches it by a Unix socket, so only `--proxy` needs a port.

use super::Options;
use super::certificates::Certificates;
use super::error::Error;
use super::nodes::Endpoint;
use super::relay::{self, VOTERS};
use base::machine::files::PROXY_OPTIONS;
use std::fs;
use std::path::Path;
use std::process::Child;

/// The proxy. Dropping it ends the process.
#[derive(Debug)]
pub struct Proxy {
    process: Child,
    pub endpoint: Endpoint,
}

impl Proxy {
    /// Starts a proxy for the voters. Its files and its log are in the folder `proxy` of `base`.
    pub fn start(
        up: &Options,
        base: &Path,
        scratch: &Path,
        certificates: Option<&Certificates>,
    ) -> Result<Self, Error> {
        let first = up.port;
        let folder = base.join("proxy");
        let mut options = format!("group up-{first}");
        for port in first..first + VOTERS {
            options += &format!(" 127.0.0.1:{}", relay::port_for(port));
        }
        // The user `default` has no password here, so it accepts any.
        options += &format!("\nmasteruser default\nmasterauth none\nadmin-port 0\nport {}\n", up.proxy.unwrap_or(0));
        fs::create_dir_all(&folder)
            .and_then(|()| fs::write(folder.join(PROXY_OPTIONS), options))
            .map_err(|error| Error::Folder { path: folder.clone(), error })?;

        let socket = scratch.join("proxy.sock");
        let mut command = super::archive::tool("proxy")?;
        command.arg(&folder).arg("--unixsocket").arg(&socket).arg("--logfile").arg(folder.join("log"));
        match certificates {
            Some(certificates) => command.args(["--tls-ca-cert-file", &certificates.client().authority.file]),
            None => command.args(["--group-tls", "no"]),
        };

        let process = command.stdout(std::process::Stdio::null()).spawn().map_err(Error::Spawn)?;
        Ok(Self { process, endpoint: Endpoint::socket(&socket) })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // It has nothing to save, and one that has ended needs no killing.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
