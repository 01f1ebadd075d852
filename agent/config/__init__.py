"""The configuration: typed, immutable sections, loaded from INI files. An invalid file is refused."""

from agent.config.loader import LiveConfig, changed_keys, load, reload
from agent.config.parser import CONFIG_PATH, ConfigError
from agent.config.read_permission import check_readable
from agent.config.sections import (
    AccessConfig,
    ApiConfig,
    AuthConfig,
    CheckConfig,
    DatabaseConfig,
    FilesConfig,
    HeadConfig,
    LogConfig,
    ServicesConfig,
    StateConfig,
)
from agent.config.whole import Config

__all__ = [
    "CONFIG_PATH",
    "AccessConfig",
    "ApiConfig",
    "AuthConfig",
    "CheckConfig",
    "Config",
    "ConfigError",
    "DatabaseConfig",
    "FilesConfig",
    "HeadConfig",
    "LiveConfig",
    "LogConfig",
    "ServicesConfig",
    "StateConfig",
    "changed_keys",
    "check_readable",
    "load",
    "reload",
]
