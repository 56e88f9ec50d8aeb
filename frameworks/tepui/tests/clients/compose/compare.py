"""Compares `tepui compose config` with `docker-compose config`, which needs no Docker engine.

    compare.py TEPUI DOCKER_COMPOSE samples DIRECTORY
    compare.py TEPUI DOCKER_COMPOSE examples
    compare.py TEPUI DOCKER_COMPOSE generated SEED...

Prints the number of compared projects and the unintended differences as JSON.
"""

import json
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import generated
from meaning import differences, meaning
from projects import Project, examples, samples


def compare(project, tepui, docker):
    """Returns the differences that the project does not list, and the listed ones that do not exist."""
    with tempfile.TemporaryDirectory() as root:
        directory = Path(root, "shop")
        for name, text in project.files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_bytes(text.encode())
        # The socket does not exist, so docker-compose cannot reach an engine of this machine.
        variables = {"HOME": f"{root}/home", "DOCKER_HOST": f"unix://{root}/none", "OTEL_SDK_DISABLED": "true"}
        words = shlex.split(project.line)
        while words and "=" in words[0] and not words[0].startswith("-"):
            variables.update([words.pop(0).split("=", 1)])

        def config(program, *options):
            line = [*program, *words, "config", *options]
            return subprocess.run(line, cwd=directory, env=variables, capture_output=True, stdin=subprocess.DEVNULL)

        theirs = config([docker], "--format=json")
        # Only `-q` checks all keys. It also refuses those that Docker has and a cluster has not.
        ours = config([tepui, "compose"], "-q" if theirs.returncode else "--format=json")
        errors = f"tepui: {ours.stderr.decode()!r}, docker-compose: {theirs.stderr.decode()!r}"
        if ours.returncode not in (0, 1):
            return [f"exit code {ours.returncode}. {errors}"]
        if ours.returncode or theirs.returncode:
            verdict = "accepted" if not ours.returncode else "invalid" if theirs.returncode else "refused"
            found = {verdict: (None, errors)}
        else:
            # docker-compose doubles dollar signs in JSON, too.
            their_text = theirs.stdout.decode().replace("$$", "$")
            both = [meaning(json.loads(text), directory) for text in (ours.stdout, their_text)]
            found = {at: (one, f"tepui: {one!r}, docker-compose: {other!r}") for at, one, other in differences(*both)}
    wrong = [f"{at}: {text}" for at, (value, text) in found.items() if project.intended.get(at, ...) != value]
    return wrong + [f"{at}: listed, but not found" for at in project.intended if at not in found]


def main(tepui, docker, kind, *arguments):
    projects: list[Project] = {"samples": samples, "examples": examples, "generated": generated.projects}[kind](*arguments)
    wrong = [f"{project.name}: {line}" for project in projects for line in compare(project, tepui, docker)]
    print(json.dumps({"compared": len(projects), "differences": wrong}, indent=1))


if __name__ == "__main__":
    main(*sys.argv[1:])
