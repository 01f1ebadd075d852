"""Compares a file that the operator names with the file that an object has in a field."""

from agent.base.checksums import parse_checksum
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.records import ReceivedObject
from agent.ctl.commands.objects.upload.input_file import InputFile
from agent.ctl.commands.objects.upload.transfer import stored_checksum


def matches_record(agent: AgentEndpoint, stored: ReceivedObject, field: str, file: InputFile) -> bool:
    """Return whether the record describes this content. Without a recorded checksum, this head's copy decides."""
    recorded = stored.files[field]
    if file.size and recorded.size not in (None, file.size):
        return False
    if checksum := parse_checksum(recorded.chksum):
        return file.checksum(checksum.algorithm) == checksum
    return matches_copy(agent, stored, field, file)


def matches_copy(agent: AgentEndpoint, stored: ReceivedObject, field: str, file: InputFile) -> bool:
    """Return whether this head's copy has this content."""
    # Read the file first: that verifies --chksum, and gives a stream its size.
    checksum = file.checksum()
    if file.is_stored_as(stored.files[field].filename):
        return True
    return checksum == stored_checksum(agent, stored.kind.endpoints.download(field).at(stored.uid), file.size)


def has_intact_copy(agent: AgentEndpoint, stored: ReceivedObject, field: str, file: InputFile) -> bool:
    """Return whether this head's copy has the recorded content, which `file` has too. It leaves a stream unread."""
    recorded = stored.files[field]
    checksum = parse_checksum(recorded.chksum)
    if file.size is not None or checksum is None:
        return matches_copy(agent, stored, field, file)
    download = stored.kind.endpoints.download(field).at(stored.uid)
    return checksum == stored_checksum(agent, download, recorded.size, checksum.algorithm)


def is_up_to_date(agent: AgentEndpoint, stored: ReceivedObject, field: str, file: InputFile) -> bool:
    """Return whether the object has this file and its checksum. So `set` also replaces a lost or damaged copy."""
    if file.size is None:  # A stream can be read only once, so the agent compares it.
        return False
    recorded = stored.files.get(field)
    if recorded is None or not parse_checksum(recorded.chksum):
        return False
    if file.in_store:
        return file.is_stored_as(recorded.filename) and matches_record(agent, stored, field, file)
    return matches_record(agent, stored, field, file) and matches_copy(agent, stored, field, file)
