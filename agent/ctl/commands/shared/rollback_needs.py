"""The lines of a plan or a result about the rollbacks that it affects."""

from collections.abc import Iterator, Mapping, Sequence

from agent.files.wire import RollbackNeed


def format_rollback_needs(
    needs: Sequence[RollbackNeed], consequence: str, image_names: Mapping[str, str] | None = None
) -> Iterator[str]:
    """Yield a line for each rollback that needs some of the files or images."""
    by_rollback: dict[str, list[str]] = {}
    for need in needs:
        name = need.filename or (image_names or {}).get(need.image or "", need.image)
        by_rollback.setdefault(need.describe_rollback(), []).append(f"{need.field} {name}")
    for rollback, needed in by_rollback.items():
        yield f"A {rollback} needs the {' and the '.join(needed)}. {consequence}"
