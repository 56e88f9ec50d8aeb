"""Generates a client from /openapi.json with openapi-python-client, calls the master, and prints the results as JSON.

usage: openapi_client.py HOST:PORT
"""

import importlib
import io
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import httpx

URL = "http://" + sys.argv[1]
EMPTY_MESSAGE = b"\x80"  # a map without entries, in MessagePack


def generate(directory: Path, document: str) -> dict[str, str]:
    """Generates the package `generated`, and returns the module of each operation."""
    (directory / "openapi.json").write_text(document)
    (directory / "config.json").write_text('{"post_hooks": []}')  # they only format the code
    options = ["--path=openapi.json", "--config=config.json", "--meta=none", "--output-path=generated"]
    command = [sys.executable, "-m", "openapi_python_client", "generate", *options]
    subprocess.run(command, cwd=directory, stdout=sys.stderr, check=True)
    sys.path.insert(0, str(directory))
    return {file.stem: f"generated.api.{file.parent.name}.{file.stem}" for file in directory.glob("generated/api/*/*.py")}


def main(directory: Path) -> dict[str, Any]:
    document = httpx.get(URL + "/openapi.json", trust_env=False)
    modules = {name: importlib.import_module(path) for name, path in generate(directory, document.text).items()}
    described = [operation["operationId"] for path in document.json()["paths"].values() for operation in path.values()]
    client = importlib.import_module("generated").Client(URL, httpx_args={"trust_env": False})

    def call(name: str, *path: str, **others: Any) -> Any:
        return modules[name].sync_detailed(*path, client=client, **others)

    def body(content: bytes) -> Any:
        return importlib.import_module("generated.types").File(payload=io.BytesIO(content))

    saw: dict[str, Any] = {"missing": [name for name in described if name not in modules]}
    call("put_secrets_name", "shop/password", body=body(b"example"))
    saw["secrets"] = [secret.name for secret in call("get_secrets").parsed]
    call("delete_secrets_name", "shop/password")
    saw["secrets after removal"] = call("get_secrets").parsed
    saw["problems"] = type(call("get_problems").parsed).__name__
    saw["help"] = type(call("get_help", format_="json").parsed).__name__
    saw["metrics"] = "tepui_tasks" in call("get_metrics").parsed
    agent = httpx.get(URL + "/slaves", trust_env=False).json()["slaves"][0]["id"]
    saw["page of an agent"] = call("get_agents_agent_page", agent, "metrics/snapshot").status_code
    saw["message"] = call("post_messages_name", "GetMaster", body=body(EMPTY_MESSAGE)).status_code
    sent = call("post_agents_agent_messages_name", agent, "GetAgent", body=body(EMPTY_MESSAGE))
    saw["message to an agent"] = sent.status_code
    return saw


with tempfile.TemporaryDirectory() as temporary:
    print(json.dumps(main(Path(temporary))))
