"""Runs redis-py's own tests through a replica's primary-port, and through `rekindle proxy`: through_proxy.py FOLDER PROGRAM

Each test has to end the same in both runs. They are the tests of `local_reads.py`, and each run has a commit quorum of its own.
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from local_reads import (
    HERE,
    ONE_ADDRESS,
    PRIMARY,
    REPLICA,
    ask,
    passed_in,
    run_tests,
    start,
    wait_for,
)

PORTS = [PRIMARY, REPLICA, "7003"]
WAYS = ["primary-port", "proxy"]


def start_group(program, scratch, way):
    common = ["--save", "", "--appendonly", "yes", "--replicate-acl", "yes", "--enable-debug-command", "yes"]
    common += ["--repl-diskless-sync-delay", "0", "--group-name", "shop", "--primary-port-receipts", "yes"]
    # A busy machine must cause no failover.
    common += ["--quorum-voters", "3", "--quorum-failover-after", "60000", "--quorum-timeout", "60000"]
    # The servers start empty for each run, and nothing else would found their group.
    common += ["--quorum-bootstrap", "yes"]
    # Some tests change the default user, which must cut off neither the replicas nor the proxy.
    common += ["--user", "replication", "on", ">secret", "+@all", "--masteruser", "replication", "--masterauth", "secret"]
    common += ["--user", "app", "on", ">secret", "+@connection"]

    for port in PORTS:
        own = [] if port == PRIMARY else ["--replicaof", "127.0.0.1", PRIMARY]
        is_entrance = port == REPLICA and way == "primary-port"
        own += ["--primary-port", ONE_ADDRESS if is_entrance else str(int(port) + 100), "--primary-port-reads", "primary"]
        (scratch / port).mkdir()
        subprocess.Popen([program, "server", "--port", port, *common, *own], cwd=scratch / port, stdout=subprocess.DEVNULL)
    wait_for(PRIMARY, "replication", "quorum_voters_up:3")


def start_proxy(program, scratch):
    machines = " ".join(f"127.0.0.1:{port}" for port in PORTS)
    (scratch / "proxy.conf").write_text(f"group shop {machines}\ngroup-tls no\n")
    (scratch / "app.password").write_text("secret\n")
    subprocess.Popen([program, "proxy", scratch, "--port", ONE_ADDRESS])


def run_inside(program, way, *names):
    """All processes that this starts end with the namespace."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        start_group(program, Path(scratch), way)
        if way == "proxy":
            start_proxy(program, Path(scratch))
        wait_for(ONE_ADDRESS, "replication", "role:master")

        run_tests(names)
        print(ask(PRIMARY, "INFO", "clients"))


def run_both(program, names=()):
    runs = [start(program, way, names, script=Path(__file__).name) for way in WAYS]
    return [ended() for ended in runs]


def compare(folder, program):
    program = os.path.abspath(program)
    subprocess.run([sys.executable, HERE / "compare.py", "--install", "redis-py", folder], check=True)
    os.chdir(folder)

    logs = run_both(program)
    relayed, proxied = map(passed_in, logs)
    assert len(relayed) > 500, f"too few tests have run; see {folder}"
    assert re.search(r"^connected_proxies:1$", logs[1], re.MULTILINE), f"the primary has no proxy; see {folder}"

    # Some tests have short time limits, which a busy machine misses.
    if again := sorted(relayed ^ proxied):
        print("Run again:", *again, sep="\n  ")
        logs = run_both(program, again)
        relayed |= passed_in(logs[0])
        proxied |= passed_in(logs[1])

    print(f"redis-py: {len(relayed)} tests pass through primary-port, and {len(proxied)} through the proxy.")
    if different := sorted(relayed ^ proxied):
        sys.exit("\n  ".join([f"These differ; see the logs in {folder}:", *different]))


if sys.argv[1] == "--inside":
    run_inside(*sys.argv[2:])
else:
    compare(*sys.argv[1:])
