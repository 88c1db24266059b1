//! The archive in a real S3 store, at full size. `.ci/minio` installs the store, and `.ci/nightly archive` runs these tests.

use super::ledger::LedgerWriter;
use super::sources::{Size, commit_quorum, resharded_cluster, sentinel_group};
use super::{Archive, address, signal};
use crate::support::certificates::Certificates;
use crate::support::data::Random;
use crate::support::proxy::{Proxy, Route};
use crate::support::{Folder, Killed, PATIENCE, Product, free_port, holds_within, newest, newest_peers, ours};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::process::Command;

const RATE: u64 = 5000;
const SECRET: &str = "not-a-real-secret";

struct Minio {
    process: Option<Killed>,
    port: u16,
    folder: Folder,
}

impl Minio {
    /// With certificates it speaks HTTPS.
    fn start(certificates: Option<&Certificates>) -> Self {
        let mut minio = Self { process: None, port: free_port(), folder: Folder::new() };
        for folder in ["data/bucket", "certs"] {
            std::fs::create_dir_all(minio.folder.file(folder)).unwrap();
        }
        for (from, to) in certificates
            .iter()
            .flat_map(|all| [(all.file("localhost.crt"), "public.crt"), (all.file("localhost.key"), "private.key")])
        {
            std::fs::copy(from, minio.folder.file(&format!("certs/{to}"))).unwrap();
        }
        minio.launch();
        minio
    }

    fn launch(&mut self) {
        let log = std::fs::File::create(self.folder.file("log")).unwrap();
        let mut command = Command::new(newest_peers().join("minio"));
        command
            .args(["server", "data", "--certs-dir", "certs", "--address", &format!("127.0.0.1:{}", self.port)])
            .current_dir(self.folder.path());
        // Without the last two it would look for updates on another host, and open a second port.
        command.envs([
            ("MINIO_ROOT_USER", "archiver"),
            ("MINIO_ROOT_PASSWORD", SECRET),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
        ]);
        command.env("HOME", self.folder.path()).stdout(log.try_clone().unwrap()).stderr(log);
        self.process = Some(Killed(command.spawn().expect("`.ci/minio` installs MinIO")));
        let log = || std::fs::read_to_string(self.folder.file("log")).unwrap();
        assert!(holds_within(3 * PATIENCE, || log().contains("API:")), "{}", log());
    }

    fn signal(&self, which: Signal) {
        signal(self.process.as_ref().unwrap().0.id(), which);
    }

    fn archive(&self) -> Archive {
        let mut archive = Archive::new();
        archive.dest = "s3://bucket/some/prefix".into();
        archive.env = vec![
            ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", self.port)),
            ("AWS_ACCESS_KEY_ID", "archiver".into()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.into()),
        ];
        archive
    }
}

/// Runs a scenario with ten failovers. After each, the archiver is killed, or the store is killed or stalls, or both.
fn at_full_size(scenario: impl FnOnce(&mut Archive, Size)) {
    let mut minio = Minio::start(None);
    let mut archive = minio.archive();
    let mut disturb = |archive: &mut Archive, writer: &LedgerWriter, round: usize| {
        writer.wait_for(2 * RATE);
        match round % 4 {
            0 => {}
            1 => minio.signal(Signal::STOP),
            _ => minio.process = None,
        }
        writer.wait_for(3 * RATE);
        if round.is_multiple_of(2) {
            archive.kill();
            writer.wait_for(RATE);
            archive.restart();
        }
        match round % 4 {
            0 => {}
            1 => minio.signal(Signal::CONT),
            _ => minio.launch(),
        }
    };
    let options = ["--base-every", "30s", "--merge-every", "20s"];
    scenario(&mut archive, Size { rate: RATE, rounds: 10, moments: 20, options: &options, disturb: &mut disturb });
}

#[test]
#[ignore = "nightly: needs MinIO, and takes minutes"]
fn ours_with_sentinels_restores_to_the_ledger() {
    at_full_size(|archive, size| sentinel_group(Product::Ours, archive, size));
}

#[test]
#[ignore = "nightly: needs MinIO, and takes minutes"]
fn ours_in_a_commit_quorum_restores_to_the_ledger() {
    at_full_size(commit_quorum);
}

#[test]
#[ignore = "nightly: needs MinIO, and takes minutes"]
fn ours_in_a_resharded_cluster_restores_to_the_ledger() {
    at_full_size(|archive, size| resharded_cluster(Product::Ours, archive, size));
}

#[test]
#[ignore = "nightly: needs MinIO, and takes minutes"]
fn redis_with_sentinels_restores_to_the_ledger() {
    newest("redis-server").inspect(|redis| at_full_size(|archive, size| sentinel_group(*redis, archive, size)));
}

#[test]
#[ignore = "nightly: needs MinIO, and takes minutes"]
fn redis_in_a_resharded_cluster_restores_to_the_ledger() {
    newest("redis-server").inspect(|redis| at_full_size(|archive, size| resharded_cluster(*redis, archive, size)));
}

#[test]
#[ignore = "nightly: needs MinIO, and takes minutes"]
fn valkey_with_sentinels_restores_to_the_ledger() {
    newest("valkey-server").inspect(|valkey| at_full_size(|archive, size| sentinel_group(*valkey, archive, size)));
}

#[test]
#[ignore = "nightly: needs MinIO, and takes minutes"]
fn valkey_in_a_resharded_cluster_restores_to_the_ledger() {
    newest("valkey-server").inspect(|valkey| at_full_size(|archive, size| resharded_cluster(*valkey, archive, size)));
}

#[test]
#[ignore = "nightly: needs MinIO"]
fn store_refusals_name_their_cause_and_no_secret() {
    let (minio, server) = (Minio::start(None), ours(&[]));
    let mut archive = minio.archive();
    archive.env[2].1 = "a-wrong-secret".into();
    archive.start(&address(&server), &[]);
    assert!(!archive.wait_for_end());
    let said = archive.log();
    assert!(said.contains("the store refuses access: SignatureDoesNotMatch") && !said.contains("-secret"), "{said}");
    let mut archive = minio.archive();
    assert!(archive.fails("archive list", &[]).contains("no moment"));
    archive.dest = "s3://other-bucket".into();
    archive.start(&address(&server), &[]);
    assert!(
        !archive.wait_for_end() && archive.log().contains("the store does not exist: NoSuchBucket"),
        "{}",
        archive.log()
    );
    assert_eq!(server.number("sync_full"), 0);
}

#[test]
#[ignore = "nightly: needs MinIO"]
fn store_takes_a_base_of_several_parts_and_a_long_value_over_https() {
    let (mut certificates, server, mut random) =
        (Certificates::new(), ours(&["--rdbcompression", "no"]), Random::new(1));
    certificates.issue("localhost", "");
    let minio = Minio::start(Some(&certificates));
    // The pieces are farther apart than zstd looks, so the base stays large.
    let noise: String = (0..4 << 20).map(|_| char::from(33 + random.below(90) as u8)).collect();
    (0..12).for_each(|number| server.ok(&["SET", &format!("noise:{number}"), &noise]));
    let mut archive = minio.archive();
    archive.env[0].1 = format!("https://localhost:{}", minio.port);
    assert!(archive.fails("archive list", &[]).contains("certificate verify failed"));
    let trust = ["--store-cacert", &certificates.file("ca.crt")];
    archive.start(&address(&server), &trust);
    archive.expect_log("Following");
    server.ok(&["SET", "long", &noise.repeat(6)]);
    crate::support::wait_until(PATIENCE, || archive.ok("archive log", &trust).contains("\"long\""));
    archive.stop();
    // The tunnel of a proxy carries the same requests.
    let port = minio.port;
    let (tunnels, opened) = std::sync::mpsc::channel();
    let proxy = Proxy::start(move |mut client| {
        BufReader::new(client).lines().map_while(Result::ok).find(String::is_empty);
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
        tunnels.send(()).unwrap();
        Route::to(port)
    });
    archive.env.push(("HTTPS_PROXY", format!("http://127.0.0.1:{}", proxy.port)));
    archive.ok("archive verify", &trust);
    assert!(opened.try_recv().is_ok());
    let restored = archive.restored(&trust);
    assert_eq!(restored.int(&["DBSIZE"]), 13);
    assert!(restored.text(&["GET", "noise:11"]) == noise && restored.text(&["GET", "long"]) == noise.repeat(6));
}
