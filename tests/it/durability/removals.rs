//! Keys that expire or are evicted: a power loss would bring them back, so nobody may learn of their removal before it is synced.

use super::*;
use crate::support::Client;
use resp::Value;

#[test]
fn a_read_waits_for_the_sync_of_its_keys_expiry_or_eviction() {
    let short = "SET k v PX 1";
    for (write, cause, read) in [
        (short, "DEBUG SET-ACTIVE-EXPIRE 1", "GET k"),
        (short, "", "GET k"),
        ("HSETEX k PX 1 FIELDS 1 f v", "DEBUG SET-ACTIVE-EXPIRE 1", "HGET k f"),
        ("SET k 12MB EX 1000", "SET filler 12MB", "GET k"),
    ] {
        let case = format!("{write}, {cause}");
        let options = ["--appendfsync", "always", "--maxmemory", "20mb", "--maxmemory-policy", "volatile-random"];
        let (disk, server) = on_faulty_disk(&options);
        let send = |request: &str| {
            let mut client = server.client();
            let request = request.replace("12MB", &"x".repeat(12 << 20));
            client.send(&request.split(' ').collect::<Vec<_>>());
            client
        };
        let has_reply = |client: &Client| rustix::io::ioctl_fionread(client.writer()).unwrap() > 0;
        // With a single client the event loop would sync by itself, and hang.
        let _idle = [server.client(), server.client()];
        for request in ["DEBUG SET-ACTIVE-EXPIRE 0", "SET other 1", write] {
            assert!(!matches!(send(request).reply(), Value::Error(_)), "{request}");
        }
        let written_us = server.number("server_time_usec");
        wait_until(PATIENCE, || server.number("server_time_usec") > written_us + 2000);
        disk.set("hang", true);
        let _cause = (!cause.is_empty()).then(|| (send(cause), disk.wait_for_hanging_sync()));
        let mut reader = send(read);
        disk.wait_for_hanging_sync();
        wait_until(PATIENCE, || server.number("keyspace_misses") == 1);
        assert_eq!(server.text(&["GET", "other"]), "1", "{case}: other keys are served meanwhile");
        assert!(!has_reply(&reader), "{case}");
        disk.set("hang", false);
        assert_eq!(reader.reply(), Value::Null, "{case}");
    }
}
