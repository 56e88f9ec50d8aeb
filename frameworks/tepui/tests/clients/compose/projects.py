"""Projects for the comparison: the samples of the repository, and those of examples.txt."""

import json
import re
from dataclasses import dataclass, field
from pathlib import Path


@dataclass
class Project:
    name: str
    # Content by relative path.
    files: dict = field(default_factory=dict)
    # Variables and options before `config`, as in a shell.
    line: str = ""
    # Intended differences: tepui's value by its path, or None by one of the words accepted, refused and invalid.
    intended: dict = field(default_factory=dict)


def samples(root):
    """Returns a project with all profiles for each directory in `root`."""
    def files(directory):
        return {str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*") if path.is_file()}

    return [Project(directory.name, files(directory), "--profile=*") for directory in sorted(Path(root).iterdir())]


def examples():
    """Parses examples.txt, whose first lines describe its format."""
    projects = []
    text = Path(__file__).with_name("examples.txt").read_text()
    for example in re.split(r"^== ", text, flags=re.M)[1:]:
        head, *files = re.split(r"^-- (.*)\n", example, flags=re.M)
        name, *lines = head.splitlines()
        project = Project(name, dict(zip(files[::2], files[1::2])))
        for line in lines:
            if line.startswith("$ "):
                project.line = line[2:]
            else:
                at, value = re.fullmatch(r"! (\S+)(?: = (.*))? because .+", line).groups()
                project.intended[at] = json.loads(value or "null")
        projects.append(project)
    return projects
