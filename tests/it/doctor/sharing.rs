//! Groups that share their users and options, and those that could.

use super::{at, expect, pair, send};
use crate::support::Product;

#[test]
fn the_cures_lead_from_servers_that_differ_to_a_group_that_shares() {
    let [primary, replica] = pair(Product::Ours, &[]);
    let address = at(1, &primary);
    send(&primary, "ACL SETUSER app on >s3cret-of-app");
    send(&primary, "CONFIG SET maxmemory 65mb");
    let cures = expect(&[&address], &["warning users-differ", "warning settings-differ"]).to_string();
    assert!(cures.contains("replicate-acl yes") && cures.contains("replicate-config yes"), "{cures}");

    send(&primary, "CONFIG SET replicate-acl yes replicate-config yes");
    let json = expect(&[&address], &["warning sharing-off", "warning users-differ", "warning settings-differ"]);
    assert_eq!(json["findings"][0]["nodes"], serde_json::json!([at(2, &replica)]));

    send(&replica, "CONFIG SET replicate-acl-local rescue");
    send(&replica, "ACL SETUSER rescue on >s3cret-of-rescue");
    send(&replica, "CONFIG SET replicate-acl yes replicate-config yes");
    let cures = expect(&[&address], &["warning settings-differ"]).to_string();
    assert!(cures.contains("CONFIG SET maxmemory on the primary"), "{cures}");
    send(&primary, "CONFIG SET maxmemory 65mb");
    expect(&[&address], &[]);
}

#[test]
fn a_password_in_a_file_is_neither_missing_nor_wrong() {
    let folder = crate::support::Folder::new();
    let file = folder.file("password");
    std::fs::write(&file, super::PASSWORD).unwrap();
    let servers = pair(Product::Ours, &["--masterauth", "", "--masterauth-file", &file]);
    expect(&[&at(1, &servers[0])], &[]);
}
