"""The IDs that findings had until 0.3.0: a hash of the check, the subject and the start of the sentence."""

import hashlib
import re

from agent.doctor.finding import Finding

_EXTRA_DETAIL = re.compile(r" ?\([^)]*\)|[:;].*", re.DOTALL)
_AMOUNT = re.compile(r"\d[\w.%]*( [\w%]+)?")
"""A number and its unit."""
_FORMER_WORDS = {
    "cannot run an etcd member": "cannot hold the database",
    "its etcd member is a learner": "its member has no vote",
    "quorum of the etcd members": "quorum of the database's members",
    "etcd member": "member of the database",
    "waits to become an etcd voter": "waits for its vote in the database",
    "within systemd's timeout": "within systemd's time limit",
}
"""The words of 0.3.0 for those of today. They are replaced in this order."""


def compute_former_id(finding: Finding) -> str:
    """Return the ID under which a stored entry without items has a finding."""
    problem = _AMOUNT.sub("#", _EXTRA_DETAIL.sub("", _former_detail(finding)))
    text = f"{finding.check}\n{finding.subject}\n{problem}"
    return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()[:6]


def _former_detail(finding: Finding) -> str:
    """Return the sentence of 0.3.0. A finding whose sentence has changed since then needs a case here."""
    match finding.cause:
        case "store-empty":
            return "objects refer to 2 files, and none of them is there. Is the store's file system mounted?"
        case "file-missing":
            count = len(finding.items)
            names = ", ".join(sorted(finding.items)[:3]) + (f" and {count - 3} more" if count > 3 else "")
            return f"{names} {'is' if count == 1 else 'are'} missing on every head"
        case "disk-read-only":
            return "the disk is read-only"
        case _:
            detail = finding.detail
            for words, former in _FORMER_WORDS.items():
                detail = detail.replace(words, former)
            return detail
