#!/usr/bin/env python3
"""Counts the words of the hand-written manual as `wc -w` does, and fails if they exceed the budget."""
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# Maximum number of words in README.md and docs/: about three hours of reading.
BUDGET = 40_000


def words(page: str) -> int:
    """Returns the number of hand-written words in a page.

    >>> words("# Two words"), words("<!-- Generated from the program. --> # Commands")
    (3, 0)
    """
    return 0 if page.startswith("<!-- Generated") else len(page.split())


def main() -> None:
    counts = {page: words(page.read_text()) for page in [ROOT / "README.md", *ROOT.glob("docs/*.md")]}
    total = sum(counts.values())
    print(f"{total} of {BUDGET} words")
    if total > BUDGET:
        for page, count in sorted(counts.items(), key=lambda item: -item[1]):
            print(f"{count:6} {page.relative_to(ROOT)}")
        sys.exit(f"the manual is {total - BUDGET} words too long: shorten a page")


if __name__ == "__main__":
    main()
