//! The folder of `rekindle proxy`: its options.

use super::read::{at_line_of, include, option_lines};
use base::machine::files;
use datafiles::disk::RealDisk;
use options::{Config, Source};
use persist::Disk;

/// The operator's own options, beside the file that `rekindle init` rewrites.
const LOCAL_FILE: &str = "local.conf";

/// Reads the options from the folder that the first argument names, and from the other arguments.
///
/// # Errors
/// A message for the operator.
pub fn read(args: &[String]) -> Result<Config, String> {
    let Some((folder, options)) = args.split_first().filter(|(folder, _)| !folder.starts_with('-')) else {
        return Err(
            "Name the application's directory from `rekindle init` first, such as: rekindle proxy shop/app".into()
        );
    };
    let folder = datafiles::disk::canonicalize(folder).map_err(|error| format!("Can't open {folder}: {error}"))?;
    let mut include = |pattern: &str| include(&folder.join(pattern).to_string_lossy());

    let mut config = Config::default();
    // The budget of all clients follows from this.
    config.maxmemory.set_ceiling(crate::os::memory::ceiling());
    for name in [files::PROXY_OPTIONS, LOCAL_FILE] {
        let path = folder.join(name);
        let text = match persist::disk::found(RealDisk.read(&path)) {
            Ok(Some(text)) => text,
            Ok(None) if name == LOCAL_FILE => continue,
            Ok(None) => {
                return Err(format!(
                    "{} has no {name}. Name the directory `app` from `rekindle init`. For an older group, `rekindle init \
                     --renew` adds it. A group with shards has none, and needs a cluster client",
                    folder.display()
                ));
            }
            Err(error) => return Err(format!("Can't read {}: {error}", path.display())),
        };
        config.source = Source::File(path.display().to_string());
        config.load(&text, &mut include).map_err(|error| error.to_string())?;
    }

    config.source = Source::CommandLine;
    config.load(option_lines(options).0.as_bytes(), &mut include).map_err(|error| error.to_string())?;
    let has_own_password = folder.join(files::PROXY_PASSWORD).exists();
    config
        .become_proxy(&folder.to_string_lossy(), has_own_password)
        .map_err(|(option, why)| at_line_of(option, &why, &config))?;

    // The proxy changes into `dir` before it opens its socket and reads its files.
    let Config { options, .. } = &mut config;
    for path in [
        &mut options.unixsocket.0,
        &mut options.primaryauth_file.0,
        &mut options.tls_ca_cert_file.0,
        &mut options.tls_cert_file.0,
        &mut options.tls_key_file.0,
        &mut options.logfile.0,
        &mut options.pidfile.0,
    ] {
        if !path.is_empty() {
            *path = std::path::absolute(&*path).map_err(|error| format!("{path}: {error}"))?.display().to_string();
        }
    }

    if let Some((_, why)) = config.password_conflicts().into_iter().next() {
        return Err(why);
    }
    if super::login(&config).is_none() {
        return Err(format!("The proxy needs a password in {}", config.primaryauth_file.get()));
    }
    Ok(config)
}
