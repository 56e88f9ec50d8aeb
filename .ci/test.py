#!/usr/bin/env python3
"""Runs tests with nextest, which it installs into target/tools if it is missing.

    .ci/test.py                       all tests, and those of the documentation
    .ci/test.py restore               the tests with `restore` in their names
    .ci/test.py -p jobs --lib share   other arguments of `cargo nextest run`

A failed test is repeated alone, twice. The script fails if the test fails again, and otherwise lists it as flaky. It
also lists the slowest tests and the skipped ones, and writes all durations to target/nextest/PROFILE/durations.tsv.
"""
import argparse
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[1]
# If more tests fail, chance is not the reason, and repeating them would take long.
MOST_REPEATED = 20
# Number of tests that run in addition to one per core: the four clusters of .config/nextest.toml, and one that waits.
WAITING_TESTS = 5
# Maximum number of lines, and of characters in each, that the summary prints of a failure.
CAUSE_LINES, CAUSE_WIDTH = 10, 300
# Exit code of nextest if tests have run, and some have failed.
TESTS_FAILED = 100
# nextest cannot run the tests of the documentation, so they have one time limit together.
DOCTESTS = ["timeout", "--foreground", "--verbose", "45m",
            "cargo", "test", "--workspace", "--locked", "--doc", "--no-fail-fast"]


class Test(NamedTuple):
    """The result of one test."""

    program: str
    name: str
    seconds: float
    failed: bool
    not_tried: list[str]
    """Reasons why the test has skipped all or some of its checks."""
    cause: str
    """Indented lines that explain a failure. Empty if the test has passed."""

    def __str__(self) -> str:
        return f"{self.program} {self.name}"


def cause_of(output: str) -> str:
    r"""Returns the first panic in the output of a test, or else its last lines. Each line follows a line break.

    >>> cause_of("noise\nthread 'a' (7) panicked at a.rs:1:\nwrong\n\nstack backtrace:\n 0: main").split()
    ['panicked', 'at', 'a.rs:1:', 'wrong']
    """
    panic = re.search(r"panicked at .*?(?=^stack backtrace:|^note: run with|\Z)", output, re.DOTALL | re.MULTILINE)
    lines = [line for line in (panic[0] if panic else output).splitlines() if line.strip()]
    return "".join(f"\n        {it[:CAUSE_WIDTH]}" for it in (lines[:CAUSE_LINES] if panic else lines[-CAUSE_LINES:]))


def parse(report: str) -> list[Test]:
    r"""Reads a JUnit report of nextest.

    >>> for test in parse('''<testsuites><testsuite>
    ...     <testcase classname="a" name="b" time="1.5"><system-err>\uffff\nNOT TRIED: no root</system-err></testcase>
    ...     <testcase classname="a" name="c" time="2"><failure type="test timeout"/></testcase>
    ...     </testsuite></testsuites>'''): print(*test[:-1], test.cause.split())
    a b 1.5 False ['no root'] []
    a c 2.0 True [] ['test', 'timeout']
    """
    tests = []
    # Tests can print characters that XML does not allow.
    for case in ElementTree.fromstring(re.sub("[\0-\x08\x0b-\x1f\ufffe\uffff]", "", report)).iter("testcase"):
        failures = [child.get("type", "") for child in case if child.tag in ("failure", "error")]
        cause = cause_of("\n".join([case.findtext("system-err", ""), *failures])) if failures else ""
        reasons = sorted(set(re.findall("NOT TRIED: (.*)", "\n".join(case.itertext()))))
        seconds = float(case.attrib["time"])
        tests.append(Test(case.attrib["classname"], case.attrib["name"], seconds, bool(failures), reasons, cause))
    return tests


def run(arguments: list[str], report: Path) -> list[Test]:
    """Runs nextest. Exits if the build fails, no test is selected, or the run is interrupted."""
    report.unlink(missing_ok=True)
    code = subprocess.run(["cargo", "nextest", "run", *arguments], check=False).returncode
    if code not in (0, TESTS_FAILED) or not report.exists():
        sys.exit(code)
    tests = parse(report.read_text(errors="replace"))
    if code and not any(test.failed for test in tests):
        sys.exit(code)
    return tests


def run_doctests() -> tuple[bool, str]:
    """Returns whether the tests of the documentation have passed, and their output."""
    # A file, because processes that outlive their test would keep a pipe open.
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        done = subprocess.run(DOCTESTS, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=False)
        log.seek(0)
        return done.returncode == 0, log.read()


def section(title: str, lines: list[str]) -> str:
    return "\n    ".join([f"{title}: {len(lines)}", *lines]) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__, allow_abbrev=False)
    parser.add_argument("-p", "--package", action="append", default=[], help="default: the whole workspace")
    parser.add_argument("-E", "--filterset", action="append", default=[], help="selects tests by an expression")
    parser.add_argument("-P", "--profile", default="default", help="a profile of .config/nextest.toml")
    parser.add_argument("--built", type=Path, help="builds nothing: runs the executables that bare.py has listed here")
    options, others = parser.parse_known_args()
    # With test-features, dependencies have the features that they have in the workspace, and are not compiled again.
    packages = [f"--package={name}" for name in [*options.package, "test-features"]]
    build = ["--locked", *(packages if options.package else ["--workspace"])]
    if options.built:
        if options.package:
            parser.error("--package would need a build: use -E 'package(NAME)'")
        build = [f"--binaries-metadata={options.built}/binaries.json", f"--cargo-metadata={options.built}/cargo.json"]
        os.environ["TEPUI_TEST_BUILT"] = "1"
    common = [f"--profile={options.profile}", *build]
    common += [word for word in others if word not in ("--workspace", "--locked")]
    results = ROOT / "target/nextest" / options.profile
    report, is_complete = results / "junit.xml", not sys.argv[1:]

    os.chdir(ROOT)
    os.environ["PATH"] = f"{ROOT}/target/tools/bin:{os.environ['PATH']}"
    os.environ.setdefault("NEXTEST_TEST_THREADS", str(len(os.sched_getaffinity(0)) + WAITING_TESTS))
    if not options.built:
        subprocess.run([".ci/tools", "nextest"], check=True)
    ignored = []
    if is_complete:
        subprocess.run(["cargo", "test", "--workspace", "--locked", "--no-run"], check=True)
        os.environ["TEPUI_TEST_BUILT"] = "1"
        listing = ["cargo", "nextest", "list", "--run-ignored=only", "--message-format=oneline", *common]
        ignored = subprocess.check_output(listing, text=True).splitlines()
    with ThreadPoolExecutor() as pool:
        doctests = pool.submit(run_doctests) if is_complete else None
        tests = run([*(f"--filterset={it}" for it in options.filterset), *common], report)
    tests.sort(key=lambda test: -test.seconds)
    (results / "durations.tsv").write_text("".join(f"{it.seconds:.3f}\t{it.program}\t{it.name}\n" for it in tests))

    flaky: list[str] = []
    broken: list[str] = []
    if doctests:
        passed, output = doctests.result()
        print(output, flush=True)
        if not passed:
            (flaky if all(run_doctests()[0] for _ in range(2)) else broken).append("the tests of the documentation")
    failed = [test for test in tests if test.failed]
    # With these options, nextest has not run the remaining tests, so a repetition must not turn the result.
    has_stopped = any(word.startswith(("--fail-fast", "--ff", "--max-fail")) for word in others)
    for test in failed:
        alone = [f"--filterset=binary_id(={test.program}) & test(={test.name})", *common]
        repeats = (not run(alone, report)[0].failed for _ in range(2))
        is_flaky = len(failed) <= MOST_REPEATED and not has_stopped and all(repeats)
        (flaky if is_flaky else broken).append(f"{test}{test.cause}")

    skipped = [f"{test}: {'; '.join(test.not_tried)}" for test in tests if test.not_tried and not test.failed]
    summary = (
        section("Slowest tests", [f"{test.seconds:6.1f} s  {test}" for test in tests[:20]])
        + f"All durations: {results.relative_to(ROOT)}/durations.tsv\n"
        + section("NOT TRIED, wholly or in part", sorted(skipped))
        + (section("IGNORED by their attribute", ignored) if ignored else "")
        + section("FLAKY (failed, and then passed twice alone)", flaky)
        + section("FAILED", broken)
        + f"{len(tests)} tests run: {len(tests) - len(failed) - len(skipped)} passed, {len(skipped)} not tried, "
        + f"{len(flaky)} flaky, {len(broken)} failed\n"
    )
    (results / "summary.txt").write_text(summary)
    print(f"\n{summary}", end="")
    sys.exit(1 if broken else 0)


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
