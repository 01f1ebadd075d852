"""The site's certificate for clients. Without one, clients get the head's own certificate."""

import os
import ssl
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import structlog
from cryptography import x509

from agent.base.jobs.outage import Outage
from agent.base.text.advice import Message, Worded, command, ctl
from agent.config import LiveConfig
from agent.config.system_files import AGENT_USER
from agent.tls.ca_certificates import CERTIFICATE_ERRORS
from agent.tls.system_policy import PolicyContext

log = structlog.get_logger()

_HIDDEN_BY_UNIT = ("/home", "/root", "/run/user", "/boot")
_FileStamp = tuple[int, int, int]


class SiteCertificateFiles(NamedTuple):
    """The files of a certificate. `stamps` changes when a file changes."""

    certificate: Path
    key: Path | None
    """None: the key is in the certificate's file."""
    stamps: tuple[_FileStamp, ...]


class SiteCertificate:
    """Loads `[api] certificate` and `[api] key`, again if a file changes. All methods block."""

    def __init__(self, live: LiveConfig, now: Callable[[], datetime]) -> None:
        self._live = live
        self._now = now
        self._loaded_files: SiteCertificateFiles | None = None
        self._load_error: str | None = None
        self._problem: str | None = None
        self._outage = Outage()
        self.expires_at: datetime | None = None
        """When the last loaded certificate expires."""
        self.closed_directory: Path | None = None
        """The directory that has kept the agent from one of the files at the last attempt."""

    @property
    def problem(self) -> str | None:
        """Why the configured certificate is not used. None if it is, or if none is configured."""
        self.files()
        return self._problem

    def files(self) -> SiteCertificateFiles | None:
        """Return the certificate for clients. None for the head's own."""
        api = self._live.config.api
        if api.certificate is None:
            self._loaded_files = self._load_error = self._problem = self.expires_at = None
            self._outage.end()
            return None
        problem = self._reload_if_changed(api.certificate, api.key)
        if problem is None and self.expires_at is not None and self.expires_at <= self._now():
            problem = f"{api.certificate} expired on {self.expires_at:%Y-%m-%d}"
        if problem is None:
            self._outage.end()
        elif self._outage.should_log(problem):
            log.warning(
                "Site certificate not used", reason=problem, todo=Worded(advise_on_files(self.closed_directory))
            )
        self._problem = problem
        return self._loaded_files if problem is None else None

    def _reload_if_changed(self, certificate: Path, key: Path | None) -> str | None:
        """Load the files if they changed. Returns why they cannot be used."""
        self.closed_directory = None
        try:
            stamps = tuple(_file_stamp(path) for path in (certificate, key) if path is not None)
        except OSError as err:
            self._loaded_files = None
            if isinstance(err, PermissionError):  # stat needs no permission on the file itself.
                self.closed_directory = _find_closed_directory(Path(err.filename))
            return f"cannot read {err.filename}: {err.strerror}"
        files = SiteCertificateFiles(certificate, key, stamps)
        if files != self._loaded_files:
            self._loaded_files, self._load_error, self.expires_at = files, None, None
            try:
                self.expires_at = x509.load_pem_x509_certificate(certificate.read_bytes()).not_valid_after_utc
                load_site_certificate(PolicyContext(ssl.PROTOCOL_TLS_SERVER), files)
            except OSError as err:  # SSLError is one.
                self._load_error = f"cannot load {certificate}{f' with {key}' if key else ''}: {err.strerror or err}"
            except CERTIFICATE_ERRORS:
                self._load_error = f"{certificate} has no well-formed PEM certificate (the file must be UTF-8)"
        return self._load_error


def advise_on_files(closed_directory: Path | None) -> Message:
    """Say how clients get a valid certificate of the site."""
    if closed_directory is None:
        return Message(
            t"the files of [api] certificate and key must be valid, and readable for group clusterware-agent. "
            t"Renew them, or correct their group and mode; no restart is needed"
        )
    move = Message(
        t"move the file to /etc/clusterware-head-agent, name it in [api], and run `{ctl('setup', root=True)}`"
    )
    if any(map(closed_directory.is_relative_to, _HIDDEN_BY_UNIT)):
        return Message(t"the agent's unit hides the directory {closed_directory}: {move}")
    admit = command("setfacl", "-m", f"g:{AGENT_USER}:x", closed_directory, root=True)
    return Message(t"the agent may not enter the directory {closed_directory}. Admit it with `{admit}`, or {move}")


def _find_closed_directory(path: Path) -> Path | None:
    """Links count, such as those from /etc/letsencrypt/live to archive."""
    parents = (*reversed(path.parents), *reversed(Path(os.path.realpath(path)).parents))
    return next((parent for parent in parents if not os.access(parent, os.X_OK, effective_ids=True)), None)


def load_site_certificate(context: ssl.SSLContext, files: SiteCertificateFiles) -> None:
    """Use this certificate in the context. Raises OSError, also for a key with a passphrase."""
    context.load_cert_chain(files.certificate, files.key, password="")


def _file_stamp(path: Path) -> _FileStamp:
    status = path.stat()
    return status.st_ino, status.st_ctime_ns, status.st_size  # chmod and chgrp change only the ctime.
