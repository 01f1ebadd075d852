"""The words of audit lines that several routes of images, boot configurations and repositories share."""

from agent.images.validation.change_reporter import CHANGES, VERSION
from agent.records.record_schema import RecordSchema
from agent.web.request.audit import Audit


def name_object(schema: RecordSchema) -> str:
    """Return the template for "the image gpu"."""
    _article, noun = schema.noun.split(maxsplit=1)
    return f"the {noun}< {{name}}| {{object}}>"


def describe_creation(schema: RecordSchema) -> Audit:
    """Return the words for a route that creates an object."""
    return Audit("create", "created", f"{name_object(schema)}{VERSION}")


def describe_change(schema: RecordSchema) -> Audit:
    """Return the words for a route that changes the fields of an object."""
    return Audit("change", "changed", f"{name_object(schema)}{CHANGES}")
