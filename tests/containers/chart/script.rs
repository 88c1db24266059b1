//! The start script of a pod of the layout `single`, without a container. Its paths lead into a folder, and it gets free ports.

use super::CHART;
use crate::support::client::texts;
use crate::support::{Client, Folder, PATIENCE, free_range, program, wait_until};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

struct Pod {
    folder: Folder,
    /// The server's port. The next is the admin port.
    port: u16,
    process: Option<Child>,
}

impl Pod {
    fn new() -> Self {
        let pod = Self { folder: Folder::new(), port: free_range(2), process: None };
        let (root, port) = (pod.folder.path().display(), pod.port);
        for folder in ["bin", "data", "run/rekindle", "etc/rekindle", "etc/rekindle-auth", "etc/rekindle-acl"] {
            fs::create_dir_all(pod.folder.file(folder)).unwrap();
        }
        for name in ["common.sh", "server.sh"] {
            let mut script = fs::read_to_string(format!("{CHART}/files/{name}")).unwrap();
            for path in ["/etc/rekindle", "/run/rekindle", "/data"] {
                script = script.replace(path, &format!("{root}{path}"));
            }
            let script = script.replace("6379", &port.to_string()).replace("$POD_NAME.$domain", "127.0.0.1");
            pod.write(&format!("etc/rekindle/{name}"), &script);
        }

        let settings =
            format!("layout=single pods=1 sharing=auto tls='-p {port}' secret={root}/etc/rekindle-auth/password");
        let files = format!("dir {root}/data\naclfile {root}/run/rekindle/users.acl\nappendonly yes");
        pod.write("etc/rekindle/settings", &settings);
        pod.write("etc/rekindle/redis.conf", &format!("port {port}\nadmin-port {}\n{files}", port + 1));
        pod.write("etc/rekindle-auth/password", "first");
        pod.write("etc/rekindle-acl/users.acl", "");

        // Only other pods would ask the web server of an empty volume.
        pod.write("bin/httpd", "#!/bin/sh\nexec sleep 60");
        fs::set_permissions(pod.folder.file("bin/httpd"), fs::Permissions::from_mode(0o755)).unwrap();
        for name in ["bin/redis-server", "bin/redis-cli"] {
            symlink(program(), pod.folder.file(name)).unwrap();
        }
        pod
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.file(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.file(name)).unwrap()
    }

    /// Starts the pod anew with what the Secrets have now, and returns a connection of `default`.
    fn restart(&mut self, token: &str) -> Client {
        self.kill();
        let password = self.read("etc/rekindle-auth/password");
        let path = format!("{}:{}", self.folder.file("bin"), std::env::var("PATH").unwrap());
        let log = File::create(self.folder.file("log")).unwrap();
        let mut command = Command::new("sh");
        command.arg(self.folder.file("etc/rekindle/server.sh")).env_clear().process_group(0);
        command.envs([("PATH", &*path), ("POD_NAME", "pod-0"), ("REDISCLI_AUTH", &password), ("ADMIN_TOKEN", token)]);
        self.process = Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());

        wait_until(PATIENCE, || self.log_in("default", &password).is_ok_and(|mut client| client.answers()));
        self.log_in("default", &password).unwrap()
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            _ = Command::new("sh").args(["-c", &format!("kill -9 -{}", process.id())]).status();
            _ = process.wait();
        }
    }

    fn log_in(&self, user: &str, password: &str) -> std::io::Result<Client> {
        Client::tcp(self.port)?.logged_in(user, password)
    }

    /// The status with which the admin port answers.
    fn status_of(&self, path: &str, headers: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port + 1)).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{headers}\r\n").as_bytes()).unwrap();
        let mut line = [0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut line).unwrap();
        String::from_utf8_lossy(&line["HTTP/1.1 ".len()..]).into_owned()
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.folder.file("log")).unwrap_or_default());
        }
    }
}

#[test]
fn the_admin_port_of_a_pod_is_closed_even_if_the_secret_has_no_token() {
    let mut pod = Pod::new();
    for (token, with_header) in [("", "401"), ("\n", "401"), ("secret", "200")] {
        pod.restart(token);
        assert_eq!([pod.status_of("/metrics", ""), pod.status_of("/healthz", "")], ["401", "200"]);
        assert_eq!(pod.status_of("/metrics", "Authorization: Bearer secret\r\n"), with_header);
    }
}

#[test]
fn a_restart_withdraws_the_passwords_that_the_secrets_no_longer_have() {
    let mut pod = Pod::new();
    pod.write("etc/rekindle-acl/users.acl", "user reader on >first +ping");
    pod.restart("");

    pod.write("etc/rekindle-auth/password", "second");
    pod.write("etc/rekindle-acl/users.acl", "user reader on >second +ping");
    wait_until(PATIENCE, || pod.read("log").contains("The Secret has a new password"));
    let mut client = pod.log_in("default", "second").unwrap();
    client.ok(&["ACL", "SAVE"]);
    client.ok(&["CONFIG", "REWRITE"]);

    pod.restart("");
    for user in ["default", "reader"] {
        assert_eq!([pod.log_in(user, "first").is_ok(), pod.log_in(user, "second").is_ok()], [false, true], "{user}");
    }
}

#[test]
fn a_shared_user_does_not_return_when_the_secret_that_replaced_it_drops_it() {
    let mut pod = Pod::new();
    let mut client = pod.restart("");
    for user in ["reader", "other"] {
        client.ok(&["ACL", "SETUSER", user, "on", ">first", "+ping"]);
    }

    pod.write("etc/rekindle-acl/users.acl", "user reader on >second +ping");
    pod.restart("");
    assert!(pod.log_in("reader", "first").is_err());

    pod.write("etc/rekindle-acl/users.acl", "");
    for _ in 0..2 {
        let mut client = pod.restart("");
        assert!(pod.log_in("reader", "first").is_err());
        wait_until(PATIENCE, || pod.read("data/secret-users") == "default\n");
        assert_eq!(texts(&client.call(&["ACL", "USERS"])), ["default", "other"]);
        assert_eq!(texts(&client.call(&["CONFIG", "GET", "replicate-acl-local"]))[1], "default");
    }
}
