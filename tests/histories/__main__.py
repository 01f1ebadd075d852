"""Play histories of joins, leaves and evictions with consecutive seeds, until the time is over or one breaks a law."""

import argparse
import time
from itertools import count

from tests.histories.generator import generate
from tests.histories.runner import Run
from tests.histories.site import open_site


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hours", type=float, default=0.0, help="default: one history")
    parser.add_argument("--seed", type=int, default=int(time.time()), help="of the first history")
    arguments = parser.parse_args()
    end = time.monotonic() + arguments.hours * 3600
    with open_site() as site:
        for seed in count(arguments.seed):
            history = generate(seed)
            print(f"SEED={seed} {history}", flush=True)
            try:
                run = Run(site, history)
                run.play()
            except AssertionError, TimeoutError:
                print(site.describe(), flush=True)
                raise
            print(f"  ok, {len(run.acknowledged)} acknowledged writes", flush=True)
            if time.monotonic() >= end:
                break


if __name__ == "__main__":
    main()
