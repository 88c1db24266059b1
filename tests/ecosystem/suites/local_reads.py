"""Runs redis-py's own tests through a replica's primary-port, with relayed and with local reads: local_reads.py FOLDER PROGRAM

Each test has to end the same in both runs, unless it is about a difference that docs/reference/primary-port.md names. `compare.py` fetches the
tests into FOLDER. Each run has its own namespaces for the network and for processes.
"""

import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
NAMES = ["commands", "encoding", "hash", "lock", "monitor", "pipeline", "pubsub", "scripting", "function"]
FILES = [f"tests/test_{name}.py" for name in NAMES] + ["tests/test_asyncio/test_commands.py"]
PRIMARY, REPLICA, ONE_ADDRESS = "7001", "7002", "6379"
# The tests that look for a read in MONITOR or in the slow log.
DIFFERENT = re.compile(r"test_monitor\.py|test_watch_(exec_no|reset)_unwatch|test_slowlog_get")


def ask(port, *command):
    return subprocess.run(["redis-cli", "-p", port, *command], capture_output=True, text=True, check=False).stdout


def wait_for(port, section, part):
    deadline = time.monotonic() + 60
    while part not in ask(port, "INFO", section):
        assert time.monotonic() < deadline, f"INFO on port {port} lacks {part}"
        time.sleep(0.1)


def run_tests(names):
    marks = "not onlycluster and not redismod and not multidb_integration and not ssl and not replica"
    options = ["-q", "-rA", "--tb=short", "--timeout=60", "-p", "no:cacheprovider", "-m", marks]
    options.append(f"--redis-url=redis://127.0.0.1:{ONE_ADDRESS}/0")
    environment = {**os.environ, "PYTHONPATH": os.path.abspath("packages")}
    (tests,) = [path for path in Path().glob("redis-*") if path.is_dir()]
    subprocess.run([sys.executable, "-m", "pytest", *options, *(names or FILES)], cwd=tests, env=environment, check=False)


def run_inside(program, reads, *names):
    """All processes that this starts end with the namespace."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        common = ["--save", "", "--replicate-acl", "yes", "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"]
        # Some tests change the default user, which must not cut the replica off.
        common += ["--user", "replication", "on", ">secret", "+@all", "--masteruser", "replication", "--masterauth", "secret"]
        follows = ["--replicaof", "127.0.0.1", PRIMARY, "--primary-port", ONE_ADDRESS, "--primary-port-reads", reads]
        for port, own in [(PRIMARY, []), (REPLICA, follows)]:
            Path(scratch, port).mkdir()
            command = [program, "server", "--port", port, *common, *own]
            subprocess.Popen(command, cwd=Path(scratch, port), stdout=subprocess.DEVNULL)
        wait_for(REPLICA, "replication", "master_link_status:up")
        run_tests(names)
        print(ask(REPLICA, "INFO", "clients"))


def start(program, way, names=(), script="local_reads.py"):
    """Starts a run of a script's `--inside`, and returns the function that waits for its log."""
    namespaces = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    log = Path(f"{way}{'-again' if names else ''}.log")
    with log.open("w") as file:
        process = subprocess.Popen([*namespaces, sys.executable, HERE / script, "--inside", program, way, *names], stdout=file)

    def ended():
        assert process.wait() == 0, f"see {log.resolve()}"
        return log.read_text(errors="replace")

    return ended


def passed_in(log):
    return set(re.findall(r"^PASSED (.*)$", log, re.MULTILINE))


def compare(folder, program):
    program = os.path.abspath(program)
    subprocess.run([sys.executable, HERE / "compare.py", "--install", "redis-py", folder], check=True)
    os.chdir(folder)
    logs = [ended() for ended in [start(program, "primary"), start(program, "local")]]
    relayed, local = map(passed_in, logs)
    local_reads = int(re.search(r"^local_reads:(\d+)", logs[1], re.MULTILINE)[1])
    assert len(relayed) > 500 and local_reads > 500, f"too few tests have run, or too few reads were local; see {folder}"
    # Some tests have short time limits, which a busy machine misses.
    if again := sorted(name for name in relayed ^ local if not DIFFERENT.search(name)):
        print("Run again:", *again, sep="\n  ")
        relayed |= passed_in(start(program, "primary", again)())
        local |= passed_in(start(program, "local", again)())
    print(f"redis-py: {len(relayed)} tests pass with relayed reads, and {len(local)} with {local_reads} local reads.")
    print("These differ:", *sorted(relayed ^ local), sep="\n  ")
    if any(not DIFFERENT.search(name) for name in relayed ^ local):
        sys.exit(f"Not all of those differences are documented; see the logs in {folder}")


if __name__ == "__main__":
    if sys.argv[1] == "--inside":
        run_inside(*sys.argv[2:])
    else:
        compare(*sys.argv[1:])
