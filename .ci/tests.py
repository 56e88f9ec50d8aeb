#!/usr/bin/env python3
"""Runs all tests, and repeats each failed one alone, twice. Usage: .ci/tests.py REPORT

Fails if a test fails again. Tests that pass both times depend on chance, for example on the speed of the
machine: their names are written to the file REPORT.
"""
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator

# If more tests fail, chance is not the reason, and repeating them would take long.
MOST_REPEATED = 10


def failures(lines: Iterable[str]) -> Iterator[tuple[str, str | None]]:
    """Returns the failed tests in the output of `cargo test --no-fail-fast`.

    Each is a pair: cargo's options for the test program, and the name of the test. The name is empty for
    programs that have no test harness, and None if the program crashed.

    >>> list(failures('''
    ...      Running tests/it/main.rs (target/debug/deps/it-591a147ed9bcc4c5)
    ... running 3 tests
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
    ... test result: FAILED. 1 passed; 2 failed; 0 ignored
    ... error: test failed, to rerun pass `-p tepui --test it`
    ...    Doc-tests libproc
    ... running 1 test
    ... failures:
    ...     libproc/src/lib.rs - Node (line 12)
    ... error: doctest failed, to rerun pass `-p libproc --doc`
    ...      Running tests/stops.rs (target/debug/deps/stops-1e7f879a0e7cf1f2)
    ... error: test failed, to rerun pass `-p entities --test stops`
    ...      Running unittests src/lib.rs (target/debug/deps/agent-1e7f879a0e7cf1f2)
    ... running 5 tests
    ... error: test failed, to rerun pass `-p agent --lib`
    ... '''.splitlines()))  # doctest: +NORMALIZE_WHITESPACE
    [('-p tepui --test it', 'jobs::first'), ('-p tepui --test it', 'jobs::second'),
     ('-p libproc --doc', 'libproc/src/lib.rs - Node (line 12)'),
     ('-p entities --test stops', ''), ('-p agent --lib', None)]
    """
    names: list[str | None] = []
    listing, harness = False, False
    for line in lines:
        program = re.match(r"error: (?:doc)?test failed, to rerun pass `(.*)`", line)
        if program:
            for name in names or [None if harness else ""]:
                yield program[1], name
        if program or re.match(r" +(Running|Doc-tests) ", line):
            names, listing, harness = [], False, False
        elif re.match(r"running \d+ tests?$", line):
            harness = True
        elif line == "failures:":
            names, listing = [], True
        elif listing and line.startswith("    "):
            names.append(line.strip())
        else:
            listing = False


def run(command: list[str]) -> tuple[int, list[str]]:
    """Runs a command, prints its output, and returns its exit code and the lines."""
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    assert process.stdout
    lines = []
    for line in process.stdout:
        print(line, end="", flush=True)
        lines.append(line.rstrip("\n"))
    return process.wait(), lines


def passes_alone(program: str, name: str | None) -> bool:
    """Runs one test again."""
    command = ["cargo", "test", "--locked", *program.split()]
    if name:
        command += ["--", "--exact", name]
    print(f"\n== repeating {name or program}", flush=True)
    code, lines = run(command)
    # Without a test of this name, cargo would succeed.
    return code == 0 and (not name or any(" 1 passed;" in line for line in lines))


def main(report: str) -> None:
    code, lines = run(["cargo", "test", "--workspace", "--locked", "--no-fail-fast"])
    if code == 0:
        return
    failed = list(failures(lines))
    if not failed or len(failed) > MOST_REPEATED or any(name is None for _, name in failed):
        sys.exit(f"{len(failed)} tests failed" if failed else "the tests could not run")
    again = [(program, name) for program, name in failed
             if not all(passes_alone(program, name) for _ in range(2))]
    with open(report, "a") as file:
        for program, name in failed:
            if (program, name) not in again:
                print(f"{program} {name}", file=file)
    if again:
        sys.exit("\n".join(["", "These tests failed again when they ran alone:",
                            *(f"    {program} {name}" for program, name in again)]))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
