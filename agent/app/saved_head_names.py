"""Keeps the names of the heads on the disk, so that the journal has them also without their records."""

from agent.base.state_file import PersistentState, StateSaver, read_or_empty
from agent.log.head_names import HeadNames

STATE_FILE = "head-names.json"


class SavedHeadNames:
    """The file of the names. Without it, a line about a former head has only the uid, so its errors are ignored."""

    def __init__(self, names: HeadNames, file: PersistentState) -> None:
        self._names = names
        self._file = file
        self.saver = StateSaver("names of heads", file, lambda: names.by_uid)

    async def load(self) -> None:
        """Read the file. Call this before the records are read, whose names are newer."""
        saved = await read_or_empty(self._file, dict[str, str])
        self.saver.saved = saved
        self._names.update(saved)
        self.saver.changed.set()
