//! Applications as the user `app` of a group from `rekindle init`.

use super::{LIMIT, printed};
use crate::support::groups::shop::Shop;
use crate::support::languages::{JOBS, Language};
use crate::support::session::document;
use crate::support::{Product, free_range, have, missing, ours};
use base::rights::Role;
use std::process::Command;

/// Python 3.13 makes this check by default.
const STRICT_PYTHON: &str = "import ssl
create = ssl.create_default_context
def strict(*args, **options):
    context = create(*args, **options)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context
ssl.create_default_context = strict
";

#[test]
fn redis_py_and_ioredis_connect_as_the_page_on_production_shows() {
    let (Some(python), Some(node)) = (Language::Python.packages(), Language::Js.packages()) else { return };
    let page = document("docs/production.md");
    // The page connects through the proxy first. For a load balancer it then shows only the lines that differ.
    let example = |language: &str, is_direct: bool| {
        let fence = format!("```{language}\n");
        let blocks: Vec<&str> = page.split(&fence).skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
        let connecting: Vec<&str> = blocks[0].lines().skip_while(|line| !line.contains("url = ")).take(2).collect();
        if is_direct { blocks[0].replace(&connecting.join("\n"), blocks[1]) } else { blocks[0].to_owned() }
    };

    // The direct URL has an IP address in the first group, and a name in the second.
    for (flags, ways) in [(&[][..], &[false, true][..]), (&["--address", "localhost"], &[true])] {
        let shop = Shop::founded(3, flags);
        let port = (free_range(2) + 1).to_string();
        let proxy = shop.spawn(&["proxy", "shop/app", "--port", &port]);
        proxy.wait_for("Ready to accept");
        let url = shop.folder.file("shop/app/url");
        std::fs::write(&url, std::fs::read_to_string(&url).unwrap().replace(":6378", &format!(":{port}"))).unwrap();

        let run = |words: &[&str]| {
            let mut command = Command::new("timeout");
            command.arg(LIMIT).args(words).env("PYTHONPATH", python).env("NODE_PATH", node.join("node_modules"));
            printed(Product::Ours, command.current_dir(shop.folder.path()))
        };
        for &is_direct in ways {
            let program = format!("{STRICT_PYTHON}{}", example("python", is_direct));
            assert_eq!(program.contains("ca.crt"), is_direct);
            assert_eq!(run(&["python3", "-B", "-c", &program]), "Python\n");
            assert_eq!(run(&["node", "-e", &example("js", is_direct)]), "JavaScript\n");
        }
    }
}

/// Runs a job on a server whose default user has the application's rights, and asserts that the server has refused it nothing.
fn is_refused_nothing(job: impl Fn(u16) -> Command) {
    let server = ours(&["--user", "admin", "on", ">password", "allcommands"]);
    server.ok(&["ACL", "SETUSER", "default", "reset", "on", "nopass"]
        .into_iter()
        .chain(Role::App.rules().split(' '))
        .collect::<Vec<_>>());
    assert!(printed(Product::Ours, &mut job(server.port)).lines().count() > 1);
    let mut admin = server.client();
    admin.ok(&["AUTH", "admin", "password"]);
    let log = admin.call(&["ACL", "LOG"]);
    assert_eq!(log.elements().iter().map(|entry| client::reply::field(entry, "object")).collect::<Vec<_>>(), [""; 0]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn bullmq_and_celery_need_no_more_rights() {
    for (language, job) in [(Language::Js, "bullmq"), (Language::Python, "celery_tasks")] {
        if let Some(packages) = language.packages() {
            is_refused_nothing(|port| language.job(packages, job, port, LIMIT));
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn sidekiq_needs_no_more_rights() {
    if !have("ruby") {
        return;
    }
    if !Command::new("ruby").args(["-rsidekiq", "-e", ""]).output().unwrap().status.success() {
        return missing("ruby-sidekiq");
    }
    is_refused_nothing(|port| {
        let mut command = Command::new("timeout");
        command.args([LIMIT, "ruby", &format!("{JOBS}/ruby/sidekiq.rb"), &port.to_string()]);
        command
    });
}
