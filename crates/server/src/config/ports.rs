//! Whether the ports for clients fit together.

use options::Config;

/// Checks that no two options name one port.
pub fn check(config: &Config) -> Result<(), String> {
    let ports = [
        ("port", config.port.get(), false),
        ("tls-port", config.tls_port.get(), true),
        ("primary-port", config.primary_port.get(), false),
        ("tls-primary-port", config.tls_primary_port.get(), true),
    ];

    for (i, &(name, port, is_secure)) in ports.iter().enumerate().filter(|(_, (_, port, _))| *port > 0) {
        if let Some((other, _, was_secure)) = ports[..i].iter().find(|(_, other, _)| *other == port) {
            let why = if *was_secure == is_secure {
                "each needs a port of its own"
            } else {
                "a port is either encrypted or not"
            };
            return Err(format!("`{other}` and `{name}` are the same: {why}"));
        }
    }
    Ok(())
}
