"""How this copy of the agent was installed, and where its own files are."""

from pathlib import Path

PACKAGE = Path(__file__).parents[2]
DATA = PACKAGE / "data"
"""The units and the other files that `cw-headctl setup` installs."""

IS_PIP = DATA.is_dir()
"""False for the deb, the rpm and `make install`. They put these files in their places themselves."""

PACKAGED_DOCUMENTS = Path("/usr/share/doc/clusterware-head-agent/docs")
DOCUMENTS = DATA / "docs" if IS_PIP else PACKAGED_DOCUMENTS
