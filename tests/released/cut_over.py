#!/usr/bin/env python3
"""Upgrades a cluster of 0.4.0 one node after another, and checks that nothing is lost.

usage: cut_over.py STRONGROOM SCENE... [--old PROGRAM_OF_0.4.0] [--seed N]

Each scene begins with disks from the archive in `crashed`, and uses the checks and the ports of its script.
"""

import argparse
import itertools
import json
import os
import random
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable
from pathlib import Path

from crashed import check as crashed
from crashed.check import DESK, NEW_NODES, NODES, PATIENCE_SECONDS, PORTS, Failure, Scene, check

HOLD = "\n[upgrade]\nhold_feature_level = 14\n"
TRY_AGAIN = 75


def format_of(scene: Scene, node: int) -> int:
    return json.loads(Path(scene.data(node, "storage.json")).read_text(encoding="utf-8"))["format"]


def warnings_of(scene: Scene, node: int) -> str:
    """`status` exits with an error without a quorum, and still prints its answer."""
    place = ["--endpoints", f"127.0.0.1:{PORTS[node]}", "--profile", scene.path("profiles", "operator")]
    command = [scene.program, "status", "--output", "json", "--timeout", "10", *place]
    said = subprocess.run(command, capture_output=True, encoding="utf-8", env=scene.environment, check=False)
    return said.stdout or said.stderr


def until_status_says(scene: Scene, node: int, text: str) -> None:
    scene.until(f"node {node} says {text!r}", lambda: "" if text in (said := warnings_of(scene, node)) else said)
    check(f"the status of node {node} says {text!r}", True)


def until_ready(scene: Scene, node: int) -> None:
    """As `strongroom health --wait` in the manual."""

    def obstacle() -> str:
        try:
            urllib.request.urlopen(f"http://127.0.0.1:{PORTS[node] + 2}/readyz", timeout=10).close()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError as error:
            return repr(error)
        return ""

    scene.until(f"node {node} is ready", obstacle)


def check_is_complete(scene: Scene) -> None:
    """The trail tells of one conversion, the old files go, and a restart leaves an ordinary directory."""
    upgrades = [record["details"] for record in scene.trail() if record["event"] == "cluster-upgraded"]
    check(f"the trail tells of one upgrade: {upgrades}", [one["from_level"] for one in upgrades] == [14])
    nodes = list(scene.servers)
    marks = [scene.data(node, "upgrade", "in-use") for node in nodes]
    scene.until("the old files are removed", lambda: list(filter(os.path.exists, marks)))
    scene.kill()
    scene.start(*nodes)
    scene.settle()
    check("no folder `upgrade` is left", not any(os.path.exists(scene.data(node, "upgrade")) for node in nodes))


def stale_first(scene: Scene) -> None:
    """Node 3 lacks the newest keys. It is upgraded first, and node 2 last."""
    scene.start(3)
    until_status_says(scene, 3, "not yet upgraded, or offline: 1, 2")
    free = scene.sample(100)[:3]
    scene.check_reveals("it serves the help desk from its own data", free)
    for role, *command in (("auditor", "audit", "export"), ("officer", "machine", "user", "add", "PC", "TEST\\ann")):
        answer = scene.ask(role, *command, seconds=1)
        check(
            f"`{' '.join(command[:2])}` is told to wait",
            answer.code == TRY_AGAIN and "upgraded" in answer.error,
            answer,
        )
    answer = scene.run("approval", "list", "--as-node", scene.config(3))
    check("root on the node sees the requests for approval", not answer.code, answer.error)
    check("0.4.0 can still open its directory", format_of(scene, 3) == 3)
    scene.kill()
    scene.start(3, 1)
    until_ready(scene, 3)
    check("the majority has no way back", [format_of(scene, node) for node in NODES] == [4, 3, 4])
    scene.start(2)
    scene.settle()
    scene.check_trail()
    check_is_complete(scene)
    free += scene.sample(40)
    scene.check_reveals("old keys and the newest ones are revealed", scene.sample(40))
    scene.check_records(free)


def held(scene: Scene) -> None:
    with open(scene.config(1), "a", encoding="utf-8") as config:
        config.write(HOLD)

    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in Path(scene.data(1)).glob("*/**/*") if path.is_file()}

    before = files()
    scene.start(1)
    code = scene.servers.pop(1).wait(PATIENCE_SECONDS)
    said = Path(scene.path("node-1.log")).read_text(encoding="utf-8")
    check("with a hold the node does not start, and says why", code and "cut-over" in said, said)
    check("nothing is converted", files() == before and format_of(scene, 1) == 3)


def full_disk(scene: Scene) -> None:
    """Needs root, and a mount namespace of its own."""
    data = scene.data(1)
    os.rename(data, f"{data}.old")
    os.mkdir(data)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=48m", "tmpfs", data], check=True)
    try:
        subprocess.run(["cp", "-a", f"{data}.old/.", data], check=True)
        scene.start(1)
        code = scene.servers.pop(1).wait(PATIENCE_SECONDS)
        said = Path(scene.path("node-1.log")).read_text(encoding="utf-8")
        check("the node says how much space it needs", code and "MiB are needed" in said, said)
        check("0.4.0 can still open its directory", format_of(scene, 1) == 3)
        subprocess.run(["mount", "-o", "remount,size=2g", data], check=True)
        scene.start(1, 3)
        until_ready(scene, 1)
        scene.check_reveals("with more space, the newest keys are revealed", scene.sample(40))
    finally:
        scene.kill()
        subprocess.run(["umount", data], check=True)


def restored_while_waiting(scene: Scene) -> None:
    """The other nodes are lost after the survivor was upgraded."""
    scene.start(crashed.SURVIVOR)
    scene.check_reveals("the waiting node reveals keys", scene.sample(100))
    scene.kill()
    answer = scene.run("restore", "--config", scene.config(crashed.SURVIVOR), "--dry-run")
    check("a dry run leaves the way back open", format_of(scene, crashed.SURVIVOR) == 3, answer.error)
    identity = ["--identity", scene.path("offline-identity.txt")]
    answer = scene.run("restore", "--config", scene.config(crashed.SURVIVOR), *identity, "--yes", "--timeout", "60")
    check("`restore` succeeds", not answer.code, answer.error)
    scene.start(crashed.SURVIVOR)
    scene.settle()
    scene.check_trail()
    check_is_complete(scene)
    scene.check_reveals("old keys and the newest ones are revealed", scene.sample(20))


class Load:
    """Devices and a help desk. Each repeats its request at one node after another, as the clients do."""

    def __init__(self, scene: Scene, nodes: tuple[int, ...]) -> None:
        self.scene, self.nodes, self.is_over = scene, nodes, threading.Event()
        # The threads draw from their own generator, so that the seed alone decides the kills.
        self.free, self.random = scene.sample(5), random.Random()
        self.acknowledged_at: list[float] = []
        self.longest_reveal, self.faults = 0.0, []
        self.threads = [threading.Thread(target=self.repeat, args=(work,)) for work in (self.escrow, self.reveal) * 2]
        for thread in self.threads:
            thread.start()

    def repeat(self, work: Callable[[], None]) -> None:
        while not self.is_over.wait(0.05):
            try:
                work()
            except Failure as failure:
                self.faults.append(str(failure))
                return

    def ask(self, role: str, path: str, body: dict) -> dict:
        request, deadline = str(uuid.uuid4()), time.monotonic() + PATIENCE_SECONDS
        for node in itertools.cycle(self.random.sample(self.nodes, len(self.nodes))):
            status, said = self.scene.web_once(node, role, path, body, request)
            if status in (200, 201):
                break
            if status not in (0, 503) or time.monotonic() > deadline:
                raise Failure(f"{path} at node {node}: status {status}: {said}")
            time.sleep(0.02)
        return said

    def escrow(self) -> None:
        key_id = str(uuid.uuid4())
        key = {"machine": f"LOAD-{key_id[:8]}", "volume": "C:", "kind": "generic", "secret": f"secret {uuid.uuid4()}"}
        self.ask("importer", "keys", {**key, "key_id": key_id})
        self.acknowledged_at.append(time.monotonic())
        self.scene.keys[key_id] = {**key, "package": None, "needs_approval": False}

    def reveal(self) -> None:
        key_id, reason, began = self.random.choice(self.free), f"load {uuid.uuid4()}", time.monotonic()
        said = self.ask(DESK, f"keys/{key_id}/reveal", {"reason": reason})
        self.longest_reveal = max(self.longest_reveal, time.monotonic() - began)
        if said["secret"] != self.scene.keys[key_id]["secret"]:
            raise Failure(f"{key_id} has another secret")
        self.scene.reasons.append(reason)

    def until_it_writes(self) -> None:
        wanted = len(self.acknowledged_at) + 5
        self.scene.until("keys are stored", lambda: len(self.acknowledged_at) < wanted and (self.faults or "they wait"))

    def stop(self) -> None:
        self.is_over.set()
        for thread in self.threads:
            thread.join()


class Rolling:
    """A cluster that the real program of 0.4.0 runs, with a way to restart each node as either release."""

    def __init__(self, scene: Scene, old: str, count: int) -> None:
        self.scene, self.old, self.new = scene, old, scene.program
        self.nodes = (*NODES, *NEW_NODES)[:count]
        # The command line stays that of 0.4.0 until the end, as on the computers of the staff.
        scene.program = old
        scene.start(*self.nodes)
        for node in self.nodes[len(NODES) :]:
            add = ["member", "add", f"127.0.0.1:{PORTS[node] + 1}"]
            scene.until(f"node {node} is added", lambda add=add: scene.ask("operator", *add, nodes=NODES).error)
        scene.settle()

    def restart(self, node: int, program: str, is_killed: bool = False) -> None:
        if server := self.scene.servers.pop(node, None):
            server.kill() if is_killed else server.terminate()
            server.wait()
        self.scene.program = program
        self.scene.start(node)
        self.scene.program = self.old

    def finish(self) -> None:
        scene = self.scene
        scene.program = self.new
        scene.settle()
        scene.check_trail()
        scene.check_reveals(f"all {len(scene.keys)} acknowledged keys are revealed", list(scene.keys))
        check_is_complete(scene)


def under_load(scene: Scene, old: str, count: int, kills: int) -> None:
    """Follows the manual. With `kills`, nodes are also killed at random points, and nobody waits until one is ready."""
    cluster = Rolling(scene, old, count)
    load = Load(scene, cluster.nodes)
    try:
        load.until_it_writes()
        order = random.sample(cluster.nodes, count)
        for upgraded, node in enumerate(order, 1):
            cluster.restart(node, cluster.new, is_killed=bool(kills) and random.random() < 0.5)
            for _ in range(kills):
                time.sleep(random.uniform(0, 2.5))
                cluster.restart(random.choice(order[:upgraded]), cluster.new, is_killed=True)
            if kills:
                continue
            until_ready(scene, node)
            load.until_it_writes()
            if upgraded == count - 1:
                until_status_says(scene, node, f"node {order[-1]} still runs the earlier release")
        load.until_it_writes()
    finally:
        load.stop()
    check(f"{len(load.acknowledged_at)} escrows and {len(scene.reasons)} reveals succeed", not load.faults, load.faults)
    pause = max(later - earlier for earlier, later in itertools.pairwise(sorted(load.acknowledged_at)))
    print(f"  MEASURED: writes paused for {pause:.1f} s, and the slowest reveal took {load.longest_reveal:.1f} s")
    cluster.finish()


def way_back(scene: Scene, old: str) -> None:
    """Node 1 is upgraded, serves alone in an outage, goes back, and is later upgraded again."""
    cluster = Rolling(scene, old, 3)
    cluster.restart(1, cluster.new)
    until_ready(scene, 1)
    until_status_says(scene, 1, "not yet upgraded, or offline: 2, 3")
    key_id = scene.sample(100)[0]
    status, said = scene.web_once(1, DESK, f"keys/{key_id}/reveal", {"reason": "sent elsewhere"})
    check("it sends the help desk to the old nodes", status == 503 and str(PORTS[2]) in str(said), said)
    scene.check_new_writes()
    scene.kill(2)
    # Long enough for node 3 to know that it has no leader.
    for _ in range(20):
        time.sleep(0.5)
        status, said = scene.web_once(1, DESK, f"keys/{key_id}/reveal", {"reason": "sent elsewhere"})
        if status != 503 or str(PORTS[3]) not in str(said):
            raise Failure(f"node 1 answers although node 3 has newer data: status {status}")
    check("it sends the help desk to an old node that has no quorum, but newer data", True)
    scene.kill(3)
    scene.check_reveals("it serves alone once they are gone", [key_id])
    cluster.restart(1, old, is_killed=True)
    scene.start(2, 3)
    scene.settle()
    scene.check_trail()
    for node in NODES:
        cluster.restart(node, cluster.new)
        until_ready(scene, node)
    cluster.finish()


def scenes(old: str) -> dict[str, tuple[Callable[[Scene], None], str]]:
    """Each scene, with the folder of the archive that it begins with."""
    return {
        "stale-first": (stale_first, "killed"),
        "held": (held, "clean"),
        "full-disk": (full_disk, "killed"),
        "restored-while-waiting": (restored_while_waiting, "survivor"),
        # These need `--old`.
        "way-back": (lambda scene: way_back(scene, old), "clean"),
        "three": (lambda scene: under_load(scene, old, 3, kills=0), "clean"),
        "five": (lambda scene: under_load(scene, old, 5, kills=0), "clean"),
        "three-killed": (lambda scene: under_load(scene, old, 3, kills=4), "clean"),
        "five-killed": (lambda scene: under_load(scene, old, 5, kills=3), "clean"),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program", metavar="STRONGROOM", type=os.path.abspath)
    parser.add_argument("scenes", metavar="SCENE", nargs="+", choices=scenes(""))
    parser.add_argument("--old", metavar="PROGRAM", type=os.path.abspath, help="the program of 0.4.0")
    parser.add_argument("--seed", type=int, default=1, help="for the order of the nodes, and the kills")
    arguments = parser.parse_args()
    random.seed(arguments.seed)
    crashed.SCENES = scenes(arguments.old)
    with tempfile.TemporaryDirectory(prefix="strongroom-cut-over-") as folder:
        with tarfile.open(crashed.ARCHIVE) as archive:
            # Private keys must keep their modes.
            archive.extraction_filter = getattr(tarfile, "tar_filter", None)
            archive.extractall(folder)
        results = [crashed.holds(name, arguments.program, os.path.join(folder, "crashed")) for name in arguments.scenes]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
