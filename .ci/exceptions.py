#!/usr/bin/env python3
"""Checks two rules for Rust code, whose exceptions in exceptions.tsv may only shrink.

- The error of a message is a type with a code, not a `String`, so that programs need not read sentences.
- A line has at most 120 columns.

    .ci/exceptions.py           fails for a new exception, and for a listed one that is no longer needed
    .ci/exceptions.py shrink    removes those that are no longer needed; it never adds one
"""
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
LIST = ROOT / ".ci/exceptions.tsv"
COLUMNS = 120
ADVICE = {
    "string error": "answer with an error type that has a code",
    "long lines": f"break the lines that have more than {COLUMNS} columns",
}

# A rule and a place, with the number of times that the place breaks the rule.
Exceptions = Counter[tuple[str, str]]


def string_errors(source: str) -> list[str]:
    """Returns the messages of a file whose answer contains a `Result` with a `String` as its error.

    >>> string_errors('message A { id: [u8; 4] }\\n -> Result<Vec<u8>, String>; message B {} -> Result<(), Refused>;')
    ['A']
    >>> string_errors('message A {}; message B {} -> Result<Result<u8, String>, Refused>; // message C {} -> D;')
    ['B']
    >>> string_errors('message A {} -> Result<Map<u8, String>, Refused>; message B {} -> Result<String, Refused>;')
    []
    """
    code = re.sub(r"//.*", "", source)
    messages = re.findall(r"\bmessage (\w+)\s*(?:\{[^{}]*\}|\([^;{}]*\))?\s*->([^;]*);", code)
    return [name for name, answer in messages if has_string_error("".join(answer.split()))]


def has_string_error(answer: str) -> bool:
    generics: list[str] = []
    for token in re.findall(r"\w*<|,String,?>|>", answer):
        if token.endswith("<"):
            generics.append(token)
        elif generics and generics.pop() == "Result<" and token != ">":
            return True
    return False


def find() -> Exceptions:
    listing = subprocess.run(["git", "ls-files", "*.rs"], cwd=ROOT, check=True, capture_output=True, text=True)
    found: Exceptions = Counter()
    for file in listing.stdout.splitlines():
        source = (ROOT / file).read_text()
        # By crate, so that code can move between its files.
        crate = re.split(r"/(?:src|tests|examples)/", file)[0]
        found["long lines", crate] += sum(len(line) > COLUMNS for line in source.splitlines())
        if "/src/" in file and not file.endswith("tests.rs"):
            product = source.split("#[cfg(test)]\nmod tests")[0]
            found.update(("string error", f"{crate} {name}") for name in string_errors(product))
    return +found


def main() -> None:
    rows = (line.split("\t") for line in LIST.read_text().splitlines())
    listed: Exceptions = Counter({(rule, place): int(count) for rule, place, count in rows})
    found = find()
    if sys.argv[1:] == ["shrink"]:
        listed &= found
        LIST.write_text("".join(f"{rule}\t{place}\t{count}\n" for (rule, place), count in sorted(listed.items())))
    elif sys.argv[1:]:
        sys.exit(__doc__)
    new = found - listed
    failures = [f"{place}: {count} more than listed: {ADVICE[rule]}" for (rule, place), count in new.items()]
    if listed - found:
        failures.append("some exceptions are no longer needed: run .ci/exceptions.py shrink")
    if failures:
        sys.exit("\n".join(failures))
    print(f"{listed.total()} exceptions, and no new one")


if __name__ == "__main__":
    main()
