#!/usr/bin/env python3
"""Selects the tests that a change can affect most, for `.ci/run quick`.

    .ci/affected.py tests [COMMIT]      prints arguments for .ci/test.py, one per line; nothing if no crate has changed
    .ci/affected.py left-out [COMMIT]   lists the other tests that the change can affect

The change is the difference between the working tree and COMMIT. The default is the commit at which the branch has left
its upstream or `main`. If nothing has changed since then, the change is the last commit.
"""
import json
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# Crates that have many of their tests in another crate.
ALSO_TESTED_BY = {
    "entities": ["durable"],
    "libproc-macros": ["libproc", "durable"],
    "paxos": ["replog"],
    "containers": ["agent"],
    "executor": ["agent"],
    "dns-message": ["forwarder"],
    "cluster-api": ["api"],
}
END_TO_END = "package(tepui) & kind(test)"


def git(*words: str, check: bool = True) -> list[str]:
    done = subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True, check=False)
    if check and done.returncode:
        sys.exit(done.stderr.strip())
    return done.stdout.splitlines()


def changed_files(commit: str | None) -> list[str]:
    if commit:
        new = git("ls-files", "--others", "--exclude-standard")
        return git("diff", "--name-only", "--no-renames", commit, "--") + new
    bases = [it for branch in ("@{upstream}", "main") for it in git("merge-base", "HEAD", branch, check=False)]
    return changed_files([*bases, "HEAD"][0]) or changed_files("HEAD~")


def owner(file: str, folders: dict[Path, str]) -> str | None:
    """Returns the innermost crate that contains a file.

    >>> [owner(file, {Path("a"): "outer", Path("a/b"): "inner"}) for file in ["a/b/c.rs", "a/bc.rs", "README.md"]]
    ['inner', 'outer', None]
    """
    return next((folders[folder] for folder in Path(file).parents if folder in folders), None)


def with_dependents(crates: set[str], dependencies: dict[str, set[str]]) -> set[str]:
    """Returns crates, and those that use them directly or indirectly.

    >>> sorted(with_dependents({"a"}, {"a": {"d"}, "b": {"a"}, "c": {"b"}, "d": set()}))
    ['a', 'b', 'c']
    """
    more = {name for name, used in dependencies.items() if used & crates} - crates
    return with_dependents(crates | more, dependencies) if more else crates


def end_to_end_filter(file: str) -> str | None:
    """Returns the filter for the end-to-end tests of a file. None: it is not part of them.

    >>> end_to_end_filter("frameworks/tepui/tests/it/console/mod.rs"), end_to_end_filter("frameworks/tepui/src/a.rs")
    ('binary_id(tepui::it) & test(/^console::/)', None)
    """
    found = re.fullmatch(r"frameworks/tepui/tests/(it|faults|operating)/(.+?)(/mod)?\.rs", file)
    return f"binary_id(tepui::{found[1]}) & test(/^{found[2].replace('/', '::')}::/)" if found else None


def main() -> None:
    if sys.argv[1:2] not in (["tests"], ["left-out"]) or sys.argv[3:]:
        sys.exit(__doc__)
    files = changed_files(sys.argv[2] if sys.argv[2:] else None)
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT)
    packages = json.loads(metadata)["packages"]
    folders = {Path(it["manifest_path"]).parent.relative_to(ROOT): it["name"] for it in packages}
    changed = {crate for file in files if (crate := owner(file, folders))}
    has_tests = {it["name"] for it in packages if any(target["test"] for target in it["targets"])}
    tested = changed.union(*(ALSO_TESTED_BY.get(crate, []) for crate in changed)) & has_tests
    if sys.argv[1] == "tests":
        if tested:
            filters = [f"not ({END_TO_END})", *filter(None, map(end_to_end_filter, files))]
            print(*(f"--package={it}" for it in sorted(tested)), *(f"--filterset={it}" for it in filters), sep="\n")
        return
    linked = {it["name"]: {used["name"] for used in it["dependencies"] if used["kind"] != "dev"} for it in packages}
    rebuilt = with_dependents(changed, linked)
    affected = {it["name"] for it in packages if any(used["name"] in rebuilt for used in it["dependencies"])}
    print(f"Tested: {', '.join(sorted(tested)) or 'no crate'}\nLeft out:")
    if untested := (affected & has_tests) - tested:
        print(f"    the tests of dependent crates, and their lints: {', '.join(sorted(untested))}")
    if outside := [file for file in files if not owner(file, folders)]:
        print(f"    the tests that depend on changed files outside of crates: {', '.join(outside)}")
    print("    the end-to-end tests of tepui, except those in changed files")


if __name__ == "__main__":
    main()
