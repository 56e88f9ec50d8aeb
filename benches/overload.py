#!/usr/bin/env python3
"""Three masters and three members of etcd under the same limits of CPU time and disk speed.

Prints the writes of one client and the changes of the leader while a limit lasts, and the time
until a write succeeds after it has ended. Slow flushes need strace. All ports are on loopback.
"""

import argparse
import contextlib
import http.client
import json
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

Process = subprocess.Popen[bytes]
Limit = Callable[[Process, threading.Event], None]
C = TypeVar("C", bound="Cluster")

# Seconds for which the client waits for one response.
REQUEST_TIMEOUT = 15
# Seconds after which a cluster without a limit counts as stuck.
RECOVERY_TIMEOUT = 120


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [listener.getsockname()[1] for listener in sockets]


def post(port: int, path: str, body: object) -> bytes | None:
    """Returns the body of a successful response."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=REQUEST_TIMEOUT)
    try:
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.read() if response.status in (200, 202) else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


class Cluster:
    """Three daemons, and a client that stays with the one that accepted its last write."""

    # Text that a daemon logs when it becomes the leader.
    elected = ""

    def __init__(self, program: str, directory: Path) -> None:
        self.program, self.directory = program, directory
        self.ports = free_ports(6)
        self.current = self.writes = 0
        self.processes = [self.spawn(str(index), self.arguments(index)) for index in range(3)]

    def arguments(self, index: int) -> list[str]:
        raise NotImplementedError

    def write_to(self, port: int) -> bool:
        raise NotImplementedError

    def spawn(self, name: str, arguments: list[str]) -> Process:
        with (self.directory / f"{name}.log").open("wb") as log:
            return subprocess.Popen([self.program, *arguments], stdout=log, stderr=log)

    def write(self) -> bool:
        self.writes += 1
        if self.write_to(self.ports[self.current]):
            return True
        self.current = (self.current + 1) % 3
        return False

    def seconds_until_write(self) -> float:
        began = time.monotonic()
        while not self.write():
            if time.monotonic() - began > RECOVERY_TIMEOUT:
                return float("inf")
            time.sleep(0.01)
        return time.monotonic() - began

    def elections(self) -> list[int]:
        logs = (self.directory / f"{index}.log" for index in range(3))
        return [log.read_text().count(self.elected) for log in logs]

    def kill_leader(self) -> None:
        """Requires that only one daemon has led so far."""
        elections = self.elections()
        self.processes[elections.index(max(elections))].kill()


class Masters(Cluster):
    elected = "elected as leader of the log"

    def masters(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports[:3])

    def arguments(self, index: int) -> list[str]:
        own = [f"--port={self.ports[index]}", f"--work-dir={self.directory / str(index)}"]
        return ["master", "--ip=127.0.0.1", f"--masters={self.masters()}", *own]

    def write_to(self, port: int) -> bool:
        weights = {"weight_infos": [{"role": "bench", "weight": 1 + self.writes}]}
        return post(port, "/api/v1", {"type": "UPDATE_WEIGHTS", "update_weights": weights}) is not None


class Etcd(Cluster):
    elected = "became leader at term"

    def arguments(self, index: int) -> list[str]:
        urls = [f"http://127.0.0.1:{port}" for port in self.ports]
        members = ",".join(f"m{member}={urls[3 + member]}" for member in range(3))
        return [
            f"--name=m{index}",
            f"--data-dir={self.directory / str(index)}",
            f"--listen-client-urls={urls[index]}",
            f"--advertise-client-urls={urls[index]}",
            f"--listen-peer-urls={urls[3 + index]}",
            f"--initial-advertise-peer-urls={urls[3 + index]}",
            f"--initial-cluster={members}",
            "--pre-vote=true",  # the default since 3.5
        ]

    def write_to(self, port: int) -> bool:
        return post(port, "/v3/kv/put", {"key": "YQ==", "value": "Yg=="}) is not None


@contextlib.contextmanager
def running(kind: type[C], program: str) -> Iterator[C]:
    with tempfile.TemporaryDirectory() as directory:
        cluster = kind(program, Path(directory))
        try:
            if cluster.seconds_until_write() > RECOVERY_TIMEOUT:
                raise SystemExit(f"{program} accepts no write:\n{Path(directory, '0.log').read_text()}")
            yield cluster
        finally:
            for process in cluster.processes[3:]:
                process.terminate()  # it stops its children
                process.wait()
            for process in cluster.processes:
                process.kill()
                process.wait()


def pauses(seconds: float) -> Limit:
    """Lets a process run for 5 % of the time, between pauses of this average length."""

    def limit(process: Process, ended: threading.Event) -> None:
        while not ended.is_set():
            process.send_signal(signal.SIGSTOP)
            ended.wait(seconds * random.uniform(0.5, 1.5))
            process.send_signal(signal.SIGCONT)
            ended.wait(seconds / 19)

    return limit


def flushes(seconds: int) -> Limit:
    """Delays each flush. A preloaded library would miss the system calls of Go."""

    def limit(process: Process, ended: threading.Event) -> None:
        delay = f"inject=fsync,fdatasync:delay_enter={seconds * 1_000_000}"
        options = ["-fqq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", delay]
        with subprocess.Popen(["strace", *options, "-p", str(process.pid)]) as tracer:
            ended.wait()
            tracer.terminate()

    return limit


# The limit of each case, and whether the leader is killed when it begins.
CASES: dict[str, tuple[Limit, bool]] = {
    "failover": (lambda _process, _ended: None, True),
    "pauses-0.1s": (pauses(0.1), False),
    "pauses-0.5s": (pauses(0.5), False),
    "pauses-1s": (pauses(1), False),
    "pauses-2s": (pauses(2), False),
    "flushes-1s": (flushes(1), False),
    "flushes-1s-failover": (flushes(1), True),
    "flushes-3s-failover": (flushes(3), True),
}


def measure(cluster: Cluster, case: str, seconds: float) -> str:
    limit, kills_leader = CASES[case]
    ended = threading.Event()
    threads = [threading.Thread(target=limit, args=(process, ended)) for process in cluster.processes]
    before, times = sum(cluster.elections()), []
    for thread in threads:
        thread.start()
    timer = threading.Timer(seconds + 1, ended.set)
    timer.start()
    try:
        time.sleep(1)  # strace attaches
        if kills_leader:
            cluster.kill_leader()
        began = time.monotonic()
        while not ended.is_set():
            if cluster.write() and not ended.is_set():
                times.append(time.monotonic())
            time.sleep(0.02)
    finally:
        timer.cancel()
        ended.set()
        for thread in threads:
            thread.join()
    changes = sum(cluster.elections()) - before
    cluster.seconds_until_write()
    recovery = time.monotonic() - began - seconds
    gap = max(later - earlier for earlier, later in zip([began, *times], [*times, began + seconds]))
    return f"{len(times):6} writes  longest gap {gap:5.1f} s  {changes:3} new leaders  recovery {recovery:5.1f} s"


def written(process: Process) -> int:
    lines = Path(f"/proc/{process.pid}/io").read_text().splitlines()
    return int(dict(line.split(": ") for line in lines)["write_bytes"])


def idle(cluster: Masters, teams: int, seconds: float) -> str:
    """Measures the bytes that the busiest master writes while the schedulers have no work."""
    master = f"--master={cluster.masters()}"
    for team in range(1, teams):
        grant = ["admin", "access", "grant", f"team{team}", f"--role=team{team}", "--may=run", "--as=nobody"]
        subprocess.run([cluster.program, *grant, master], check=True, stdout=subprocess.DEVNULL)
    first_port = f"--first-port={random.randrange(20_000, 30_000)}"
    cluster.processes.append(cluster.spawn("schedulers", ["schedulers", master, "--ip=127.0.0.1", first_port]))
    time.sleep(15)
    if any(process.poll() is not None for process in cluster.processes):
        raise SystemExit(f"a daemon has exited:\n{(cluster.directory / 'schedulers.log').read_text()}")
    masters = cluster.processes[:3]
    before = [written(process) for process in masters]
    time.sleep(seconds)
    most = max(written(process) - earlier for process, earlier in zip(masters, before))
    return f"{most / seconds * 3600 / 1e6:6.1f} MB per hour"


def main() -> None:
    idle_cases = {"idle-1-team": 1, "idle-3-teams": 3}
    cases = [*CASES, *idle_cases]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tepui", help="path of the program")
    parser.add_argument("--case", action="append", choices=cases, help="run only this case")
    parser.add_argument("--seconds", type=float, default=60, help="duration of each case")
    parser.add_argument("--etcd", default=shutil.which("etcd"), help="path of etcd; empty: skip it")
    options = parser.parse_args()
    if not shutil.which("strace") and any("flushes" in case for case in options.case or cases):
        parser.error("slow flushes need strace: install it, or select other cases")
    for case in options.case or cases:
        if case in idle_cases:
            with running(Masters, options.tepui) as masters:
                print(f"{case:20} tepui {idle(masters, idle_cases[case], options.seconds)}", flush=True)
            continue
        for name, kind, program in [("tepui", Masters, options.tepui), ("etcd", Etcd, options.etcd)]:
            if program:
                with running(kind, program) as cluster:
                    print(f"{case:20} {name:5} {measure(cluster, case, options.seconds)}", flush=True)


if __name__ == "__main__":
    main()
