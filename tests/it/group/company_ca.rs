//! A group with the certificates of a company's CA, which `openssl` plays.
//! The steps are those of "A company's CA" in docs/reference/groups.md.

use crate::support::groups::shop::{Outcome, Running, Shop};
use crate::support::session::document;
use crate::support::{Folder, PATIENCE, have, wait_until};
use std::fs;
use std::net::TcpListener;
use std::process::Command;

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
/// Signs a request with the intermediate CA, as it was asked for.
const AS_ASKED: &str = "-CA team.crt -CAkey team.key -days 30 -copy_extensions copy";

/// A root CA, and an intermediate one for 100 days.
struct Company(Folder);

impl Company {
    fn new() -> Option<Self> {
        let company = have("openssl").then(|| Self(Folder::new()))?;
        company.authority("root", "-days 1000");
        company.authority("team", "-days 100 -CA root.crt -CAkey root.key");
        Some(company)
    }

    fn authority(&self, name: &str, options: &str) {
        let usage = "-addext keyUsage=critical,keyCertSign";
        self.openssl(&format!(
            "req -x509 {NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.crt {usage} {options}"
        ));
    }

    #[track_caller]
    fn openssl(&self, line: &str) {
        let output = Command::new("openssl").args(line.split(' ')).current_dir(self.0.path()).output().unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// The words of a command, in which `@` stands for the company's folder.
    fn words(&self, line: &str) -> Vec<String> {
        line.split(' ').map(|word| word.replace('@', &self.0.file(""))).collect()
    }

    #[track_caller]
    fn init(&self, flags: &str) -> Shop {
        reloading(Shop::init(3, &Vec::from_iter(self.words(flags).iter().map(String::as_str))))
    }

    fn run(&self, shop: &Shop, line: &str) -> Outcome {
        Running::start(shop.command(&[]).args(self.words(line)), &shop.folder).finish()
    }

    fn sign(&self, shop: &Shop, machine: usize, options: &str) {
        let [request, signed] = ["server.csr", "signed.crt"].map(|name| shop.file(machine, name));
        self.openssl(&format!("x509 -req -in {request} -out {signed} {options}"));
    }

    /// Checks a machine's file as a strict client does that has only the root.
    #[track_caller]
    fn verify(&self, shop: &Shop, machine: usize) {
        let file = shop.file(machine, "server.crt");
        let demands = "-x509_strict -purpose sslserver -verify_ip 127.0.0.1";
        self.openssl(&format!("verify {demands} -CAfile root.crt -untrusted {file} {file}"));
    }
}

fn reloading(mut shop: Shop) -> Shop {
    let options = "--tls-auto-reload-interval 1";
    shop.options = options.split(' ').map(String::from).collect();
    shop
}

fn serials(shop: &Shop) -> [String; 3] {
    [0, 1, 2].map(|machine| shop.info(machine, "tls_server_cert_serial"))
}

#[track_caller]
fn wait_for_other_serials(shop: &Shop, old: &[String; 3]) {
    wait_until(PATIENCE, || serials(shop).iter().all(|serial| !serial.is_empty() && !old.contains(serial)));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_running_group_moves_to_an_intermediate_and_keeps_its_certificates_at_each_wrong_step() {
    let Some(company) = Company::new() else { return };
    let mut shop = reloading(Shop::init(3, &[]));
    shop.found();
    let first_key = shop.read("ca.key");
    let first_serials = serials(&shop);

    // The servers run from these folders, so they get the new root and the new certificate at once.
    company
        .run(&shop, "init --renew --ca @team.crt --ca @root.crt --ca-key @team.key")
        .expect(0, &["The root CA is new", "the CA ends in"]);
    assert_eq!(shop.read("ca.key.old-1"), first_key);
    wait_until(PATIENCE, || (0..3).all(|machine| shop.log(machine).contains("from another CA")));
    shop.run_until(&["group"], 1, &["certificate-unusable", "with both CAs"]);
    assert_eq!(serials(&shop), first_serials);

    let trust = |file: &str| (0..3).for_each(|machine| _ = fs::copy(file, shop.file(machine, "ca.crt")).unwrap());
    trust(&shop.admin_file("ca.crt"));
    wait_for_other_serials(&shop, &first_serials);
    trust(&company.0.file("root.crt"));
    fs::copy(company.0.file("root.crt"), shop.admin_file("ca.crt")).unwrap();

    let second_serials = serials(&shop);
    let logged = [0, 1, 2].map(|machine| shop.log(machine).len());
    for machine in 0..3 {
        company.openssl(&format!("x509 -in {} -out alone.crt", shop.file(machine, "server.crt")));
        fs::copy(company.0.file("alone.crt"), shop.file(machine, "server.crt")).unwrap();
    }
    wait_until(PATIENCE, || (0..3).all(|machine| shop.log(machine)[logged[machine]..].contains("the intermediate")));
    shop.run_until(&["group"], 1, &["certificate-unusable", "must also have the intermediate"]);
    assert_eq!(serials(&shop), second_serials);

    shop.run(&["init", "--renew"]).expect(0, &[]);
    wait_for_other_serials(&shop, &second_serials);
    shop.run_until(&["group"], 0, &["shop is healthy"]);

    let (new, host) = shop.reserve();
    shop.spawn(&["group", "add", &host]).wait_for("Prepared");
    (0..=new).for_each(|machine| company.verify(&shop, machine));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_is_founded_grown_and_renewed_by_requests() {
    let Some(company) = Company::new() else { return };
    let mut shop = company.init("--ca @root.crt --ca @team.crt");
    (0..3).for_each(|machine| company.sign(&shop, machine, AS_ASKED));
    shop.run(&["init", "shop", "--renew"]).expect(0, &["installed"]);
    shop.found();

    let old = serials(&shop);
    shop.run(&["init", "--renew"]).expect(1, &["server.csr", "repeat this command"]);
    (0..3).for_each(|machine| company.sign(&shop, machine, AS_ASKED));
    shop.run(&["init", "--renew"]).expect(0, &[]);
    wait_for_other_serials(&shop, &old);

    let (new, host) = shop.reserve();
    shop.run(&["group", "add", &host]).expect(1, &["server.csr"]);
    company.sign(&shop, new, AS_ASKED);
    shop.spawn(&["group", "add", &host]).wait_for("Prepared");
    // That run was interrupted, so the next one finds a prepared `server.crt`.
    let list = shop.read("group.conf");
    let adding = shop.spawn(&["group", "add", &host]);
    adding.wait_for("Prepared");
    shop.start(&[new]);
    adding.finish().expect(0, &["has caught up"]);

    // Without a member that vouches for it, the new machine is like any other server of the company.
    fs::write(shop.admin_file("group.conf"), list).unwrap();
    (0..3).for_each(|machine| shop.kill(machine));
    let line = format!("cli -p {} --tls --cacert @root.crt acl whoami", shop.port(new));
    assert!(company.run(&shop, &line).printed.contains("NOAUTH"));
}

#[test]
fn neither_members_nor_tools_log_in_to_another_server_of_the_company() {
    let Some(company) = Company::new() else { return };
    let mut shop = company.init("--ca @root.crt --ca @team.crt --ca-key @team.key");
    shop.found();
    let replica = (0..3).find(|machine| shop.info(*machine, "role") == "slave").unwrap();
    let [key, certificate] = ["server.key", "server.crt"].map(|name| shop.file(replica, name));

    let names = "-subj /CN=wiki -addext subjectAltName=DNS:wiki.example.com -addext basicConstraints=CA:FALSE";
    company.openssl(&format!("req -x509 -key {key} {names} -CA root.crt -CAkey root.key -out wiki.crt"));
    fs::copy(company.0.file("wiki.crt"), &certificate).unwrap();
    shop.run_until(&["group"], 1, &["certificate-unusable", "not for 127.0.0.1"]);

    // That other server takes the place of the member, and the other members keep dialling it.
    shop.kill(replica);
    let identity = tls::Identity { certificate, key, password: String::new() };
    let acceptor = tls::Settings { identity, verify: tls::Verify::No, ..Default::default() }.acceptor().unwrap();
    // The kernel frees the port of a killed server a moment after its exit.
    let mut listener = None;
    wait_until(PATIENCE, || {
        listener = TcpListener::bind(("127.0.0.1", shop.port(replica))).ok();
        listener.is_some()
    });
    let listener = listener.unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut refusals = 0;
    wait_until(PATIENCE, || {
        let Ok((socket, _)) = listener.accept() else { return false };
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let failure = acceptor.lenient_session().unwrap().accept(socket).expect_err("a member has accepted it");
        refusals += usize::from(failure.to_string().contains("alert"));
        refusals == 3
    });
    drop(listener);

    shop.launch(replica);
    shop.run_until(&["cli", "-p", &shop.port(replica).to_string(), "ping"], 1, &["mismatch"]);
}

#[test]
fn no_certificate_is_installed_until_all_are_right_in_any_usual_format() {
    let Some(company) = Company::new() else { return };
    let shop = company.init("--ca @root.crt --address db.example.com");
    let signed = [0, 1, 2].map(|machine| shop.file(machine, "signed.crt"));
    let refuses = |cause: &str| {
        shop.run(&["init", "--renew"]).expect(1, &[cause]);
        assert!((0..3).all(|machine| !fs::exists(shop.file(machine, "server.crt")).unwrap()));
    };

    company.sign(&shop, 0, AS_ASKED);
    company.openssl(&format!("crl2pkcs7 -nocrl -certfile team.crt -certfile {} -outform DER -out p7b", signed[0]));
    fs::copy(company.0.file("p7b"), &signed[0]).unwrap();
    company.sign(&shop, 1, AS_ASKED);
    let [team, own] = [&company.0.file("team.crt"), &signed[1]].map(|file| fs::read_to_string(file).unwrap());
    fs::write(&signed[1], format!("\u{feff}{}{own}", team.trim_end()).replace('\n', "\r\n  ")).unwrap();
    refuses(&format!("sign shop/127.0.0.1-{}/server.csr.", shop.port(2)));

    fs::write(company.0.file("one-name"), "subjectAltName=IP:127.0.0.1").unwrap();
    fs::write(company.0.file("client"), "extendedKeyUsage=clientAuth").unwrap();
    let by_root = "-CA root.crt -CAkey root.key -copy_extensions copy";
    for (options, cause) in [
        (AS_ASKED.to_owned(), "unable to get local issuer"),
        (format!("{by_root} -extfile one-name"), "clients of db.example.com"),
        (format!("{by_root} -extfile client"), "purpose"),
        (format!("{by_root} -days -1"), "expired"),
    ] {
        company.sign(&shop, 2, &options);
        refuses(cause);
    }
    fs::copy(&signed[1], &signed[2]).unwrap();
    refuses("is not for the server.key");
    fs::copy(shop.file(2, "server.csr"), &signed[2]).unwrap();
    refuses("no readable certificate");

    company.sign(&shop, 2, &format!("{by_root} -outform DER"));
    shop.run(&["init", "--renew"]).expect(0, &[]);
    (0..3).for_each(|machine| company.verify(&shop, machine));
}

#[test]
fn an_unusable_ca_changes_nothing_and_an_encrypted_key_stays_encrypted() {
    let Some(company) = Company::new() else { return };
    let shop = company.init("--ca @root.crt --ca @team.crt --ca-key @team.key");
    company.verify(&shop, 0);
    company.authority("narrow", "-CA root.crt -CAkey root.key -addext nameConstraints=permitted;IP:10.0.0.0/255.0.0.0");
    company.openssl("pkey -in team.key -aes256 -passout pass:sesame -out locked.key");

    let files = || [shop.admin_file("ca.key"), shop.file(0, "server.crt")].map(|file| fs::read(file).unwrap());
    let before = files();
    let locked = "--ca @root.crt --ca @team.crt --ca-key @locked.key";
    for (flags, cause) in [
        ("--ca @missing", "does not exist"),
        ("--ca @team.key", "no readable certificate"),
        ("--ca @team.crt --ca-key @team.key", "no root CA"),
        ("--ca @root.crt --ca-key @team.key", "is not the key of any"),
        ("--ca @root.crt --ca @narrow.crt --ca-key @narrow.key", "permitted subtree"),
        (locked, "REKINDLE_CA_PASSPHRASE"),
    ] {
        for command in ["init --renew", "init other 127.0.0.1 127.0.0.2 127.0.0.3"] {
            company.run(&shop, &format!("{command} {flags}")).expect(1, &[cause]);
        }
        assert!(files() == before && !fs::exists(shop.folder.file("other")).unwrap(), "{flags}");
    }

    let mut renew = shop.command(&["init", "--renew"]);
    renew.args(company.words(locked)).env("REKINDLE_CA_PASSPHRASE", "sesame");
    Running::start(&mut renew, &shop.folder).finish().expect(0, &[]);
    assert!(shop.read("ca.key").contains("ENCRYPTED"));
    company.verify(&shop, 0);
}

#[test]
fn a_fresh_certificate_for_a_day_and_an_expired_root_that_signed_nothing_are_healthy() {
    let Some(company) = Company::new() else { return };
    company.authority("former", "-days 1");
    company.openssl("x509 -in former.crt -key former.key -days -1 -out expired.crt");
    let mut shop = company.init("--ca @expired.crt --ca @root.crt --ca @team.crt");
    (0..3).for_each(|machine| company.sign(&shop, machine, &AS_ASKED.replace("-days 30", "-days 1")));
    shop.run(&["init", "--renew"]).expect(0, &[]);
    assert_eq!(fs::read_to_string(shop.file(0, "ca.crt")).unwrap().matches("BEGIN").count(), 2);

    shop.found();
    shop.run_until(&["group"], 0, &["shop is healthy", "23 hours"]);
    assert_eq!(shop.info(0, "tls_server_cert_lifetime_seconds"), "86400");
    assert!(!shop.log(0).contains("TLS certificate"), "{}", shop.log(0));
}

#[test]
fn of_each_file_only_the_certificates_that_verify_the_server_count() {
    let Some(company) = Company::new() else { return };
    company.authority("stranger", "-days 5");
    company.authority("other-stranger", "-days 7");
    company.openssl("x509 -in root.crt -key root.key -days 9 -out old-root.crt");
    fs::write(company.0.file("issuer"), "authorityKeyIdentifier=keyid").unwrap();
    company.openssl("x509 -in root.crt -CA stranger.crt -CAkey stranger.key -days 3 -extfile issuer -out crossed.crt");
    company.openssl("verify -CAfile stranger.crt -untrusted crossed.crt team.crt");
    company.openssl(&format!(
        "req -x509 {NEW_KEY} -subj /CN=a -keyout a.key -out a.crt -days 200 -CA team.crt -CAkey team.key"
    ));

    let join = |name: &str, parts: &str| {
        let read = |part| fs::read_to_string(company.0.file(&format!("{part}.crt"))).unwrap();
        fs::write(company.0.file(name), parts.split(' ').map(read).collect::<String>()).unwrap();
        company.0.file(name)
    };
    for (chain, authorities, days) in [
        ("a team", "stranger root", [100, 1000]),
        ("a", "root team", [200, 100]),
        ("a team", "old-root", [100, 9]),
        ("a team", "old-root root", [100, 1000]),
        ("a stranger team crossed", "stranger root", [100, 1000]),
        ("a team crossed", "stranger other-stranger", [3, 5]),
        ("a team", "stranger other-stranger", [100, 7]),
    ] {
        let mut settings = tls::Settings::default();
        settings.identity.certificate = join("chain", chain);
        settings.authority.file = join("authorities", authorities);

        let found = Vec::from_iter(settings.certificates().iter().map(|(_, found)| found.lifetime_s / 86_400));
        assert_eq!(found, days, "{chain} under {authorities}");
    }
}

const STRICT_WARNING: &str = "Python 3.13";

#[test]
fn a_ca_that_strict_clients_refuse_gets_one_warning_whose_fix_works() {
    let Some(company) = Company::new() else { return };
    let shop = Shop::init(3, &[]);
    let warnings = |line: &str| company.run(&shop, line).expect(0, &[]).printed.matches(STRICT_WARNING).count();
    let init = |name: &str, flags: &str| warnings(&format!("init {name} 127.0.0.1 127.0.0.2 127.0.0.3 {flags}"));
    assert_eq!(init("good", "--ca @root.crt --ca @team.crt"), 0);
    assert_eq!(init("good-with-key", "--ca @root.crt --ca @team.crt --ca-key @team.key"), 0);

    company.authority("lax", "-CA root.crt -CAkey root.key -addext basicConstraints=CA:TRUE");
    assert_eq!(init("lax", "--ca @root.crt --ca @lax.crt"), 1);
    assert_eq!(init("lax-with-key", "--ca @root.crt --ca @lax.crt --ca-key @lax.key"), 1);

    company.openssl(&format!("req -x509 {NEW_KEY} -subj /CN=plain -keyout root.key -out root.crt"));
    assert_eq!(init("plain", "--ca @root.crt"), 1);
    company.run(&shop, "init --renew --ca @root.crt --ca-key @root.key").expect(0, &["CA 'plain'", "keyUsage="]);

    let page = document("docs/reference/groups.md");
    let fix = page.split("```sh\n").find(|block| block.starts_with("printf")).unwrap().split("```").next().unwrap();
    assert!(Command::new("sh").args(["-ec", fix]).current_dir(company.0.path()).status().unwrap().success());
    assert_eq!(warnings("init --renew --ca @new.crt --ca-key @root.key"), 0);
    assert_eq!(warnings("init --renew"), 0, "the old root, which is still trusted, does not sign again");
    fs::copy(company.0.file("new.crt"), company.0.file("root.crt")).unwrap();
    company.verify(&shop, 0);
}

#[test]
fn a_signed_certificate_that_strict_clients_refuse_gets_a_warning() {
    let Some(company) = Company::new() else { return };
    let shop = company.init("--ca @root.crt --ca @team.crt");
    fs::write(company.0.file("bare"), "authorityKeyIdentifier=none").unwrap();
    (0..3).for_each(|machine| company.sign(&shop, machine, &format!("{AS_ASKED} -extfile bare")));
    shop.run(&["init", "--renew"]).expect(0, &[STRICT_WARNING, "a machine's certificate"]);
}

#[test]
fn a_machine_that_is_named_by_its_address_passes_a_cas_name_constraints() {
    let Some(company) = Company::new() else { return };
    let limits = "nameConstraints=permitted;DNS:example.com,permitted;IP:127.0.0.0/255.0.0.0";
    company.authority("team", &format!("-CA root.crt -CAkey root.key -addext {limits}"));
    company.verify(&company.init("--ca @root.crt --ca @team.crt --ca-key @team.key"), 0);

    let shop = company.init("--ca @root.crt --ca @team.crt");
    (0..3).for_each(|machine| company.sign(&shop, machine, &format!("{AS_ASKED} -subj /CN=127.0.0.1")));
    shop.run(&["init", "--renew"]).expect(1, &["permitted subtree"]);
    (0..3).for_each(|machine| company.sign(&shop, machine, AS_ASKED));
    shop.run(&["init", "--renew"]).expect(0, &[]);
    company.verify(&shop, 0);
}

/// What `openssl` shows of a machine's request or certificate.
fn shown(shop: &Shop, machine: usize, name: &str) -> String {
    let kind = if name.ends_with(".csr") { "req" } else { "x509" };
    let output = Command::new("openssl").args([kind, "-noout", "-text", "-in", &shop.file(machine, name)]).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn each_type_of_key_serves_a_group_and_later_machines_get_it() {
    let Some(company) = Company::new() else { return };
    let mut shop = company.init("--key-type rsa2048");
    assert!(shown(&shop, 0, "server.crt").contains("Key Encipherment"));
    shop.found();

    for (key_type, words) in
        [("rsa4096", "(4096 bit)"), ("rsa3072", "(3072 bit)"), ("p256", "P-256"), ("p384", "P-384")]
    {
        let old = serials(&shop);
        shop.run(&["init", "--renew", "--key-type", key_type]).expect(0, &["Replaced the key"]);
        assert!(shown(&shop, 0, "server.crt").contains(words), "{key_type}");
        wait_for_other_serials(&shop, &old);
        assert!(!shop.run(&["init", "--renew", "--key-type", key_type]).expect(0, &[]).printed.contains("Replaced"));
    }
    shop.run_until(&["group"], 0, &["shop is healthy"]);

    let (new, host) = shop.reserve();
    shop.spawn(&["group", "add", &host]).wait_for("Prepared");
    assert!(shown(&shop, new, "server.crt").contains("P-384"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_key_of_another_type_waits_until_all_requests_are_signed() {
    let Some(company) = Company::new() else { return };
    let shop = company.init("--ca @root.crt --ca @team.crt --key-type p384");
    assert!(shown(&shop, 0, "server.csr").contains("P-384"));
    (0..3).for_each(|machine| company.sign(&shop, machine, AS_ASKED));
    shop.run(&["init", "--renew"]).expect(0, &[]);
    let pair = || ["server.key", "server.crt"].map(|name| fs::read(shop.file(0, name)).unwrap());
    let before = pair();

    shop.run(&["init", "--renew", "--key-type", "rsa2048"]).expect(1, &["server.csr"]);
    assert!(shown(&shop, 0, "server.csr").contains("rsaEncryption"));
    company.sign(&shop, 0, AS_ASKED);
    shop.run(&["init", "--renew", "--key-type", "rsa2048"]).expect(1, &["server.csr"]);
    assert!(pair() == before);

    (1..3).for_each(|machine| company.sign(&shop, machine, AS_ASKED));
    shop.run(&["init", "--renew"]).expect(0, &["Replaced the key"]);
    assert!(shown(&shop, 0, "server.crt").contains("rsaEncryption") && !fs::exists(shop.file(0, "next.key")).unwrap());
    let [key, certificate] = ["server.key", "server.crt"].map(|name| shop.file(0, name));
    let identity = tls::Identity { certificate, key, password: String::new() };
    assert!(tls::Settings { identity, verify: tls::Verify::No, ..Default::default() }.acceptor().is_ok());

    fs::write(shop.admin_file("key-type"), "dsa").unwrap();
    shop.run(&["init", "--renew"]).expect(1, &["key-type names no type of key"]);
}
