#!/usr/bin/env python3
"""Measures how long builds take, and how large their executables are. Downloads are not included.

Each line has a commit, the name of a figure and its value, separated by tabs. Uncommitted changes are not measured.
"""
import argparse
import os
import re
import resource
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# Without the build settings of the current user, which a new user would not have.
SETTINGS = ("CARGO_PROFILE", "CARGO_INCREMENTAL", "CARGO_TARGET", "RUSTC_", "RUSTFLAGS")
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(SETTINGS)}

Figures = Iterator[tuple[str, float]]


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def cargo(folder: Path, *arguments: str) -> tuple[float, float]:
    """Returns the elapsed time and the CPU time of a command, in seconds."""
    began, before = time.monotonic(), resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(["cargo", "--quiet", *arguments], cwd=folder, env=ENVIRONMENT, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.monotonic() - began, after.ru_utime - before.ru_utime + after.ru_stime - before.ru_stime


def block(page: str, text: str) -> str:
    """Returns the first block of code in a page that contains `text`."""
    blocks: list[str] = re.findall(r"^```\S+\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    return next(it for it in blocks if text in it)


def create_bank(folder: Path, commit: str, profiles: str, features: list[str]) -> None:
    """Creates the README's bank, with the versions of dependencies that the commit has locked."""
    (folder / "src").mkdir()
    (folder / "src/main.rs").write_text(block("README.md", 'App::new("bank")'))
    (folder / "Cargo.lock").write_text(git("show", f"{commit}:Cargo.lock"))
    (folder / "Cargo.toml").write_text(
        '[package]\nname = "bank"\nedition = "2024"\n\n[dependencies]\n'
        f'durable = {{ git = "{ROOT.as_uri()}", rev = "{commit}", features = {features} }}\n'
        f'serde = {{ version = "1", features = ["derive"] }}\n\n{profiles}'
    )
    cargo(folder, "fetch")


def bank(folder: Path, commit: str, profiles: str) -> Figures:
    create_bank(folder, commit, profiles, [])
    yield from zip(["bank, s", "bank, CPU s"], cargo(folder, "build"))
    yield "bank, executable MB", (folder / "target/debug/bank").stat().st_size / 1e6
    source, times = folder / "src/main.rs", []
    original = source.read_text()
    method = "impl Account {\npub fn reset(&mut self, to: u32) -> u64 { std::mem::replace(&mut self.total, to.into()) }"
    for _ in range(3):
        source.write_text(original.replace("impl Account {", method))
        times.append(cargo(folder, "build")[0])
        source.write_text(original)
        cargo(folder, "build")
    yield "bank after adding a method, s", statistics.median(times)


def optimized(folder: Path, commit: str, profiles: str) -> Figures:
    create_bank(folder, commit, profiles, ["postgres"])
    yield from zip(["optimized bank, s", "optimized bank, CPU s"], cargo(folder, "build", "--release"))
    executable = folder / "target/release/bank"
    yield "optimized bank, executable MB", executable.stat().st_size / 1e6
    # The column `text` has the code, the constants and the tables for unwinding.
    yield "optimized bank, code MB", int(subprocess.check_output(["size", executable]).splitlines()[1].split()[0]) / 1e6


def demo(folder: Path, commit: str, _profiles: str) -> Figures:
    git("clone", "--quiet", "--no-checkout", ".", str(folder))
    git("-C", str(folder), "checkout", "--quiet", commit)
    cargo(folder, "fetch")
    yield from zip(["demo, s", "demo, CPU s"], cargo(folder, "run", "--", "demo"))


BUILDS: dict[str, Callable[[Path, str, str], Figures]] = {"bank": bank, "optimized": optimized, "demo": demo}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", choices=BUILDS, help="the README's bank; that with PostgreSQL and --release; the demo")
    parser.add_argument("commits", nargs="*", default=["HEAD"], metavar="COMMIT", help="default: HEAD")
    parser.add_argument("--tutorial", action="store_true", help="build the bank with the first tutorial's profiles")
    options = parser.parse_args()
    if options.tutorial and options.build == "demo":
        parser.error("the demo has the profiles of this repository: remove --tutorial")
    if options.build == "optimized" and not shutil.which("size"):
        parser.error("the program `size` is missing: install binutils")
    profiles = block("docs/TUTORIAL-ACTORS.md", "[profile.") if options.tutorial else ""
    for commit in options.commits:
        with tempfile.TemporaryDirectory() as folder:
            for name, value in BUILDS[options.build](Path(folder), git("rev-parse", commit).strip(), profiles):
                print(f"{commit}\t{name}\t{value:.2f}", flush=True)


if __name__ == "__main__":
    main()
