#!/usr/bin/env python3
"""Fails if the machine code of the README's bank exceeds the size in .ci/size.tsv by more than 3 %.

Builds the last commit with PostgreSQL and Cargo's default release profile, which takes about eight minutes on two cores.
"""
import argparse
import platform
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
TABLE = ROOT / ".ci/size.tsv"


def problem(megabytes: float, record: str) -> str | None:
    r"""Compares a size with the recorded size and its reason.

    >>> problem(20.5, "20.0\ta new store\n")
    >>> problem(20.7, "20.0\ta new store\n")
    'the bank has grown from 20.0 to 20.7 MB: reduce it, or run `.ci/size.py --record REASON`'
    >>> problem(20.0, "20.0\t \n")
    'the recorded size has no reason: run `.ci/size.py --record REASON`'
    """
    recorded, _, reason = record.partition("\t")
    if not reason.strip():
        return "the recorded size has no reason: run `.ci/size.py --record REASON`"
    if megabytes > float(recorded) * 1.03:
        return f"the bank has grown from {recorded} to {megabytes} MB: reduce it, or run `.ci/size.py --record REASON`"
    return None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", metavar="REASON", help="store the current size, with the cause of its change")
    reason = parser.parse_args().record
    if platform.machine() != "x86_64":
        sys.exit("the recorded size is for x86_64: run this check on such a machine")
    figures = subprocess.check_output([ROOT / "benches/builds.py", "optimized"], text=True)
    print(figures, end="")
    megabytes = float(figures.split("code MB\t")[1].split()[0])
    if reason is not None:
        TABLE.write_text(f"{megabytes}\t{reason}\n")
    sys.exit(problem(megabytes, TABLE.read_text()))


if __name__ == "__main__":
    main()
