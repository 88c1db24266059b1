//! Decides from the environment who the program is to S3.
//!
//! `object_store` passes over a setting that it does not know or that is incomplete, and then asks for the machine's
//! role. That is another identity than the operator has named, so such a setting is refused here.

use crate::archive::error::ArchiveError;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use std::collections::BTreeMap;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
const TOKEN: &str = "AWS_SESSION_TOKEN";
pub const SECRETS: [&str; 2] = [SECRET, TOKEN];

const ROLE: &str = "AWS_ROLE_ARN";
const ROLE_TOKEN_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const TASK_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const POD_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const POD_TOKEN_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
/// The metadata service, by the name that Amazon's tools know and by the library's.
const METADATA_URLS: [&str; 2] = ["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"];
/// These choose an identity from Amazon's configuration files.
const PROFILES: [&str; 4] = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"];

/// The first of these environment variables that is set.
pub fn variable(names: &[&str]) -> Option<String> {
    names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

/// Why the environment names no identity that can be used. No value is shown, because it may be a secret.
#[derive(Debug, thiserror::Error)]
enum Unusable {
    #[error("S3 needs keys: set {KEY_ID} and {SECRET}, or add --cloud-credentials for the role of this machine")]
    NoKeys,
    #[error("S3 needs keys: {given} is set, and {missing} is not")]
    HalfOfKeys { given: &'static str, missing: &'static str },
    #[error("{KEY_ID} or {TOKEN} has a space, a line break or another unusual character")]
    UnusualCharacter,
    #[error("--cloud-credentials cannot use {0}")]
    Role(#[from] PassedOver),
}

/// A variable that the library would pass over on its way to a role.
#[derive(Debug, thiserror::Error)]
enum PassedOver {
    #[error("{0}, because it reads no profiles. Set {KEY_ID} and {SECRET}, or unset {0} to use the role")]
    Profile(&'static str),
    #[error("{0}, which must be http://HOST or https://HOST")]
    Url(&'static str),
    #[error("{TASK_PATH}, which must be a path that begins with a slash")]
    TaskPath,
    #[error("{given} without {needed}")]
    Incomplete { given: &'static str, needed: &'static str },
    #[error("the machine's role, because AWS_EC2_METADATA_DISABLED is set")]
    MetadataDisabled,
}

/// The variables that begin with `AWS_` and are not empty.
struct Environment(BTreeMap<String, String>);

/// A builder with the keys, or with the role if `may_use_role` is set. It has no endpoint yet.
pub fn builder(may_use_role: bool) -> Result<AmazonS3Builder, ArchiveError> {
    let all = std::env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string()));
    let own = all.filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty());
    Environment(own.collect()).builder(may_use_role).map_err(|error| ArchiveError::Usage(error.to_string()))
}

impl Environment {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    fn builder(&self, may_use_role: bool) -> Result<AmazonS3Builder, Unusable> {
        match (self.get(KEY_ID), self.get(SECRET)) {
            (Some(id), Some(secret)) => self.with_keys(id, secret),
            (Some(_), None) => Err(Unusable::HalfOfKeys { given: KEY_ID, missing: SECRET }),
            (None, Some(_)) => Err(Unusable::HalfOfKeys { given: SECRET, missing: KEY_ID }),
            (None, None) if may_use_role => {
                self.check_role()?;
                Ok(self.with_role())
            }
            (None, None) => Err(Unusable::NoKeys),
        }
    }

    fn with_keys(&self, id: &str, secret: &str) -> Result<AmazonS3Builder, Unusable> {
        // The library panics on a header that has other characters.
        let token = self.get(TOKEN);
        if !id.bytes().chain(token.unwrap_or_default().bytes()).all(|byte| byte.is_ascii_graphic()) {
            return Err(Unusable::UnusualCharacter);
        }

        let builder = AmazonS3Builder::new().with_access_key_id(id).with_secret_access_key(secret);
        Ok(token.into_iter().fold(builder, AmazonS3Builder::with_token))
    }

    fn check_role(&self) -> Result<(), PassedOver> {
        if let Some(name) = PROFILES.into_iter().find(|name| self.has(name)) {
            return Err(PassedOver::Profile(name));
        }

        for name in [POD_URL, "AWS_ENDPOINT_URL_STS"].into_iter().chain(METADATA_URLS) {
            let is_http = |url: &str| url.starts_with("http://") || url.starts_with("https://");
            if self.get(name).is_some_and(|url| !is_http(url) || !super::transport::is_url(url)) {
                return Err(PassedOver::Url(name));
            }
        }

        // The library tries these sources in the same order, and the machine's role last.
        self.check_needs(&[(TOKEN, KEY_ID), (ROLE, ROLE_TOKEN_FILE), (ROLE_TOKEN_FILE, ROLE)])?;
        if self.has(ROLE) {
            return Ok(());
        }

        if let Some(path) = self.get(TASK_PATH) {
            if !path.starts_with('/') || path.parse::<http::Uri>().is_err() {
                return Err(PassedOver::TaskPath);
            }
            return Ok(());
        }

        let plain_token = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
        self.check_needs(&[(plain_token, POD_TOKEN_FILE), (POD_URL, POD_TOKEN_FILE), (POD_TOKEN_FILE, POD_URL)])?;
        if self.has(POD_URL) {
            return Ok(());
        }

        self.check_machine_role()
    }

    /// In each pair, the first variable is of no use without the second.
    fn check_needs(&self, pairs: &[(&'static str, &'static str)]) -> Result<(), PassedOver> {
        match pairs.iter().find(|(given, needed)| self.has(given) && !self.has(needed)) {
            Some(&(given, needed)) => Err(PassedOver::Incomplete { given, needed }),
            None => Ok(()),
        }
    }

    fn check_machine_role(&self) -> Result<(), PassedOver> {
        let is = |name: &str, wanted: &str| self.get(name).is_some_and(|value| value.eq_ignore_ascii_case(wanted));
        if is("AWS_EC2_METADATA_DISABLED", "true") {
            return Err(PassedOver::MetadataDisabled);
        }

        let mode = "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE";
        if is(mode, "IPv6") && self.metadata_url().is_none() {
            return Err(PassedOver::Incomplete { given: mode, needed: METADATA_URLS[0] });
        }
        Ok(())
    }

    fn metadata_url(&self) -> Option<&str> {
        METADATA_URLS.into_iter().find_map(|name| self.get(name))
    }

    fn with_role(&self) -> AmazonS3Builder {
        let mut builder = AmazonS3Builder::new();
        for (name, value) in &self.0 {
            // The caller chooses the endpoint. The library would prefer AWS_ENDPOINT_URL_S3 to that choice.
            if let Ok(key) = name.to_ascii_lowercase().parse()
                && !matches!(key, AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint)
            {
                builder = builder.with_config(key, value);
            }
        }

        match self.metadata_url() {
            Some(url) => builder.with_metadata_endpoint(url.trim_end_matches('/')),
            None => builder,
        }
    }
}

/// These tests build no client, so they can name the settings whose address is fixed.
#[cfg(test)]
mod tests {
    use super::*;

    fn with_role(pairs: &[(&str, &str)]) -> Result<AmazonS3Builder, String> {
        let variables = pairs.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        Environment(variables.collect()).builder(true).map_err(|error| error.to_string())
    }

    #[test]
    fn a_task_needs_a_path_and_no_metadata_service() {
        let builder = with_role(&[(TASK_PATH, "/v2/id"), ("AWS_EC2_METADATA_DISABLED", "true")]).unwrap();
        assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::ContainerCredentialsRelativeUri).unwrap(), "/v2/id");

        for path in ["v2/id", ".example/id", "/two words"] {
            assert!(with_role(&[(TASK_PATH, path)]).unwrap_err().contains(TASK_PATH), "{path}");
        }
    }

    #[test]
    fn the_metadata_service_is_where_amazons_variable_says() {
        let mode = ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "IPv6");
        assert!(with_role(&[mode]).unwrap_err().contains(mode.0));

        let builder = with_role(&[mode, ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://[::1]:1/")]).unwrap();
        assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::MetadataEndpoint).unwrap(), "http://[::1]:1");
    }
}
