"""What the agent needs in order to work. GET /readyz, the doctor and the metrics report each."""

from collections.abc import Awaitable, Callable

from agent.base.jobs.dependency import Dependency
from agent.base.text.advice import Message, Text, ctl
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.feature import Core, Runtime
from agent.files.unused.file_service import FileService
from agent.heads.own_certificate import CertificateService
from agent.records.etcd.store import EtcdStore
from agent.records.sqlite.database_file import UNSUPPORTED_SQLITE
from agent.services.build import Services


def list_dependencies(
    runtime: Runtime,
    core: Core,
    services: Services,
    database: DatabaseManager,
    certificate: CertificateService,
    files: FileService,
) -> list[Dependency]:
    """Return the dependencies that the agent has in its mode."""
    records = core.records
    registry = core.registry

    async def files_problem() -> Text | None:
        return None if registry.is_witness else await files.problem()  # A witness has no file store.

    def systemd_todo() -> Text | None:
        return runtime.units.todo or services.supervisor.table.todo

    def database_todo() -> Text | None:
        if isinstance(records, EtcdStore) and records.is_full:
            return Message(t"free space with `{ctl('database', 'clean')}`")
        return UNSUPPORTED_SQLITE and "install a newer SQLite, then restart the agent"

    dependencies = (
        Dependency("systemd", _as_async(lambda: services.supervisor.problem), systemd_todo),
        Dependency("database", _as_async(lambda: None if registry.problem else records.problem), database_todo),
        Dependency("database member", _as_async(lambda: database.etcd.problem if database.etcd is not None else None)),
        Dependency("files", files_problem, lambda: files.todo),
        Dependency("certificate", _as_async(lambda: certificate.problem)),
        Dependency("cluster", _as_async(lambda: registry.problem)),
    )
    return [one for one in dependencies if one.name not in runtime.live.mode.absent_parts]


def _as_async(problem: Callable[[], Text | None]) -> Callable[[], Awaitable[Text | None]]:
    async def ask() -> Text | None:
        return problem()

    return ask
