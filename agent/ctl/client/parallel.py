"""Asks several heads at the same time."""

import threading
from collections.abc import Callable, Collection
from concurrent.futures import Future, wait


def run_in_parallel[T](work: Callable[[str], T], uids: Collection[str]) -> dict[str, T]:
    """Call `work` with each uid, and return the results by uid. Raises the first exception after all have ended."""
    results = {uid: Future[T]() for uid in uids}

    def run(uid: str) -> None:
        try:
            results[uid].set_result(work(uid))
        except BaseException as err:  # noqa: BLE001  # The caller's thread raises it.
            results[uid].set_exception(err)

    for uid in uids:
        # Not a ThreadPoolExecutor: after Ctrl-C, the exit would wait for its threads, and so for slow heads.
        threading.Thread(target=run, args=(uid,), daemon=True).start()
    wait(results.values())
    return {uid: result.result() for uid, result in results.items()}
