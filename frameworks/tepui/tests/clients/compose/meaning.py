"""Reduces the output of both programs to its meaning: without defaults, and with one spelling of each value."""

import os
import re

SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}


def seconds(text):
    return str(round(sum(float(count) * SECONDS[unit] for count, unit in re.findall(r"([\d.]+)([^\d.]+)", text)), 6))


def size(text):
    count, unit = re.fullmatch(r"(-?[\d.]+) ?([kmgt]?)i?b?", text.lower()).groups()
    return str(int(float(count) * 1024 ** " kmgt".index(unit or " ")))


def without(*defaults):
    return lambda value: None if value in defaults else value


def hosts(lines):
    return sorted({re.sub(r"[=:]\[?(.*?)\]?$", r"=\1", line, count=1) for line in lines})


# Functions that return the meaning of the value at a path. None stands for a missing value.
RULES = {
    r"version|(.*/)?x-[^/]*|.*/label_file": lambda _: None,
    r".*/(interval|timeout|start_period|start_interval|stop_grace_period|delay|window|monitor)": seconds,
    r".*/(mem_limit|mem_reservation|memswap_limit|shm_size|memory|tmpfs/size)": size,
    r".*/cpus": lambda text: str(float(text)),
    r".*/(read_only|external|disable|tty|stdin_open|privileged|restart|internal)": without("false"),
    r".*/(required|create_host_path)": without("true"),
    r".*/ports/\d+/mode": without("ingress"),
    r".*/ports/\d+/published": without("0", ""),
    r".*/ports/\d+/host_ip": without("0.0.0.0", ""),
    r".*/build/dockerfile": without("Dockerfile"),
    r".*/extra_hosts": hosts,
    r".*/(secrets|configs)/\d+/mode": lambda text: str(int(text, 8 if text.startswith("0") else 10)),
    r"services/[^/]+/networks": without({"default": {}}),
}
# Paths at which an empty value differs from a missing one.
EMPTY = r"services/[^/]+(/(command|entrypoint|(networks|depends_on)/[^/]+))?"


def reduced(value, at=""):
    is_pair = re.search(r"/(environment|labels|args)/", at)
    if isinstance(value, dict):
        value = {name: reduced(inner, f"{at}/{name}".lstrip("/")) for name, inner in value.items()}
        value = {name: inner for name, inner in value.items() if inner is not None}
    elif isinstance(value, list):
        value = [reduced(inner, f"{at}/{place}") for place, inner in enumerate(value)]
    elif value is None:
        return {} if re.fullmatch(r"services/[^/]+/networks/[^/]+", at) else None
    elif not isinstance(value, str):
        value = str(value).lower()
    for pattern, rule in RULES.items():
        if not is_pair and re.fullmatch(pattern, at):
            value = rule(value)
    return None if value in ({}, []) and not re.fullmatch(EMPTY, at) else value


def meaning(config, directory):
    config = reduced(config)
    services = config.get("services", {}).values()
    used = {"networks": set(), "volumes": set(), "secrets": set(), "configs": set()}
    for service in services:
        used["networks"].update(service.get("networks", {}))
        for section, start in (("volumes", ""), ("secrets", "/run/secrets"), ("configs", "/")):
            for mount in service.get(section, []):
                used[section].add(mount.get("source") if mount.get("type") != "bind" else None)
                mount["target"] = os.path.normpath(os.path.join(start, mount.get("target") or mount["source"]))
        if "build" in service:
            service["build"]["context"] = os.path.normpath(directory / service["build"].get("context", "."))
    # docker-compose adds the default names, and leaves out entries that no service uses.
    for section, names in used.items():
        entries = config.get(section, {})
        config[section] = {name: entries.get(name, {}) for name in names - {None, "default"}}
        for name, entry in config[section].items():
            entry.setdefault("name", name if "external" in entry else f"{config['name']}_{name}")
    return config


def differences(ours, theirs, at=""):
    """Yields the path and both values of each difference."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for name in sorted({*ours, *theirs}):
            yield from differences(ours.get(name), theirs.get(name), f"{at}/{name}".lstrip("/"))
    elif ours != theirs:
        yield at, ours, theirs
