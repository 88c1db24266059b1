//! The sidecar that the chart offers to applications. It runs without containers, in a network of its own, before
//! servers that have the pods' names.

use super::Tools;
use crate::support::session::{Terminal, expect};
use crate::support::shell::Shell;
use serde_json::{Value, json};
use std::fs;

const DOMAIN: &str = "rekindle-pods.default.svc.cluster.local";

/// The pod of an application after the patch, and the chart's `proxy.conf`.
fn patched_pod(tools: &Tools, values: &str) -> (Value, String) {
    let objects = tools.render(values);
    let data = &objects.iter().find(|object| object["metadata"]["name"] == "rekindle-proxy").unwrap()["data"];
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "shop"},
        "spec": {"template": {"spec": {"containers": [{"name": "shop"}]}}},
    });
    fs::write(tools.folder.file("shop.json"), deployment.to_string()).unwrap();

    let patch = data["sidecar.yaml"].as_str().unwrap();
    let patched = tools.run("kubectl", &["patch", "--local", "-f", "shop.json", "-p", patch, "-o", "json"]);
    let pod = serde_json::from_str::<Value>(&patched).unwrap()["spec"]["template"]["spec"].take();
    (pod, data["proxy.conf"].as_str().unwrap().to_owned())
}

/// The commands that fill the projected volume, from folders that have the names of the ConfigMaps and Secrets.
fn projection(pod: &Value, objects: &str) -> String {
    let volume = pod["volumes"].as_array().unwrap().iter().find(|volume| volume["projected"].is_object()).unwrap();
    let mut lines = String::new();
    for source in volume["projected"]["sources"].as_array().unwrap() {
        let source = source.as_object().unwrap().values().next().unwrap();
        for item in source["items"].as_array().unwrap() {
            let file = format!("{objects}/{}/{}", source["name"], item["key"]);
            if source["optional"] == true {
                lines += &format!("test ! -e {file} || ");
            }
            lines += &format!("cp {file} /etc/rekindle-proxy/{}\n", item["path"]);
        }
    }
    lines
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_sidecar_serves_an_application_and_gets_no_secret_of_the_servers() {
    for (values, user, port, files) in [
        ("auth.existingSecret=login", "app", 6378, "app.password proxy.conf"),
        ("auth.existingSecret=login,applications.orders.database=15", "app", 6378, "proxy.conf proxy.password"),
        ("auth.existingSecret=login,proxyPort=6376", "default", 6376, "password proxy.conf"),
        (
            "auth.existingSecret=login,tls.existingSecret=certificate,tls.authClients=true",
            "app",
            6378,
            "app.password ca.crt proxy.conf tls.crt tls.key",
        ),
    ] {
        let Some((tools, shell)) = Tools::find().zip(Shell::isolated()) else { return };
        let enter = |lines: &str| {
            let (has_succeeded, printed) = shell.enter_lines(lines);
            assert!(has_succeeded, "{lines}\n{printed}");
        };
        let (pod, options) = patched_pod(&tools, values);
        let sidecar = &pod["initContainers"][0];
        assert_eq!([&pod["containers"][0]["name"], &sidecar["restartPolicy"]], ["shop", "Always"]);

        // `rekindle init` stands in for the StatefulSet, with the name and the hosts of the chart.
        let group = options.lines().find_map(|line| line.strip_prefix("group ")).unwrap();
        let name = group.split(' ').next().unwrap();
        let has_tls = values.contains("tls.");
        enter(&format!(
            "mkdir upper work; mount -t overlay -o lowerdir=/etc,upperdir=upper,workdir=work none /etc
            mount -t tmpfs none /var/lib; mkdir /etc/rekindle-proxy /var/lib/rekindle-proxy
            rm /etc/hosts; for n in 0 1 2; do echo 127.0.0.1$n rekindle-$n.{DOMAIN}; done >/etc/hosts
            rekindle init {group} --data-dir /var/lib {}; export REKINDLE_GROUP={name}/admin
            for n in 0 1 2; do
              mkdir data$n
              rekindle server {name}/rekindle-$n.*/rekindle.conf --bind 127.0.0.1$n --dir $PWD/data$n >$n.log &
            done
            rekindle group found",
            if has_tls { "" } else { "--no-tls" }
        ));
        if has_tls {
            enter(&format!(
                "mkdir certificate rekindle-proxy-tls; cp {name}/admin/ca.* certificate
                cp {name}/rekindle-0.*/server.crt rekindle-proxy-tls/tls.crt
                cp {name}/rekindle-0.*/server.key rekindle-proxy-tls/tls.key
                for n in 0 1 2; do rekindle cli -h rekindle-$n.{DOMAIN} --cert rekindle-proxy-tls/tls.crt \\
                  --key rekindle-proxy-tls/tls.key config set tls-auth-clients yes; done"
            ));
        }
        if user == "default" {
            enter(&format!(
                "for n in 0 1 2; do rekindle cli -h rekindle-$n.{DOMAIN} acl setuser default on '>secret' +@all; done
                mkdir login; echo secret >login/password"
            ));
        } else {
            enter(&format!("cp -R {name}/admin login"));
            if !values.contains("applications") {
                // A Secret from an earlier release has no password for the proxies.
                enter("rm login/proxy.password");
            }
        }

        enter(&format!("mkdir rekindle-proxy; echo '{options}' >rekindle-proxy/proxy.conf"));
        enter(&projection(&pod, "."));
        expect(&shell, "ls /etc/rekindle-proxy | xargs", files);

        let words = |command: &Value| -> String {
            command.as_array().unwrap().iter().map(|word| format!("'{}' ", word.as_str().unwrap())).collect()
        };
        enter(&format!("{} >proxy.log 2>&1 &", words(&sidecar["command"])));
        if crate::support::have("busybox") {
            expect(&shell, &format!("busybox {}; echo $?", words(&sidecar["startupProbe"]["exec"]["command"])), "0");
        }

        let password_file = if user == "default" { "login/password" } else { "login/app.password" };
        let login = format!("redis://{user}:$(cat {password_file})@127.0.0.1:{port}");
        let ask = format!("REKINDLE_GROUP= rekindle cli --no-auth-warning -u {login} acl whoami");
        expect(&shell, &ask, &format!("\"{user}\""));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn only_a_quorum_offers_a_sidecar_and_a_url_for_it() {
    let Some(tools) = Tools::find() else { return };
    for layout in super::LAYOUTS {
        let text = tools.helm(&["template", "rekindle"], &format!("layout={layout}")).unwrap();
        assert_eq!(["sidecar.yaml:", "proxy.url:"].map(|key| text.contains(key)), [layout == "quorum"; 2], "{layout}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_url_in_the_secret_has_the_sidecar_s_port() {
    let Some(tools) = Tools::find() else { return };
    let shell = Shell::start();
    for (values, port) in [("layout=quorum", 6378), ("proxyPort=null", 6378), ("proxyPort=6376", 6376)] {
        let objects = tools.render(values);
        let secret = objects.iter().find(|object| object["kind"] == "Secret").unwrap();
        let decode = format!("echo {} | base64 -d", secret["data"]["proxy.url"]);
        expect(&shell, &decode, &format!("redis://app:...@127.0.0.1:{port}"));
    }
}
