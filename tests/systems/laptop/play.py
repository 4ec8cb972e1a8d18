"""Plays scenes, each with a fresh laptop and a cluster of its own. `run` starts this.

A scene is a module with a function `play(guest, cluster)`. It gets a guest that is switched off.
"""

import argparse
import importlib
import sys
import traceback
from pathlib import Path

from claims import claim, failures
from guest import Guest

from cluster import Cluster

SCENES = ["laptop", "disks", "tokens", "grub", "boot", "node"]


def play(name, options):
    scene = importlib.import_module(name)
    print(f"\n{name}: {scene.__doc__.splitlines()[0]}", flush=True)
    cluster = Cluster(options.program, options.work / name / "cluster")
    guest = Guest(options.work / name, options.image)
    try:
        cluster.create()
        guest.prepare([*options.work.glob("*.deb"), cluster.enrolment_key], cluster.ports)
        scene.play(guest, cluster)
    except Exception:
        traceback.print_exc()
        claim(f"the scene {name} runs to its end", False)
    finally:
        guest.pull_plug()
        cluster.stop()


def main():
    parser = argparse.ArgumentParser(prog="tests/systems/laptop/run")
    parser.add_argument("--check", action="store_true", help="only check the names of the scenes")
    for folder in "--program", "--image", "--work":
        parser.add_argument(folder, type=Path)
    parser.add_argument("scenes", nargs="*")
    options = parser.parse_args()
    if unknown := [name for name in options.scenes if name not in SCENES]:
        parser.exit(2, f"tests/systems/laptop: there is no scene {unknown[0]}; choose from {', '.join(SCENES)}\n")
    if options.check:
        return
    for name in dict.fromkeys(options.scenes or SCENES):
        play(name, options)
    if failures:
        sys.exit(f"\nfailed claims: {len(failures)}; the consoles and journals are in {options.work}")


if __name__ == "__main__":
    main()
