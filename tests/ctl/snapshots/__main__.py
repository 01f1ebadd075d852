"""`make snapshots`: rewrite the snapshots from the recordings."""

from tests.ctl.snapshots.transcript import EXPECTED, list_snapshots, replay

snapshots = {EXPECTED / f"{name}.txt": replay(name) for name in list_snapshots()}
for stale in set(EXPECTED.glob("*/*.txt")) - snapshots.keys():
    stale.unlink()
for path, text in snapshots.items():
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")
