"""The configuration as a whole, and what follows from several of its sections."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from agent.base.text.advice import Text
from agent.config.compat import RetiredKeys
from agent.config.sections import (
    AccessConfig,
    ApiConfig,
    AuthConfig,
    BootConfig,
    CheckConfig,
    DatabaseConfig,
    EtcdConfig,
    FilesConfig,
    HeadConfig,
    HeadsConfig,
    HeartbeatConfig,
    LogConfig,
    ServicesConfig,
    StateConfig,
)


@dataclass(frozen=True, slots=True)
class Config:
    """The whole configuration, with one attribute for each section."""

    head: HeadConfig = field(default_factory=HeadConfig)
    api: ApiConfig = field(default_factory=ApiConfig)
    access: AccessConfig = field(default_factory=AccessConfig)
    auth: AuthConfig = field(default_factory=AuthConfig)
    services: ServicesConfig = field(default_factory=ServicesConfig)
    checks: Mapping[str, CheckConfig] = field(default_factory=dict)
    """The health checks, by the service's name without `.service`."""
    files: FilesConfig = field(default_factory=FilesConfig)
    boot: BootConfig = field(default_factory=BootConfig)
    heartbeat: HeartbeatConfig = field(default_factory=HeartbeatConfig)
    heads: HeadsConfig = field(default_factory=HeadsConfig)
    database: DatabaseConfig = field(default_factory=DatabaseConfig)
    etcd: EtcdConfig = field(default_factory=EtcdConfig)
    state: StateConfig = field(default_factory=StateConfig)
    log: LogConfig = field(default_factory=LogConfig)
    retired: RetiredKeys = field(default_factory=RetiredKeys)
    peer_url: str = ""
    """`etcd.peer_url` of base.ini, or an empty string."""
    store_from_platform: bool = False
    """True if there is a base.ini, unless it is certain that `files.root` is not the file store of the platform."""
    is_platform_store: bool = False
    """True if `files.root` is that store or a part of it. If base.ini is unclear, only the default path is."""
    store_doubt: str = ""
    """If base.ini does not determine which directory that store is: its path, with the reason."""
    root_doubt: str = ""
    """If `files.root` is only one of several readings of base.ini: the reason. Then no file is unused."""
    origins: Mapping[str, str] = field(default_factory=dict, compare=False)
    """Where each value that is not a default comes from, by `section.key`."""
    auto_lines: Mapping[str, str] = field(default_factory=dict, compare=False)
    """The file and the line of each value that comes from head-agent.auto.ini."""

    def cite(self, key: str) -> str:
        """Return ` (from FILE:LINE)` for a value of head-agent.auto.ini, where nobody would look for it, or nothing."""
        return f" (from {self.auto_lines[key]})" if key in self.auto_lines else ""

    @property
    def warnings(self) -> list[Text]:
        """What a check of the file says about retired keys."""
        return list(self.retired.warnings())

    @property
    def boot_directory(self) -> Path | None:
        """`boot.directory`, unless the store is the platform's, which boots its nodes itself."""
        return None if self.store_from_platform else self.boot.directory

    @property
    def boot_url(self) -> str | None:
        """`boot.url`, if this head has a boot directory."""
        return self.boot.url if self.boot_directory else None

    @property
    def verify_interval(self) -> float:
        """`files.verify_every` in seconds, or its default for this store."""
        if self.files.verify_every is None:
            return 0.0 if self.store_from_platform else 30 * 86400.0
        return self.files.verify_every

    @property
    def needs_platform_url(self) -> bool:
        """True if only the platform knows which files are needed, and the agent cannot ask it."""
        return self.store_from_platform and not (self.files.platform_url or self.files.records_complete)
