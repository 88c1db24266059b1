//! The ports for clients, and whether they fit together.

use options::Config;
use std::fmt;

/// An option that opens a port for clients.
#[derive(Clone, Copy, Debug)]
pub struct ClientPort {
    option: &'static str,
    pub number: u16,
    pub is_secure: bool,
    pub leads_to_primary: bool,
}

/// Two options that name one port.
#[derive(Clone, Copy, Debug)]
pub struct Clash(ClientPort, ClientPort);

impl fmt::Display for Clash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(first, second) = self;
        let why = if first.is_secure == second.is_secure {
            "each needs a port of its own"
        } else {
            "a port is either encrypted or not"
        };
        write!(f, "`{}` and `{}` are the same: {why}", first.option, second.option)
    }
}

/// The ports that are switched on.
pub fn client_ports(config: &Config) -> Result<Vec<ClientPort>, Clash> {
    let options = [
        ("port", config.port.get(), false, false),
        ("tls-port", config.tls_port.get(), true, false),
        ("primary-port", config.primary_port.get(), false, true),
        ("tls-primary-port", config.tls_primary_port.get(), true, true),
    ];

    let mut ports: Vec<ClientPort> = Vec::new();
    for (option, number, is_secure, leads_to_primary) in options {
        let port = ClientPort { option, number: number as u16, is_secure, leads_to_primary };
        if let Some(other) = ports.iter().find(|other| other.number == port.number) {
            return Err(Clash(*other, port));
        }
        if number > 0 {
            ports.push(port);
        }
    }
    Ok(ports)
}
