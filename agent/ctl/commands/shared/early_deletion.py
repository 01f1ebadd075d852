"""What a plan or a result adds to its promise of an undo while the disk is nearly full."""

from __future__ import annotations

from agent.ctl.display.blocks import Diagnostic

EARLY_DELETION = Diagnostic(
    "Warning: the disk is fuller than [files] trash_watermark, so files may be deleted permanently after only "
    "one hour in the trash."
)
