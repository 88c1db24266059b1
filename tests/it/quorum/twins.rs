//! The clone of a running voter in a group from `rekindle init` (rule 36).

use crate::support::groups::shop::{Running, Shop};
use crate::support::{Folder, PATIENCE, free_port, wait_until};
use std::fs;
use std::process::Command;

#[test]
fn a_refused_clone_takes_a_new_id_and_the_original_keeps_its_own() {
    a_clone_takes_a_new_id(false);
}

#[test]
fn a_clone_of_the_server_that_leads_takes_a_new_id() {
    a_clone_takes_a_new_id(true);
}

fn a_clone_takes_a_new_id(makes_original_lead: bool) {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    let (folder, port, original) = (Folder::new(), free_port(), (shop.primary() + 1) % 3);
    let (id, name) = (shop.info(original, "quorum_id"), format!("quorum-{}.voter", shop.port(original)));
    wait_until(PATIENCE, || {
        fs::read_to_string(shop.file(original, &format!("data/{name}"))).is_ok_and(|text| text.contains("claim synced"))
    });
    // A start exits if a running server answers with its ID, so each of the two starts while the other cannot answer.
    (0..3).for_each(|machine| shop.kill(machine));
    assert!(
        Command::new("cp").args(["-a", &shop.file(original, "data"), &folder.file("data")]).status().unwrap().success()
    );
    let voter_file = folder.file(&format!("data/quorum-{port}.voter"));
    fs::rename(folder.file(&format!("data/{name}")), &voter_file).unwrap();
    let options = format!("--port {port} --replica-announce-port {port} --primary-port 0 --admin-port 0 --dir");
    let mut command = shop.command(&["server", &shop.file(original, "rekindle.conf")]);
    let clone = Running::start(command.args(options.split(' ')).arg(folder.file("data")), &folder);
    clone.wait_for(&format!(" as {id}"));
    clone.freeze();
    shop.use_default_timers();
    shop.start(&[0, 1, 2]);
    wait_until(PATIENCE, || shop.info(shop.primary(), "quorum_voters_up") == "3");
    if makes_original_lead {
        shop.run(&["group", "failover", &shop.host(original)]).expect(0, &[]);
    }

    clone.thaw();
    clone.wait_for(&format!("since the server at {} runs with the id {id}", shop.host(original)));
    let info = || shop.connect(port, "admin").unwrap().text(&["INFO", "replication"]);
    wait_until(PATIENCE, || info().contains("master_link_status:up") && info().contains("quorum_is_voter:0"));
    wait_until(PATIENCE, || fs::read_to_string(&voter_file).is_ok_and(|text| !text.contains(&id)));
    assert_eq!(["quorum_id", "quorum_is_voter"].map(|field| shop.info(original, field)), [&id, "1"]);
}
