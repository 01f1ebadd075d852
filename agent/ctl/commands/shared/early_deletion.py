"""What a plan or a result adds to its promise of an undo while the trash is in the way on a full disk."""

from agent.ctl.display.blocks import Diagnostic

EARLY_DELETION = Diagnostic(
    "Warning: the disk is fuller than [files] trash_watermark and the trash is in the way, so files may be deleted "
    "permanently after only one hour in the trash."
)
