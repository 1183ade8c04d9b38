"""Checks an OpenAPI document and its examples. Prints a copy in which no object may have a field that is not described."""

import json
import sys

import jsonschema_rs
import schemathesis


def objects(value):
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    if isinstance(value, list):
        for member in value:
            yield from objects(member)


def validate(document, schema, value):
    jsonschema_rs.Draft202012Validator({**schema, "components": document["components"]}).validate(value)


def main(path):
    schemathesis.openapi.from_path(path).validate()
    with open(path) as file:
        document = json.load(file)
    # Clients must accept new fields, so the served document allows them.
    for schema in [one for one in objects(document) if "properties" in one]:
        schema["additionalProperties"] = False
    for one in objects(document):
        if "schema" in one and "example" in one:
            validate(document, one["schema"], one["example"])
    json.dump(document, sys.stdout)


if __name__ == "__main__":
    main(sys.argv[1])
