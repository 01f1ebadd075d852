"""The former place of these types. Import them from their own modules."""

from agent.files.file_entries import FileInspection, FileStat, KeptFile, TrashedFile
from agent.records.record import Kind, Record, RecordFinding
from agent.tls.cluster_members import Head

__all__ = ["FileInspection", "FileStat", "Head", "KeptFile", "Kind", "Record", "RecordFinding", "TrashedFile"]
