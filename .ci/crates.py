#!/usr/bin/env python3
"""Packages the libraries for a registry, and builds the README's programs from these packages alone. Publishes nothing.

Names such as `durable` belong to others on crates.io. So this renames a copy: the package `tepui-durable` has the
library `durable`, and imports stay as they are. The copy is target/crates/source, and the packages are in
target/crates/package.
"""
import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
BUILD = ROOT / "target/crates"
SOURCE = BUILD / "source"
PREFIX = "tepui-"
# The libraries that programs name. Their dependencies are packaged too.
LIBRARIES = ["durable", "actors", "sdk", "measure"]
# Tests and examples need crates that are not packaged.
LEFT_OUT = {"dev-dependencies", "example", "test", "bench"}
INCLUDE = re.compile(r'(?<=include_str!\(")[^"]+')

Table = dict[str, Any]


def toml(value: Any) -> str:
    """Returns a value as one line of TOML.

    >>> toml({"a.b": [True, {"c": 1}]})
    '{"a.b" = [true, {"c" = 1}]}'
    """
    if isinstance(value, dict):
        return "{" + ", ".join(f"{toml(key)} = {toml(it)}" for key, it in value.items()) + "}"
    return "[" + ", ".join(map(toml, value)) + "]" if isinstance(value, list) else json.dumps(value)


def read(folder: Path) -> Table:
    return tomllib.loads((folder / "Cargo.toml").read_text())


def write(folder: Path, manifest: Table) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "Cargo.toml").write_text("".join(f"{key} = {toml(it)}\n" for key, it in manifest.items()))


def dependencies(manifest: Table) -> Iterator[tuple[str, Table]]:
    """Yields the dependencies that have more than a version."""
    for part in (manifest, *manifest.get("target", {}).values()):
        for kind in ("dependencies", "build-dependencies"):
            yield from ((name, it) for name, it in part.get(kind, {}).items() if isinstance(it, dict))


def rename_dependencies(manifest: Table, version: str) -> None:
    """Pins the crates of the workspace exactly, because they use each other's hidden items."""
    for name, entry in dependencies(manifest):
        if "path" in entry:
            entry.update(package=PREFIX + entry.get("package", name), version=f"={version}")


def needed_folders(workspace: Table) -> list[Path]:
    paths = {name: ROOT / it["path"] for name, it in dependencies(workspace) if "path" in it}
    folders = [paths[name] for name in LIBRARIES]
    for folder in folders:
        for name, entry in dependencies(read(folder)):
            path = (folder / entry["path"]).resolve() if "path" in entry else paths.get(name)
            if path and path not in folders:
                folders.append(path)
    return folders


def copy_crate(folder: Path, version: str) -> None:
    """Copies the tracked files of a crate, and the pages of other crates that it includes."""
    copy = SOURCE / folder.relative_to(ROOT)
    files = [Path(it) for it in subprocess.check_output(["git", "ls-files"], cwd=folder, text=True).splitlines()]
    skipped = {Path("tests"), *(file.parent for file in files if file.name == "Cargo.toml")} - {Path()}
    for file in (file for file in files if skipped.isdisjoint(file.parents)):
        (copy / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(folder / file, copy / file)
        for name in INCLUDE.findall((copy / file).read_text()) if file.suffix == ".rs" else []:
            included = (folder / file.parent / name).resolve()
            if included.exists() and not included.is_relative_to(folder):
                own = "-".join(included.relative_to(ROOT).parts)
                shutil.copy(included, copy / file.parent / own)
                (copy / file).write_text((copy / file).read_text().replace(f'"{name}"', f'"{own}"'))
    shutil.copy(ROOT / "LICENSE", copy)
    manifest = {key: it for key, it in read(folder).items() if key not in LEFT_OUT}
    name = manifest["package"]["name"]
    manifest["package"].update(name=PREFIX + name, publish=True, autoexamples=False, autobenches=False)
    manifest.setdefault("lib", {}).setdefault("name", name.replace("-", "_"))
    rename_dependencies(manifest, version)
    write(copy, manifest)


def cargo(folder: Path, *arguments: str) -> None:
    variables = os.environ | {"CARGO_TARGET_DIR": str(BUILD), "RUSTC_WORKSPACE_WRAPPER": ""}
    subprocess.run(["cargo", *arguments], cwd=folder, env=variables, check=True)


def package() -> str:
    """Creates the packages, and returns their version."""
    workspace = read(ROOT)["workspace"]
    version, folders = str(workspace["package"]["version"]), needed_folders(workspace)
    for folder in folders:
        copy_crate(folder, version)
    rename_dependencies(workspace, version)
    workspace["members"] = workspace["default-members"] = [str(it.relative_to(ROOT)) for it in folders]
    write(SOURCE, {"workspace": workspace})
    shutil.copy(ROOT / "Cargo.lock", SOURCE)
    cargo(SOURCE, "package", "--quiet", "--workspace", "--no-verify", "--exclude-lockfile", "--allow-dirty")
    return version


def build_programs(version: str) -> None:
    """Builds the bank, and checks the other programs. The unpacked packages stand in for the registry."""
    programs, patches = BUILD / "programs", {}
    (unpacked := programs / "packages").mkdir(parents=True)
    for file in sorted((BUILD / "package").glob("*.crate")):
        # New modification times, so that Cargo does not reuse the build of earlier packages.
        subprocess.run(["tar", "--extract", "--touch", f"--file={file}"], cwd=unpacked, check=True)
        patches[file.stem.removesuffix(f"-{version}")] = {"path": str(unpacked / file.stem)}
    sources = re.findall(r"```rust,no_run\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
    names = [f"program{number}" for number in range(len(sources))]
    for name, source in zip(names, sources, strict=True):
        used: Table = {PREFIX + it: version for it in LIBRARIES if f"use {it}::" in source}
        used["serde"] = {"version": "1", "features": ["derive"]}
        write(programs / name, {"package": {"name": name, "edition": "2024"}, "dependencies": used})
        (programs / name / "src").mkdir()
        (programs / name / "src/main.rs").write_text(source)
    workspace = {"resolver": "3", "members": names, "exclude": ["packages"]}
    write(programs, {"workspace": workspace, "patch": {"crates-io": patches}, "profile": {"dev": {"debug": False}}})
    shutil.copy(ROOT / "Cargo.lock", programs)
    bank = next(name for name, source in zip(names, sources, strict=True) if 'App::new("bank")' in source)
    cargo(programs, "run", "--quiet", f"--package={bank}", "--", "--help")
    cargo(programs, "check", "--quiet", "--workspace")
    print(f"{len(names)} programs compile with the {len(patches)} packages in {BUILD.relative_to(ROOT)}/package")


if __name__ == "__main__":
    argparse.ArgumentParser(description=__doc__).parse_args()
    for earlier in ("source", "package", "programs"):
        shutil.rmtree(BUILD / earlier, ignore_errors=True)
    try:
        build_programs(package())
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {error}")
