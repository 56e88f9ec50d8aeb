#!/usr/bin/env python3
"""Fails if the programs link a dependency whose licence is not accepted in frameworks/tepui/package/licences/about.toml."""
import os
import re
import subprocess
import sys
import tomllib

PROGRAMS = ["tepui", "benches", "java"]


def permitted(expression: str, accepted: set[str]) -> bool:
    """Evaluates an SPDX expression.

    >>> permitted("(MIT OR GPL-3.0) AND Zlib", {"MIT", "Zlib"}), permitted("MIT AND GPL-3.0", {"MIT"})
    (True, False)
    >>> permitted("MIT/Apache-2.0", {"MIT"}), permitted("", {"MIT"})
    (True, False)
    """
    terms = re.split(r"(\(|\)|\bAND\b|\bOR\b|/)", expression)
    words = {"(": "(", ")": ")", "AND": "and", "OR": "or", "/": "or"}
    # `+` allows later versions, so the named one is enough.
    values = [words.get(term) or str(term.strip().removesuffix("+") in accepted) for term in terms if term.strip()]
    return bool(values) and eval(" ".join(values))  # only parentheses, operators, True and False


def main() -> None:
    os.chdir(os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
    with open("frameworks/tepui/package/licences/about.toml", "rb") as file:
        accepted = set(tomllib.load(file)["accepted"])
    packages = [option for program in PROGRAMS for option in ("--package", program)]
    crates = subprocess.run(
        ["cargo", "tree", "--locked", *packages, "--edges", "normal,no-proc-macro", "--prefix", "none", "--format", "{p}\t{l}"],
        stdout=subprocess.PIPE, text=True, check=True).stdout
    refused = {line.removesuffix(" (*)") for line in crates.splitlines()
               if line and not permitted(line.removesuffix(" (*)").partition("\t")[2], accepted)}
    if refused:
        sys.exit("\n    ".join(["These licences have not been accepted in frameworks/tepui/package/licences/about.toml:",
                                *sorted(refused)]))


if __name__ == "__main__":
    main()
