"""Projects that follow from a seed: merges of files, files with variables, and commands. All of them are valid."""

import json
import random

from projects import Project

NAMES = ["A", "B", "C", "D"]


def some(rng, items):
    return rng.sample(items, rng.randint(1, min(3, len(items))))


def pairs(rng):
    chosen = {name: rng.choice(["1", "two", "", "a=b", "$OUTER"]) for name in some(rng, NAMES)}
    return rng.choice([chosen, [f"{name}={value}" for name, value in chosen.items()]])


# Generators for the keys of a service. Each has few values, so that files often set the same thing.
KEYS = {
    "command": lambda rng: rng.choice(["run a", ["run", "b c"], [], ""]),
    "entrypoint": lambda rng: rng.choice(["/start -v", ["/init"]]),
    "user": lambda rng: rng.choice(["app", "1000:1000"]),
    "environment": pairs,
    "labels": pairs,
    "env_file": lambda rng: rng.choice(["a.env", some(rng, ["a.env", "b.env"])]),
    "ports": lambda rng: some(rng, ["80", "8000:80", "127.0.0.1:8000:80", "53:53/udp", "8000-8001:80-81",
                                    {"target": 80, "published": "8000"}]),
    "expose": lambda rng: some(rng, [80, "80", "81", "90-92"]),
    "volumes": lambda rng: some(rng, ["data:/a", "./here:/a:ro", "/b", "../up:/b",
                                      rng.choice([{"type": "tmpfs", "target": "/c"}, "data:/c"])]),
    "secrets": lambda rng: some(rng, ["two", rng.choice(["one", {"source": "two", "target": "/run/secrets/one"}])]),
    "cap_add": lambda rng: some(rng, ["CHOWN", "KILL", "NET_RAW"]),
    "dns": lambda rng: rng.choice(["192.0.2.1", some(rng, ["192.0.2.1", "192.0.2.2"])]),
    "tmpfs": lambda rng: rng.choice(["/run", some(rng, ["/run", "/tmp"])]),
    "extra_hosts": lambda rng: rng.choice([{"a": "192.0.2.1"}, some(rng, ["a=192.0.2.2", "b:192.0.2.3"])]),
    "networks": lambda rng: rng.choice([some(rng, ["front", "back"]), {"front": {"aliases": some(rng, NAMES)}}]),
    "depends_on": lambda rng: rng.choice([["db"], {"db": {"condition": "service_healthy"}},
                                          {"db": {"condition": "service_started", "restart": True}}]),
    "healthcheck": lambda rng: dict(some(rng, [("test", "true"), ("test", ["CMD", "ok"]), ("interval", "5s"),
                                               ("retries", 2)])),
    "ulimits": lambda rng: {"nofile": rng.choice([10, {"soft": 1, "hard": 2}])},
    "logging": lambda rng: dict(some(rng, [("driver", "local"), ("driver", "syslog"), ("options", {"a": "1"}),
                                           ("options", {"b": "2"})])),
    "deploy": lambda rng: dict(some(rng, [("replicas", 2), ("labels", pairs(rng)),
                                          ("resources", {"limits": {"memory": rng.choice(["1g", "64m"])}})])),
}


def services(rng, names, first=lambda name: {}, has_tags=True):
    """Returns the section `services`. `first` returns the fixed keys of a service."""
    lines = ["services:"]
    for name in names:
        lines.append(f"  {name}:")
        lines += [f"    {key}: {json.dumps(value)}" for key, value in first(name).items()]
        for key in rng.sample(sorted(KEYS), 7):
            tag = rng.choice(["", "", "", "!reset ", "!override "]) if has_tags else ""
            lines.append(f"    {key}: {tag}{json.dumps(KEYS[key](rng))}")
    return "\n".join(lines) + "\n"


def merges(seed):
    """Returns a project whose services come from `include` and `extends`, and are changed by two further files."""
    rng = random.Random(seed)
    names = [f"s{number}" for number in range(12)]
    included, extending, plain = names[:4], names[4:8], names[8:]

    def first(name):
        return {"extends": {"file": "base/base.yaml", "service": name}} if name in extending else {"image": "app"}

    common = {"volumes": {"data": {}}, "networks": {"front": {}, "back": {}}, "services": {"db": {"image": "db"}},
              "secrets": {"one": {"file": "a.env"}, "two": {"file": "b.env"}}}
    files = {
        "common.yaml": json.dumps(common),
        "base/base.yaml": services(rng, extending, lambda _: {"image": "base"}, has_tags=False),
        "part/part.yaml": services(rng, included, first, has_tags=False),
        "1.yaml": "include: [common.yaml, part/part.yaml]\n" + services(rng, included[:2] + extending + plain, first),
        "2.yaml": services(rng, rng.sample(names, 9)),
        "3.yaml": services(rng, rng.sample(names, 6)),
    }
    for directory in ("", "base/", "part/"):
        files.update({f"{directory}{name}.env": f"A={directory}{name}\nE_{name}=$B\n" for name in "ab"})
    return Project(f"merges, seed {seed}", files, "OUTER=outer -f 1.yaml -f 2.yaml -f 3.yaml")


def env_file(rng, names):
    def value():
        other = rng.choice(names + ["OUTER", "UNSET"])
        parts = ["a", "é", " ", "#", " #", "=", ":", "\\n", "\\t", "\\\\", "\\x", "\\0101", "\\07", "$$", f"${other}.",
                 f"${{{other}}}", f"${{{other}:-d}}", f"${{{other}-$OUTER}}", f"${{{other}:+p}}"]
        quote = rng.choice(["", "", '"', "'"])
        parts += ["\n", "\\" + quote, "\\$x"] if quote else []
        return quote + "".join(rng.choices(parts, k=rng.randint(0, 4))) + quote + rng.choice(["", "", " ", " # note"])

    def line():
        name = rng.choice(names)
        entry = rng.choice(["", "", "export ", "  "]) + name + rng.choice(["=", "=", " = ", ": "]) + value()
        return rng.choice([entry] * 6 + [name, "", "# note"])

    return "".join(line() + rng.choice(["\n", "\n", "\r\n"]) for _ in range(len(names)))


def variables(seed):
    """Returns a project with two files for `--env-file`, and two for `env_file`."""
    rng = random.Random(seed)
    outer, inner = [f"P{number}" for number in range(10)], [f"S{number}" for number in range(10)]
    project = {"services": {
        "outer": {"image": "app", "environment": outer},
        "inner": {"image": "app", "env_file": ["c.env", "d.env"], "environment": {"S0": "own", "S1": None}},
    }}
    files = {f"{name}.env": env_file(rng, outer) for name in "ab"}
    files.update({f"{name}.env": env_file(rng, inner + outer[:2]) for name in "cd"})
    files["compose.yaml"] = json.dumps(project)
    return Project(f"variables, seed {seed}", files, "OUTER=outer P0=shell --env-file a.env --env-file b.env")


def commands(seed):
    """Returns a project whose commands are texts with quotes and escapes."""
    rng = random.Random(seed)

    def part():
        quote = rng.choice(["", "", '"', "'"])
        parts = ["a", "é", "#", "=", "*", "~", "$$x", "\\\\", "\\ ", "\\d", "\\n", "\\t", '\\"', "\\\n", " ", "\t", "\n"]
        parts += [";", "|", "(", "`", "'" if quote == '"' else '"'] if quote else []
        return quote + "".join(rng.choices(parts, k=rng.randint(0, 3))) + quote

    lines = ["".join(part() for _ in range(5)) for _ in range(30)]
    project = {"services": {f"s{number}": {"image": "app", "command": line} for number, line in enumerate(lines)}}
    return Project(f"commands, seed {seed}", {"compose.yaml": json.dumps(project, ensure_ascii=False)})


def projects(*seeds):
    return [make(int(seed)) for seed in seeds for make in (merges, variables, commands)]
