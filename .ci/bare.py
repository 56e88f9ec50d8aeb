#!/usr/bin/env python3
"""Runs the tests as on a fresh machine, first as root and then as an ordinary user. Needs root and Debian.

    .ci/bare.py               all tests, except those of the documentation
    .ci/bare.py compose::     the tests that these filters of test.py select

A test that needs more than the README names must report that it was not tried, instead of failing. To check that, the
tests run in a mount namespace whose /usr has only the files of a minimal Debian and of PACKAGES. A shorter PATH would
not suffice, because the agent and the tests also search fixed directories. The test executables are built once, outside
the namespace, so those of an earlier build are reused.
"""
import grp
import json
import os
import pwd
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# A C linker and Python, which the README names, and the means to clone the repository and to download crates.
PACKAGES = ["gcc", "libc6-dev", "python3", "git", "ca-certificates"]
# Exists only in the namespace.
USER = "newcomer"
FIELDS = "${db:Status-Status};${Package};${Priority};${Essential};${Provides};${Pre-Depends},${Depends}\n"


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True)


def minimal_packages(listing: str, wanted: list[str]) -> set[str]:
    r"""Returns the required and the wanted packages with their dependencies. Each line of `listing` has FIELDS.

    >>> rows = ["a;required;no;;x | v (>= 1) | d,", "b;;no;v;,", "c;;no;;,e:any", "d;;no;;,", "e;;no;;,c"]
    >>> sorted(minimal_packages("\n".join(f"installed;{row}" for row in rows), ["c"]))
    ['a', 'b', 'c', 'e']
    """
    def names(text: str) -> list[str]:
        return re.findall(r"(?:^|[,|]) *([\w.+-]+)", text)

    rows = [line.split(";")[1:] for line in listing.splitlines() if line.startswith("installed;")]
    depends = {name: needs for name, *_, needs in rows}
    if missing := set(wanted) - set(depends):
        sys.exit(f"packages are missing: apt install {' '.join(sorted(missing))}")
    providers = {it: name for name, _, _, provides, _ in rows for it in names(provides)} | {it: it for it in depends}
    found = wanted + [name for name, priority, essential, *_ in rows if priority == "required" or essential == "yes"]
    for package in found:
        for alternatives in depends[package].split(","):
            installed = [providers[it] for it in names(alternatives) if it in providers]
            if not any(it in found for it in installed):
                found += installed[:1]
    return set(found)


def copy_usr(place: Path) -> None:
    """Creates `place`/usr from the installed files of the minimal packages."""
    packages = minimal_packages(output("dpkg-query", "--show", f"--showformat={FIELDS}"), PACKAGES)
    listed = (Path(it) for it in output("dpkg-query", "--listfiles", *packages).splitlines() if it.startswith("/"))
    # Packages list files in /bin and /lib, which are links into /usr.
    files = {it.parent.resolve() / it.name for it in listed if it.is_symlink() or it.is_file()}
    # No package lists the links that update-alternatives creates, such as `cc`.
    links = (it for it in Path("/usr/bin").iterdir() if it.is_symlink() and "alternatives" in it.readlink().parts)
    files |= {it for it in links if it.resolve() in files}
    for file in (it for it in files if it.is_relative_to("/usr")):
        copy = place / file.relative_to("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(file, copy, follow_symlinks=False)
    if not (place / "usr/bin/awk").is_symlink():
        (place / "usr/bin/awk").symlink_to("mawk")
    shutil.copy(shutil.which("cargo-nextest") or sys.exit("cargo-nextest is not on the PATH"), place / "usr/bin")


def enter(place: Path, user: str, filters: list[str]) -> None:
    """Sets up the mounts of a new namespace, and replaces this process by test.py."""
    def new_directory() -> Path:
        path = Path(tempfile.mkdtemp(dir=place))
        path.chmod(0o1777)
        return path

    def bind(source: Path, over: Path) -> None:
        if not over.exists():
            over.mkdir(parents=True)
        output("mount", "--rbind", source, over)

    rust = Path(output("rustc", "--print=sysroot").strip())
    target = Path(json.loads((place / "cargo.json").read_text())["target_directory"])
    # Executables contain these paths, so each must stay reachable, also below a private directory such as /root.
    needed = sorted([ROOT, rust, target])
    private = {it for path in needed for it in path.parents if not it.stat().st_mode & 0o001}
    for covered in sorted({*private, Path("/tmp"), Path("/usr")}):
        cover = place / "usr" if covered == Path("/usr") else new_directory()
        for path in (it for it in needed if covered in it.parents):
            bind(path, cover / path.relative_to(covered))
        bind(cover, covered)
    # Tests write here. Empty directories also hide the clients that earlier runs have downloaded.
    for path in (target / "tmp", ROOT / "target/nextest"):
        bind(new_directory(), path)

    home = tempfile.mkdtemp(dir="/tmp")
    taken = {it.pw_uid for it in pwd.getpwall()} | {it.gr_gid for it in grp.getgrall()}
    number = min(set(range(1000, 60000)) - taken)
    for name, line in [("passwd", f"{USER}:x:{number}:{number}::{home}:/bin/sh\n"), ("group", f"{USER}:x:{number}:\n")]:
        (place / name).write_text(Path("/etc", name).read_text() + line)
        bind(place / name, Path("/etc", name))
    shutil.chown(home, user, user)

    search = f"{rust}/bin:/usr/bin:/bin" + (":/usr/sbin:/sbin" if user == "root" else "")
    variables = {"PATH": search, "HOME": home, "USER": user, "LANG": "C.UTF-8", "TEPUI_TEST_SEED": "1"}
    become = ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]
    os.execvpe(become[0], [*become, f"{ROOT}/.ci/test.py", f"--built={place}", *filters], variables)


def passes(place: Path, user: str, filters: list[str]) -> bool:
    print(f"\n== The tests on a minimal Debian, as {user}", flush=True)
    code = "import bare, sys; bare.enter(bare.Path(sys.argv[1]), sys.argv[2], sys.argv[3:])"
    command = ["unshare", "--mount", "--propagation=private", sys.executable, "-Bc", code, str(place), user, *filters]
    return subprocess.run(command, cwd=ROOT / ".ci", check=False).returncode == 0


def main() -> None:
    filters = sys.argv[1:]
    if os.geteuid() != 0 or not shutil.which("dpkg-query") or {"-h", "--help"} & set(filters):
        sys.exit(__doc__)
    os.chdir(ROOT)
    os.umask(0o022)
    os.environ["PATH"] = f"{ROOT}/target/tools/bin:{os.environ['PATH']}"
    output(".ci/tools", "nextest")
    # Not in /tmp, which the namespace replaces.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        place = Path(name)
        place.chmod(0o755)
        listing = ["--workspace", "--locked", "--list-type=binaries-only", "--message-format=json"]
        (place / "binaries.json").write_text(output("cargo", "nextest", "list", *listing))
        (place / "cargo.json").write_text(output("cargo", "metadata", "--locked", "--no-deps", "--format-version=1"))
        copy_usr(place)
        failed = [user for user in ("root", USER) if not passes(place, user, filters)]
    if failed:
        sys.exit(f"the tests have failed on a minimal Debian as {' and as '.join(failed)}")


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {error}")
