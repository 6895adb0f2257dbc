"""Adopts a production cluster, recovers it, and gives it back. Needs root; see README.md."""

import argparse
import importlib
import os
import select
import shutil
import sys
import tempfile
import time
import traceback
from pathlib import Path

import fleet
from stages import ADMIN, MEMBERS, STAGES, Adoption, describe_failure

HERE = Path(__file__).parent
HOLD_SECONDS = 240


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/production/run", description=__doc__)
    parser.add_argument("binary", type=Path, help="the program `quorate`")
    parser.add_argument("system", choices=sorted(it.stem for it in HERE.glob("recipes/*.py")))
    parser.add_argument(
        "--programs", type=Path, default=HERE / "../../target/programs", help="what .ci/nightly has installed"
    )
    parser.add_argument("--ansible", type=Path, help="the absolute path of `ansible-playbook`, to test the role")
    parser.add_argument("--until", choices=STAGES + fleet.STAGES, help="the last stage")
    parser.add_argument(
        "--hold", action="store_true", help="after a failure, keep the hosts running and offer to resume"
    )
    parser.add_argument("--resume", choices=STAGES[1:] + fleet.STAGES[1:], help=argparse.SUPPRESS)
    return parser.parse_args()


def hold() -> None:
    """Waits for the name of a stage, and goes on from there with the present source files."""
    print(f"HELD for {HOLD_SECONDS} s. To go on: echo STAGE > {Path.cwd()}/resume")
    pipe = os.open("resume", os.O_RDWR)
    if select.select([pipe], [], [], HOLD_SECONDS)[0]:
        os.execv(sys.executable, [*sys.orig_argv, "--resume", os.read(pipe, 100).decode().strip()])


def main() -> None:
    options = parse()
    if not options.resume:
        work = Path(tempfile.mkdtemp(prefix=f"{options.system}-"))
        (work / "binary").symlink_to(options.binary.resolve(strict=True))
        (work / "programs").symlink_to(options.programs.resolve(strict=True))
        os.chdir(work)
        os.mkfifo("resume")
        print(f"The hosts are in {work}. Their service manager is a FAKE of systemd.")
    system = importlib.import_module(f"recipes.{options.system}").System(MEMBERS, ADMIN)
    adoption = fleet.Fleet(system, options.ansible) if options.ansible else Adoption(system)
    stages = fleet.STAGES if options.ansible else STAGES
    if options.resume:
        adoption.client.thread.start()
    for stage in stages[stages.index(options.resume or stages[0]) : stages.index(options.until or stages[-1]) + 1]:
        print(f"=== {time.strftime('%T')} {stage}")
        try:
            getattr(adoption, stage)()
        except Exception:  # noqa: BLE001 (A mistake in a recipe can be resumed too.)
            traceback.print_exc()
            describe_failure()
            print(f"FAILED in the stage {stage}. See HOST/console and HOST/root/var/log in {Path.cwd()}.")
            if options.hold:
                hold()
            sys.exit(1)
    for host in MEMBERS:
        if host.is_on():
            host.power_off()
    shutil.rmtree(Path.cwd(), ignore_errors=True)
    print(f"=== {time.strftime('%T')} {options.system} passed")


main()
