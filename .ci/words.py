#!/usr/bin/env python3
"""Counts the words of the manual and of libproc's guide as `wc -w` does, and fails if one exceeds its budget."""
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# Name, pages and maximum number of words: about three hours of reading, and one.
BUDGETS = [
    ("the manual", [ROOT / "README.md", *ROOT.glob("docs/*.md")], 40_000),
    ("the guide of libproc", [*ROOT.glob("libproc/src/guide/*.md")], 15_000),
]


def words(page: str) -> int:
    """Returns the number of hand-written words in a page.

    >>> words("# Two words"), words("<!-- Generated from the program. --> # Commands")
    (3, 0)
    """
    return 0 if page.startswith("<!-- Generated") else len(page.split())


def main() -> None:
    for name, pages, budget in BUDGETS:
        counts = {page: words(page.read_text()) for page in pages}
        total = sum(counts.values())
        print(f"{name}: {total} of {budget} words")
        if total > budget:
            for page, count in sorted(counts.items(), key=lambda item: -item[1]):
                print(f"{count:6} {page.relative_to(ROOT)}")
            sys.exit(f"{name} is {total - budget} words too long: shorten a page")


if __name__ == "__main__":
    main()
