#!/usr/bin/env python3
"""Builds the pages of docs/SUMMARY.md as a site in target/book/html, and fails if a link or an anchor is dead.

Links are checked in the repository and in the site. Those to other sites are not, so no network is needed.
Requires mdBook and lychee, which .ci/tools installs.
"""
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
BOOK = ROOT / "target/book"
GUIDES = [Path("libproc/src/guide"), Path("libproc/durable/src/guide")]
# The text of a link can contain code with brackets, such as `#[tokio::main]`.
LINK = re.compile(r"\[((?:[^\[\]`]|`[^`]*`)*)\]\(([^()\s]+)\)")
CODE_BLOCK = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)
CHECK_LINKS = ["lychee", "--offline", "--include-fragments", "--no-progress"]


def from_rustdoc(title: str, text: str) -> str:
    r"""Converts a chapter of the guide. Links to items of the API become text.

    >>> from_rustdoc("A", "# B\n[c](crate::guide::asking#d), [`Node`](crate::Node)\n```no_run\n# use x;\n```\n")
    '# A\n\n## B\n[c](asking.md#d), `Node`\n```rust,no_run\n# use x;\n```\n'
    """
    def link(found: re.Match[str]) -> str:
        chapter = re.fullmatch(r"(?:crate::guide|super)::(\w+)(#.*)?", found[2])
        if chapter:
            return f"[{found[1]}]({chapter[1]}.md{chapter[2] or ''})"
        return found[1] if found[2].startswith("crate::") else found[0]

    parts = CODE_BLOCK.split(text)
    parts[0::2] = [LINK.sub(link, re.sub(r"^(#+ )", r"#\1", prose, flags=re.MULTILINE)) for prose in parts[0::2]]
    parts[1::2] = [re.sub(r"\A```(no_run|)\n", r"```rust,\1\n", code) for code in parts[1::2]]
    return f"# {title}\n\n" + "".join(parts)


def copy_page(page: Path, title: str, pages: set[Path]) -> None:
    """Copies a page and its pictures to the sources of the site. Links to other files of the repository become text."""
    def link(found: re.Match[str]) -> str:
        target = Path(os.path.normpath(page.parent / found[2].partition("#")[0]))
        if found[2].startswith("#") or target in pages or not (ROOT / target).exists():
            return found[0]
        if target.suffix not in (".png", ".svg"):
            return found[1]
        shutil.copy(ROOT / target, in_site(target))
        return found[0]

    text = (ROOT / page).read_text()
    parts = CODE_BLOCK.split(from_rustdoc(title, text) if page.parent in GUIDES else text)
    parts[0::2] = [LINK.sub(link, prose) for prose in parts[0::2]]
    in_site(page).write_text("".join(parts))


def in_site(file: Path) -> Path:
    """Returns the path of a file in the sources of the site, and creates its directory."""
    path = BOOK / "src" / file
    path.parent.mkdir(parents=True, exist_ok=True)
    return path


def run(*command: str | Path) -> None:
    """Runs a tool, and exits if it fails."""
    if not shutil.which(command[0]):
        sys.exit(f"{command[0]} is missing: .ci/tools installs it")
    if subprocess.run(command, check=False).returncode != 0:
        sys.exit(f"{command[0]} failed")


def main() -> None:
    os.chdir(ROOT)
    os.environ["PATH"] = f"{ROOT}/target/tools/bin:{os.environ['PATH']}"
    # The guide has the links of rustdoc, so it is only checked in the site. texts/ contains sample data.
    listing = ["git", "ls-files", "*.md", *(f":!{guide}" for guide in GUIDES), ":!frameworks/examples/texts"]
    run(*CHECK_LINKS, *subprocess.check_output(listing, text=True).splitlines())

    summary = LINK.sub(lambda found: f"[{found[1]}]({os.path.normpath('docs/' + found[2])})", Path("docs/SUMMARY.md").read_text())
    titles = {Path(page): title for title, page in LINK.findall(summary)}
    missing = {*Path("docs").glob("*.md"), *(page for guide in GUIDES for page in guide.glob("*.md"))} - {*titles, Path("docs/SUMMARY.md")}
    if missing:
        sys.exit(f"docs/SUMMARY.md does not list {', '.join(sorted(map(str, missing)))}: add a line for each")

    shutil.rmtree(BOOK, ignore_errors=True)
    for page, title in titles.items():
        copy_page(page, title, set(titles))
    in_site(Path("SUMMARY.md")).write_text(summary)
    shutil.copy(".ci/book.toml", BOOK)
    run("mdbook", "build", "--dest-dir", BOOK / "html", BOOK)
    run(*CHECK_LINKS, *(BOOK / "html" / page.with_suffix(".html") for page in titles))


if __name__ == "__main__":
    main()
