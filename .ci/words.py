#!/usr/bin/env python3
"""Counts the words of all hand-written Markdown in git as `wc -w` does, and fails if they exceed the budget."""
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# Maximum number of words in all pages. They share one budget, so that moving text saves nothing.
BUDGET = 78_000
# Maximum number of words in the first page, which should take under five minutes to read.
README_MAX = 900


def words(page: str) -> int:
    """Returns the number of hand-written words in a page.

    >>> words("# Two words"), words("<!-- Generated from the program. --> # Commands")
    (3, 0)
    """
    return 0 if page.startswith("<!-- Generated") else len(page.split())


def main() -> None:
    tracked = subprocess.check_output(["git", "ls-files", "-z", "*.md"], cwd=ROOT, text=True).split("\0")
    # Git also lists a deleted page until its deletion is staged.
    counts = {page: words((ROOT / page).read_text()) for page in tracked if (ROOT / page).is_file()}
    total, readme = sum(counts.values()), counts["README.md"]
    print(f"all pages: {total} of {BUDGET} words; README.md: {readme} of {README_MAX}")
    if readme > README_MAX:
        sys.exit(f"README.md is {readme - README_MAX} words too long: shorten it")
    if total > BUDGET:
        for page, count in sorted(counts.items(), key=lambda item: -item[1]):
            print(f"{count:6} {page}")
        sys.exit(f"the pages are {total - BUDGET} words too long: shorten one")


if __name__ == "__main__":
    main()
