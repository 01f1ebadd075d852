"""The versions of Python and of both OpenSSLs. No update of the distribution repairs those that a package carries."""

import json
import platform
import ssl
import sys
from pathlib import Path

from cryptography.hazmat.backends.openssl import backend

SBOM = Path(sys.prefix, "../../../share/clusterware-head-agent/clusterware-head-agent.cdx.json")
"""Where packaging/install puts it. An installation by pip has none."""


def describe_runtime(sbom_path: Path = SBOM) -> str:
    """Return one line for the doctor. Call this at the start: an upgrade replaces the SBOM before this process."""
    python = f"Python {platform.python_version()}"
    for_tls, for_keys = (" ".join(text.split()[:2]) for text in (ssl.OPENSSL_VERSION, backend.openssl_version_text()))
    try:
        sbom = json.loads(sbom_path.read_bytes())
        package = sbom["metadata"]["component"]["version"]
        is_carried = any(part.get("bom-ref") == "python/openssl" for part in sbom["components"])
    except OSError, ValueError, LookupError, TypeError, AttributeError:
        return f"{python}, {for_tls} for TLS, and {for_keys} for keys"
    if is_carried:
        return f"package {package} carries {python}, {for_tls} for TLS, and {for_keys} for keys"
    return f"package {package} carries {python}, and {for_keys} for keys. TLS uses the system's {for_tls}"
