"""main.py BINARY [CASE…]: see README.md."""

import os
import sys
import traceback

from harness.s3 import Garage, Minio
from load import base, cost, outage
from restore import restore
from servers import round_trip

CASES = {
    "minio": lambda binary: round_trip(binary, Minio(os.environ["MINIO"], ".")),
    "garage": lambda binary: round_trip(binary, Garage(os.environ["GARAGE"], ".")),
    "cost": cost,
    "base": base,
    "outage": outage,
    "restore": restore,
}


def main(binary, *names):
    if unknown := set(names) - CASES.keys():
        sys.exit(f"unknown cases {sorted(unknown)}; there are {list(CASES)}")
    failed = 0
    names = names or ("minio", "garage")
    for name in names:
        try:
            print(f"ok {name}: {CASES[name](binary)}")
        except (AssertionError, OSError, RuntimeError):
            print(f"FAILED {name}: {traceback.format_exc()}")
            failed += 1
    print(f"RESULT continuous backup: {len(names) - failed} passed, {failed} failed, 0 skipped")
    sys.exit(bool(failed))


main(*sys.argv[1:])
