"""Runs a client library's own cluster tests against Redis and against Rekindle: compare.py redis-py|redis-rs FOLDER PROGRAM

Each test that passes with Redis has to pass with Rekindle. The tests come from the library's package, and are kept in FOLDER with the
logs. They use fixed ports and made-up addresses, so each run has its own namespaces for the network and for processes.
`compare.py --install SUITE FOLDER` only fetches and builds them.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path

REDIS_PY = "8.2.1"
PYTHON_PACKAGES = [
    "mock==5.2.0",
    "pybreaker==1.4.1",
    "pytest==9.2.0",
    "pytest-asyncio==1.5.0",
    "pytest-timeout==2.4.0",
]
PYTHON_FILES = [
    f"tests/{folder}test_cluster{part}.py" for folder in ("", "test_asyncio/") for part in ("", "_transaction")
]

# The crate has its tests, but not their unpublished macro. Its own manifest would also build TLS and the benchmarks' tools.
MANIFEST = """
[workspace]
[package]
name = "test-macros"
edition = "2024"
autotests = false
[lib]
proc-macro = true
path = "macros.rs"
[[test]]
name = "test_cluster"
[[test]]
name = "test_cluster_async"
[features]
default = ["aio", "cluster", "cluster-async", "num-bigint", "script", "tokio-comp"]
aio = []
cluster = []
cluster-async = []
num-bigint = []
script = []
tokio-comp = []
[dev-dependencies]
anyhow = "1"
assert_matches = "1"
futures = "0.3"
futures-time = "3"
futures-util = "0.3"
log = "0.4"
redis = { version = "=1.6.0", features = ["cluster-async", "tokio-comp"] }
redis-test = "=1.0.4"
tempfile = "3"
tokio = { version = "1", features = ["io-util", "macros", "rt-multi-thread", "test-util", "time"] }
[profile.dev]
debug = false
incremental = false
"""
MACROS = """
use proc_macro::TokenStream;

#[proc_macro_attribute]
pub fn async_test(_: TokenStream, item: TokenStream) -> TokenStream {
    let name = item.clone().into_iter().skip_while(|token| token.to_string() != "fn").nth(1).unwrap();
    format!("#[test] fn {name}() {{ {item} block_on_all({name}(), RuntimeType::Tokio); }}").parse().unwrap()
}
"""


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def install_redis_py():
    if not Path(f"redis-{REDIS_PY}").exists():
        pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
        output(*pip, "install", "--upgrade", "--target", "packages", *PYTHON_PACKAGES)
        output(*pip, "download", "--no-deps", "--no-binary", "redis", f"redis=={REDIS_PY}")
        with tarfile.open(f"redis-{REDIS_PY}.tar.gz") as archive:
            archive.extractall(filter="data")


def install_redis_rs():
    Path("Cargo.toml").write_text(MANIFEST)
    Path("macros.rs").write_text(MACROS)
    Path("tests").mkdir(exist_ok=True)
    for name in ("test_cluster", "test_cluster_async"):
        Path(f"tests/{name}.rs").touch()
    packages = json.loads(output("cargo", "metadata", "--format-version", "1"))["packages"]
    manifest = next(package["manifest_path"] for package in packages if package["name"] == "redis")
    shutil.copytree(Path(manifest).parent / "tests", "tests", dirs_exist_ok=True)
    # The published helpers lack this field. Its tests run only with Valkey 9.
    for source in Path("tests").glob("test_cluster*.rs"):
        source.write_text(source.read_text().replace("cluster_databases: Some(16),", ""))
    build = ["cargo", "test", "--test", "*", "--no-run", "--target-dir", "target"]
    messages = output(*build, "--message-format", "json-render-diagnostics")
    programs = [json.loads(line).get("executable") for line in messages.splitlines()]
    Path("programs").write_text("\n".join(filter(None, programs)))


def wait_for(port, command, part):
    deadline = time.monotonic() + 60
    words = ["redis-cli", "-p", port, *command]
    while part not in subprocess.run(words, capture_output=True, text=True, check=False).stdout:
        assert time.monotonic() < deadline, f"{command} on port {port} lacks {part}"
        time.sleep(0.1)


def run_redis_py(server, scratch, names):
    ports = [str(port) for port in range(16379, 16385)]
    for port in ports:
        (scratch / port).mkdir()
        options = ["--port", port, "--cluster-enabled", "yes", "--enable-debug-command", "yes", "--save", ""]
        options += ["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"]
        subprocess.Popen([server, *options], cwd=scratch / port, stdout=subprocess.DEVNULL)
        wait_for(port, ["PING"], "PONG")
    addresses = [f"127.0.0.1:{port}" for port in ports]
    output("redis-cli", "--cluster", "create", *addresses, "--cluster-replicas", "1", "--cluster-yes")
    for port in ports:
        wait_for(port, ["CLUSTER", "INFO"], "cluster_state:ok")
        for listed in ports:
            wait_for(port, ["CLUSTER", "SLOTS"], f"127.0.0.1\n{listed}\n")
    marks = "not onlynoncluster and not redismod and not multidb_integration and not ssl"
    options = ["-q", "-rA", "--tb=short", "--timeout=120", "-m", marks, f"--redis-url=redis://{addresses[0]}/0"]
    environment = {**os.environ, "PYTHONPATH": os.path.abspath("packages")}
    command = [sys.executable, "-m", "pytest", *options, *(names or PYTHON_FILES)]
    subprocess.run(command, cwd=f"redis-{REDIS_PY}", env=environment, check=False)


def run_redis_rs(server, scratch, names):
    environment = {**os.environ, "REDISRS_SERVER_BIN": server, "TMPDIR": str(scratch)}
    for program in Path("programs").read_text().splitlines():
        subprocess.run(
            [program, "--test-threads", "1" if names else "3", "--exact", *names], env=environment, check=False
        )


# How a suite is installed and run, and the line that says that a test has passed.
SUITES = {
    "redis-py": (install_redis_py, run_redis_py, r"^PASSED (.*)$"),
    "redis-rs": (install_redis_rs, run_redis_rs, r"^test (\S+) .*\.\.\. ok$"),
}


def run_inside(suite, server_command, *names):
    """All processes that this starts end with the namespace."""
    output("ip", "link", "set", "lo", "up")
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        server = Path(scratch, "server")
        server.write_text(f'#!/bin/sh\nexec {server_command} "$@"\n')
        server.chmod(0o755)
        SUITES[suite][1](str(server), Path(scratch), names)


def start(suite, log, server_command, names=()):
    """Starts a run, and returns the function that waits for the names of the passed tests."""
    namespaces = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    with open(log, "w") as file:
        command = [*namespaces, sys.executable, __file__, "--inside", suite, server_command, *names]
        process = subprocess.Popen(command, stdout=file)

    def passed():
        assert process.wait() == 0, f"see {os.path.abspath(log)}"
        return set(re.findall(SUITES[suite][2], Path(log).read_text(errors="replace"), re.MULTILINE))

    return passed


def install(suite, folder):
    os.makedirs(folder, exist_ok=True)
    os.chdir(folder)
    SUITES[suite][0]()


def compare(suite, folder, program):
    rekindle = shlex.join([os.path.abspath(program), "server"])
    install(suite, folder)
    runs = [start(suite, "redis.log", "redis-server"), start(suite, "rekindle.log", rekindle)]
    theirs, ours = (passed() for passed in runs)
    assert len(theirs) > 100, f"too few tests have run; see {folder}/redis.log"
    # Some tests have short time limits, which a busy machine misses.
    if again := sorted(theirs - ours):
        print("Run again:", *again, sep="\n  ")
        ours |= start(suite, "again.log", rekindle, again)()
    print(f"{suite}: {len(ours)} tests pass with Rekindle, and {len(theirs)} with Redis.")
    if failed := sorted(theirs - ours):
        sys.exit("\n  ".join([f"These fail only with Rekindle; see {folder}/again.log:", *failed]))


if sys.argv[1] == "--inside":
    run_inside(*sys.argv[2:])
elif sys.argv[1] == "--install":
    install(*sys.argv[2:])
else:
    compare(*sys.argv[1:])
