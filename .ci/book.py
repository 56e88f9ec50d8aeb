#!/usr/bin/env python3
"""Builds the pages of docs/SUMMARY.md as a site in target/book/html, and fails if a link or an anchor is dead.

Links are checked in the repository and in the site. Those to other sites are not, so no network is needed.
Each page must also be readable in the repository: it has a title, and no lines that only rustdoc hides.
Requires mdBook and lychee, which .ci/tools installs.
"""
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
BOOK = ROOT / "target/book"
GUIDES = [Path("libproc/src/guide"), Path("libproc/durable/src/guide"), Path("frameworks/sdk/src/guide")]
# Pages outside a guide that rustdoc shows with the links of that guide.
FRONT_PAGES = {Path("libproc/durable/src/guide"): [Path("libproc/durable/README.md")]}
# The text of a link can contain code with brackets, such as `#[tokio::main]`.
TEXT = r"\[((?:[^\[\]`]|`[^`]*`)*)\]"
LINK = re.compile(TEXT + r"\(([^()\s]+)\)")
# Matches inline links and code too, so that their brackets are not taken for references.
REFERENCE = re.compile(TEXT + r"(?:\[([^\[\]]+)\]|(\())?|`[^`]*`")
DEFINITION = re.compile(r"^\[(.+)\]: (\S+)\n", re.MULTILINE)
CODE_BLOCK = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)
CHECK_LINKS = ["lychee", "--offline", "--include-fragments", "--no-progress"]


def with_inline_links(text: str) -> str:
    r"""Replaces reference links by inline links. The target of one without a definition is empty.

    >>> with_inline_links("[a][b] [`C`] [`d`](e) `[f][g]` [h] [`I`]\n[b]: b.md\n[`C`]: c.rs\n")
    '[a](b.md) [`C`](c.rs) [`d`](e) `[f][g]` [h] [`I`]()\n'
    """
    def link(found: re.Match[str]) -> str:
        label = found[2] or found[1]
        is_reference = label and not found[3] and (found[2] or label in targets or re.fullmatch("`[^`]*`", label))
        return f"[{found[1]}]({targets.get(label, '')})" if is_reference else found[0]

    parts = CODE_BLOCK.split(text)
    targets = dict(DEFINITION.findall("".join(parts[0::2])))
    parts[0::2] = [REFERENCE.sub(link, DEFINITION.sub("", prose)) for prose in parts[0::2]]
    return "".join(parts)


def repository_faults(text: str) -> Iterator[str]:
    r"""Yields the faults that a reader of the repository would see, and that lychee does not report.

    >>> print(*repository_faults("[a](crate::A) [b][c]\n```\n# use x;\n```\n```sh\n# comment\n```"), sep="\n")
    has no title: begin it with `# Title`
    links [a] only in rustdoc: define a relative link at the end of the page
    links [b] only in rustdoc: define a relative link at the end of the page
    has the hidden line `# use x;`: make it part of the example
    """
    parts = CODE_BLOCK.split(with_inline_links(text))
    if not re.match(r"(<!--.*-->\s*)?# ", text):
        yield "has no title: begin it with `# Title`"
    for name in re.findall(TEXT + r"\((?:\w+::[^()]*)?\)", "".join(parts[0::2])):
        yield f"links [{name}] only in rustdoc: define a relative link at the end of the page"
    for code in (it for it in parts[1::2] if re.match(r"```(\n|rust|no_run|ignore|should_panic|compile_fail)", it)):
        if hidden := re.search(r"^ *#( .*)?$", code, re.MULTILINE):
            yield f"has the hidden line `{hidden[0]}`: make it part of the example"


def rustdoc_faults(guide: Path) -> Iterator[str]:
    """Yields the links of a guide that its links.txt does not replace. They would be dead in rustdoc."""
    links = guide / "links.txt"
    replaced, used = dict(DEFINITION.findall(links.read_text())), set()
    for page in [*sorted(guide.glob("*.md")), *FRONT_PAGES.get(guide, [])]:
        prose = CODE_BLOCK.sub("", page.read_text())
        used |= {label for label, _ in DEFINITION.findall(prose)}
        for _, target in LINK.findall(prose):
            if not target.startswith(("#", "https://")):
                yield f"{page} has an inline link to {target}: write [text][label], and define the label"
    yield from (f"{links} lacks a line: add [{it}]: crate::…" for it in sorted(used - set(replaced)))
    yield from (f"{links} defines [{it}], which no page does: remove it" for it in sorted(set(replaced) - used))


def copy_page(page: Path, pages: set[Path]) -> None:
    """Copies a page and its pictures to the sources of the site. Links to other files of the repository become text."""
    def link(found: re.Match[str]) -> str:
        target = Path(os.path.normpath(page.parent / found[2].partition("#")[0]))
        if found[2].startswith("#") or target in pages or not (ROOT / target).exists():
            return found[0]
        if target.suffix not in (".png", ".svg"):
            return found[1]
        shutil.copy(ROOT / target, in_site(target))
        return found[0]

    parts = CODE_BLOCK.split(with_inline_links((ROOT / page).read_text()))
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
    # texts/ contains sample data.
    listing = ["git", "ls-files", "*.md", ":!frameworks/examples/texts"]
    run(*CHECK_LINKS, *subprocess.check_output(listing, text=True).splitlines())

    summary = LINK.sub(lambda found: f"[{found[1]}]({os.path.normpath('docs/' + found[2])})", Path("docs/SUMMARY.md").read_text())
    pages = {Path(page) for _, page in LINK.findall(summary)}
    missing = {*Path("docs").glob("*.md"), *(page for guide in GUIDES for page in guide.glob("*.md"))} - {*pages, Path("docs/SUMMARY.md")}
    if missing:
        sys.exit(f"docs/SUMMARY.md does not list {', '.join(sorted(map(str, missing)))}: add a line for each")
    faults = [f"{page} {fault}" for page in sorted(pages) for fault in repository_faults(page.read_text())]
    faults += [fault for guide in GUIDES for fault in rustdoc_faults(guide)]
    if faults:
        sys.exit("\n".join(faults))

    shutil.rmtree(BOOK, ignore_errors=True)
    for page in pages:
        copy_page(page, pages)
    in_site(Path("SUMMARY.md")).write_text(summary)
    shutil.copy(".ci/book.toml", BOOK)
    run("mdbook", "build", "--dest-dir", BOOK / "html", BOOK)
    run(*CHECK_LINKS, *(BOOK / "html" / page.with_suffix(".html") for page in pages))


if __name__ == "__main__":
    main()
