"""Generates a client from `openapi.json`, and sends each value of `values.json` through it: as an argument, a reply, an
error, and an argument of a subscription. The variable ECHO has the URL of `echo_types`.
"""

import importlib
import json
import os
import subprocess
import sys
import unittest
from pathlib import Path
from typing import Any

VALUES: dict[str, list[Any]] = json.loads(Path("values.json").read_text(encoding="utf-8"))
# JavaScript would round these numbers.
VALUES["standard"][0]["large"] = {"unsigned": 2**64 - 1, "signed": -(2**63), "wide": 2**128 - 1, "negative": -(2**127)}
# The methods whose values contain arbitrary JSON.
UNTYPED = {"any_json", "documents", "with_map"}


def generate() -> None:
    options = ["--path=openapi.json", "--meta=none", "--output-path=generated", "--fail-on-warning"]
    with_ruff = {**os.environ, "PATH": str(Path(sys.executable).parent)}
    subprocess.run([sys.executable, "-m", "openapi_python_client", "generate", *options], env=with_ruff, check=True)
    importlib.invalidate_caches()


def operation(name: str) -> Any:
    return importlib.import_module(f"generated.api.echo.echo_{name}")


def to_json(value: Any) -> Any:
    return json.loads(json.dumps(value, default=lambda model: model.to_dict()))


def is_typed(value: Any) -> bool:
    """Returns false if the client has kept a part of the value as raw JSON, because no class or field matches it."""
    if isinstance(value, list):
        return all(map(is_typed, value))
    fields = {field.name: getattr(value, field.name) for field in getattr(value, "__attrs_attrs__", [])}
    others = fields.pop("additional_properties", {})
    is_raw = isinstance(value, dict) or bool(fields and others)
    return not is_raw and all(map(is_typed, [*fields.values(), *others.values()]))


class RoundTrip(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        self.models = importlib.import_module("generated.models")
        self.client = self.enterContext(importlib.import_module("generated").Client(os.environ["ECHO"]))

    def body(self, name: str, value: Any, refuse: bool = False) -> Any:
        model = getattr(self.models, f"Echo{name.title().replace('_', '')}Body")
        return model.from_dict({"value": value, "refuse": refuse})

    def call(self, name: str, value: Any, refuse: bool = False) -> Any:
        response = operation(name).sync_detailed("a", client=self.client, body=self.body(name, value, refuse))
        self.assertEqual(response.status_code, 409 if refuse else 200, response.content)
        return response.parsed.details if refuse else response.parsed

    def test_arguments_return_as_replies_and_errors(self) -> None:
        for name, values in VALUES.items():
            for value in values:
                with self.subTest(name=name, value=value):
                    models = [self.body(name, value).value, self.call(name, value), self.call(name, value, refuse=True)]
                    self.assertEqual(to_json(models), [value] * 3)
                    self.assertTrue(name in UNTYPED or is_typed(models), models)

    def test_arguments_of_a_subscription_return_in_its_snapshot(self) -> None:
        parameters = json.loads(Path("openapi.json").read_bytes())["paths"]["/echo/{key}/follow"]["get"]["parameters"]
        as_json = {it["name"] for it in parameters if "contentMediaType" in it["schema"]}
        self.assertFalse(as_json & {"tier", "optional_tier", "level", "user"})
        for index in range(max(map(len, VALUES.values()))):
            sent = {name: values[index % len(values)] for name, values in VALUES.items()}
            query = {
                name: json.dumps(it) if name in as_json else self.body(name, it).value for name, it in sent.items()
            }
            with self.client.get_httpx_client().stream(**operation("follow")._get_kwargs("a", **query)) as response:
                if response.is_error:
                    self.fail(response.read())
                line = next(line for line in response.iter_lines() if line.startswith("data:"))
            snapshot = self.models.EchoFollowResponse200Type0.from_dict(json.loads(line.removeprefix("data:")))
            self.assertEqual(to_json(snapshot.value), sent)

    def test_missing_fields_get_their_defaults(self) -> None:
        of_client: dict[str, Any] = self.models.SettingsInput().to_dict()
        for settings in [of_client, {}]:
            self.assertEqual(to_json(self.call("settings", settings)), VALUES["settings"][0])

    def test_whole_floats_are_integers(self) -> None:
        self.assertEqual(self.call("nested_option", 619.0), 619)
        body = self.body("nested_option", 619.5)
        self.assertIn("expected u32", operation("nested_option").sync("a", client=self.client, body=body).error)

    def test_classes_keep_their_released_names(self) -> None:
        names = [
            "Line",
            "Line2",
            "TierInput",
            "Page2Input",
            "ExternalType0",
            "AdjacentInputType1",
            "SettingsLimitsType0",
        ]
        self.assertEqual([name for name in names if not hasattr(self.models, name)], [])


if __name__ == "__main__":
    generate()
    unittest.main()
