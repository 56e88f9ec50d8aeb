#!/usr/bin/env python3
"""Compares the rates of several builds of the bank with those of the first one.

The builds take turns in `tepui bench bank`, so that changes in the machine's speed affect all of them alike. Each line
has a row of the benchmark and, for each further build, the geometric mean of its ratios with the standard error.
All other options, such as --systems and --seconds, are passed to the benchmark.
"""
import argparse
import json
import math
import random
import statistics
import subprocess
from collections import defaultdict

# The names of the systems in the JSON of the benchmark.
SYSTEMS = {"file": "file", "postgres": "postgres", "tepui": "deployed"}


def measure(tepui: str, bank: str, options: list[str]) -> dict[str, float]:
    """Runs one round, and returns the requests per second of each row."""
    command = [tepui, "bench", "bank", "--rounds=1", "--json", f"--bank={bank}", *options]
    rates: dict[str, float] = {}
    for case in json.loads(subprocess.check_output(command))["requests"]:
        load = f"{case['workload']}{' with keys' if case['once'] else ''}, {case['connections']} at once"
        rates |= {f"{system}: {load}": case[field]["per_second"] for field, system in SYSTEMS.items() if field in case}
    return rates


def ratio(rates: list[float], bases: list[float]) -> str:
    logarithms = [math.log(rate / base) for rate, base in zip(rates, bases, strict=True)]
    mean = math.exp(statistics.mean(logarithms))
    return f"{mean:.3f} ± {mean * statistics.stdev(logarithms) / math.sqrt(len(logarithms)):.3f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--banks", nargs="+", required=True, metavar="FILE", help="the builds, at least two")
    parser.add_argument("--tepui", default="tepui", metavar="FILE", help="default: the one on the PATH")
    parser.add_argument("--rounds", type=int, default=10, help="at least two [default: 10]")
    parser.add_argument("--systems", default=",".join(SYSTEMS.values()), help="default: %(default)s")
    own, options = parser.parse_known_args()
    if len(own.banks) < 2 or own.rounds < 2:
        parser.error("a comparison needs at least two banks and two rounds")
    rows: dict[str, list[list[float]]] = defaultdict(lambda: [[] for _ in own.banks])
    for _ in range(own.rounds):
        for index, bank in random.sample(list(enumerate(own.banks)), len(own.banks)):
            for row, rate in measure(own.tepui, bank, [f"--systems={own.systems}", *options]).items():
                rows[row][index].append(rate)
    for row, (bases, *others) in sorted(rows.items()):
        print(row, *(ratio(rates, bases) for rates in others), sep="\t")


if __name__ == "__main__":
    main()
