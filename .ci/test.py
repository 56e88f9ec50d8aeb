#!/usr/bin/env python3
"""Runs all tests of `cargo test --workspace`, two test programs at a time.

Cargo runs one test program after another. The end-to-end tests mostly wait for clusters, and the others mostly compute,
so this script runs the two kinds side by side. It prints the output of each program when that has ended.

A failed test is repeated alone, twice. The script fails if the test fails again, and otherwise lists it as flaky.
"""
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
CARGO = ["cargo", "test", "--workspace", "--locked"]
# If more tests fail, chance is not the reason, and repeating them would take long.
MOST_REPEATED = 10


@dataclass
class Program:
    """A test program, with the directory and the variables that cargo gives it."""

    name: str
    command: list[str]
    directory: str
    variables: dict[str, str]


@dataclass
class Outcome:
    """The result of one run of a program."""

    program: Program
    passed: bool
    output: str
    seconds: float
    cpu_seconds: float


def record(listing: str, command: list[str]) -> None:
    """Appends a program to the file `listing`. Cargo calls this in place of running the program."""
    name = f"{os.environ['CARGO_PKG_NAME']} {Path(command[0]).name.rpartition('-')[0]}"
    with open(listing, "a") as file:
        print(json.dumps([name, command, os.getcwd(), dict(os.environ)]), file=file)


def build() -> list[Program]:
    """Builds the tests, and the examples that some of them start. Returns the test programs."""
    if subprocess.run([*CARGO, "--no-run"], check=False).returncode != 0:
        sys.exit("the tests could not be built")
    with tempfile.NamedTemporaryFile("r") as listing:
        runner = json.dumps([sys.executable, str(Path(__file__).resolve()), "--record", listing.name])
        subprocess.run([*CARGO, "--quiet", "--tests", "--config", f"target.'cfg(all())'.runner={runner}"], check=True)
        programs = [Program(*json.loads(line)) for line in listing]
    if not programs:
        sys.exit("cargo has listed no test programs: remove the `runner` from its configuration")
    return [*programs, Program("documentation", [*CARGO, "--doc", "--no-fail-fast"], str(ROOT), dict(os.environ))]


def is_end_to_end(name: str) -> bool:
    """Returns true for programs that start whole clusters. Two of them at once would give tasks the same ports.

    >>> [is_end_to_end(name) for name in ["tepui it", "tepui operating", "tepui tepui", "master it"]]
    [True, True, False, False]
    """
    return name.startswith("tepui ") and name != "tepui tepui"


def run(program: Program, *arguments: str) -> Outcome:
    """Runs a program, and prints its output."""
    begun = time.monotonic()
    # A file, because processes that outlive their test would keep a pipe open.
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        process = subprocess.Popen([*program.command, *arguments], cwd=program.directory, env=program.variables,
                                   stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        log.seek(0)
        output = log.read()
    outcome = Outcome(program, status == 0, output, time.monotonic() - begun, usage.ru_utime + usage.ru_stime)
    print(f"\n     Running {program.name}: exit code {process.returncode}\n{output}", end="", flush=True)
    return outcome


def run_all(*queues: deque[Program]) -> list[Outcome]:
    """Runs the programs of the queues one after another. Another thread may take from the same queues."""
    outcomes = []
    for queue in queues:
        while True:
            try:
                program = queue.popleft()
            except IndexError:
                break
            outcomes.append(run(program))
    return outcomes


def failed_tests(output: str) -> list[str]:
    """Returns the names of the failed tests in the output of a test program. Empty if it has crashed.

    >>> failed_tests('''
    ... failures:
    ...
    ... ---- jobs::second stdout ----
    ... failures:
    ...     printed by the test
    ...
    ... failures:
    ...     jobs::first
    ...     jobs::second
    ...
    ... test result: FAILED. 1 passed; 2 failed; 0 ignored''')
    ['jobs::first', 'jobs::second']
    >>> failed_tests("running 5 tests")
    []
    """
    listing, ended, _ = output.rpartition("\nfailures:\n")[2].partition("\n\ntest result: FAILED")
    return [line.strip() for line in listing.splitlines()] if ended else []


def passes_alone(program: Program, test: str) -> bool:
    """Runs one test again, or the whole program if `test` is empty."""
    outcome = run(program, "--exact", test) if test else run(program)
    # Without a test of this name, the program would succeed.
    return outcome.passed and (not test or " 1 passed;" in outcome.output)


def check(outcomes: list[Outcome]) -> None:
    """Repeats the failed tests, and exits with an error unless all of them are flaky."""
    failed: list[tuple[Program, str]] = []
    broken: list[str] = []
    for outcome in (outcome for outcome in outcomes if not outcome.passed):
        program, tests = outcome.program, failed_tests(outcome.output)
        if program.command[0] == "cargo":
            failed.append((program, ""))  # rustdoc cannot select a test by its exact name
        elif tests:
            failed += [(program, test) for test in tests]
        elif "\nrunning " in outcome.output:
            broken.append(f"{program.name} has crashed")
        else:
            failed.append((program, ""))  # a program without the usual harness
    for program, test in failed:
        if len(failed) <= MOST_REPEATED and all(passes_alone(program, test) for _ in range(2)):
            print(f"FLAKY: {program.name} {test} failed, and then passed twice on its own. Fix the test or the code.")
        else:
            broken.append(f"{program.name} {test}")
    if broken:
        sys.exit("\n    ".join(["\nThese tests failed:", *broken]))


def main() -> None:
    os.chdir(ROOT)
    # Two tests per core, because many tests of both kinds also wait.
    os.environ.setdefault("RUST_TEST_THREADS", str(2 * len(os.sched_getaffinity(0))))
    programs = build()
    end_to_end = deque(program for program in programs if is_end_to_end(program.name))
    others = deque(program for program in programs if not is_end_to_end(program.name))
    with ThreadPoolExecutor() as pool:
        beside = pool.submit(run_all, others)
        try:
            outcomes = run_all(end_to_end, others) + beside.result()
        finally:
            others.clear()  # after Ctrl-C, no further program starts
    print("\nThe slowest programs:")
    for outcome in sorted(outcomes, key=lambda outcome: -outcome.seconds)[:15]:
        print(f"{outcome.seconds:6.0f} s, {outcome.cpu_seconds:5.0f} s of CPU: {outcome.program.name}")
    check(outcomes)
    print(f"The tests of all {len(outcomes)} programs have passed.")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--record"]:
        record(sys.argv[2], sys.argv[3:])
    elif sys.argv[1:]:
        sys.exit(__doc__)
    else:
        main()
