//! The places that can hold an archive: a folder, or a bucket that speaks S3.

mod credentials;
mod failure;
mod folder;
mod patience;
mod s3;
mod transport;

use super::error::ArchiveError;
use archive::Store;
use archive::error::StoreError;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

#[cfg(any(test, feature = "fuzz"))]
pub use failure::fuzz_failure;
pub use folder::holds_archive;

/// How to reach an archive at s3://BUCKET/PREFIX. The keys come from the environment, so that no list of processes shows them.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct StoreOptions {
    /// The URL of the S3 service, such as http://minio:9000. The default is AWS_ENDPOINT_URL, or else Amazon's. The keys are read
    /// from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// The bucket's region. The default is AWS_REGION, or else us-east-1.
    #[arg(long)]
    region: Option<String>,
    /// Put the bucket into the host name, and not into the path.
    #[arg(long)]
    virtual_hosted: bool,
    /// A CA certificate to trust for the S3 service, beside the system's.
    #[arg(long, value_name = "FILE")]
    store_cacert: Option<PathBuf>,
    /// Ask the S3 service to encrypt each object that is written.
    #[arg(long, value_name = "KIND", value_parser = ["AES256", "aws:kms", "aws:kms:dsse"])]
    sse: Option<String>,
    /// The KMS key for that encryption. Without --sse it means aws:kms.
    #[arg(long, value_name = "KEY")]
    sse_kms_key_id: Option<String>,
    /// Without keys, use the role of the pod, container or machine. That may ask the cloud's metadata address.
    #[arg(long)]
    cloud_credentials: bool,
}

/// A store that threads share.
pub trait Destination: Store + Send + Sync {
    /// Shows that the store takes writes, and leaves the marker there.
    fn probe(&self) -> Result<(), StoreError>;

    /// Tells this place from all others. It has no secret.
    fn identity(&self) -> String;

    /// Names the folder in which long uploads are staged.
    fn stage_in(&mut self, _folder: &Path) {}

    /// Names the flag that ends the wait for a slow listing.
    fn stop_on(&mut self, _is_stopped: Arc<AtomicBool>) {}
}

impl StoreOptions {
    /// Opens the store without contacting it. A folder is created if the store is to be written.
    pub(super) fn open(&self, place: &str, writes: bool) -> Result<Box<dyn Destination>, ArchiveError> {
        if let Some(path) = place.strip_prefix("s3://") {
            return Ok(Box::new(s3::Bucket::new(path, self, writes)?));
        }
        // The text is not shown, because a URL may have a password.
        if place.is_empty() || place.contains("://") {
            return Err(ArchiveError::Usage("an archive is a directory, or s3://BUCKET/PREFIX".into()));
        }
        if self.endpoint.is_some() {
            return Err(ArchiveError::Usage("--endpoint needs an archive of the form s3://BUCKET/PREFIX".into()));
        }
        if self.sse.is_some() || self.sse_kms_key_id.is_some() {
            return Err(ArchiveError::Usage("a directory is not encrypted: --sse needs s3://BUCKET/PREFIX".into()));
        }
        Ok(Box::new(folder::Folder::new(Path::new(place), writes)?))
    }
}
