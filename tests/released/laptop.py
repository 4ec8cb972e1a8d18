"""A laptop in a folder: a disk in a file, the agent's profile, and stand-ins for programs that would see the host."""

import json
import os
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from check import NODES, PATIENCE_SECONDS
from make_cluster import tool
from make_devices import STUBS

PASSPHRASE = "my own"
NEW_PASSPHRASE = "Correct horse, battery 1"
# The agent keeps its own key in this extended attribute, which an archive does not hold.
ATTRIBUTE = "user.strongroom-key"


class Laptop:
    def __init__(self, program: str, folder: str) -> None:
        self.program, self.folder = program, Path(folder)
        self.disk, self.profile = str(self.folder / "disk"), self.folder / "profile"

    def agent(
        self, *arguments: str, killed_at: str = "", answers: Sequence[str] = ()
    ) -> subprocess.CompletedProcess[str]:
        """Runs the agent as after a restart. The system, with the agent's folder, is inside the disk.

        With `answers` it runs on a terminal, and a person gives them in turn.
        """
        system = {"name": self.disk, "fstype": "crypto_LUKS", "children": [{"uuid": "system", "mountpoints": ["/"]}]}
        stubs = STUBS | {"lsblk": f"echo '{json.dumps({'blockdevices': [system]})}'", "findmnt": "echo system"}
        with tempfile.TemporaryDirectory() as programs, tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
            if answers:
                Path(programs, "answers").write_text("".join(f"{answer}\n" for answer in answers))
                stubs["systemd-ask-password"] = f"cd '{programs}' && head -n 1 answers | grep . && sed -i 1d answers"
            for name, script in stubs.items():
                Path(programs, name).touch(0o700)
                Path(programs, name).write_text(f"#!/bin/sh\n{script}\n")
            config = Path(programs, "agent.toml")
            config.write_text(f'machine = "{self.folder.name}"\nruntime_dir = "{memory}/keys"\nusers = ["zoe"]\n')
            command = [self.program, "agent", *arguments, "--config", config, "--profile", self.profile]
            command += ["--endpoints", NODES[1], "--timeout", str(PATIENCE_SECONDS)]
            settings = {"PATH": f"{programs}:{os.environ['PATH']}", "STRONGROOM_AGENT_KILL": killed_at}
            with open("/dev/ptmx" if answers else os.devnull, "r+b", buffering=0) as given:
                return subprocess.run(command, env=os.environ | settings, stdin=given, capture_output=True, text=True)

    def status(self) -> Any:
        return json.loads(self.agent("status", "--output", "json").stdout)

    def key_id(self) -> str:
        return json.loads((self.profile / "agent-state.json").read_text())["volumes"][0]["key"]["id"]

    def own_keys(self) -> dict[str, str]:
        return {file.name: os.getxattr(file, ATTRIBUTE).hex() for file in self.profile.glob("own-keys/*-*")}

    def restore_own_keys(self, keys: dict[str, str]) -> None:
        for name, key in keys.items():
            os.setxattr(self.profile / "own-keys" / name, ATTRIBUTE, bytes.fromhex(key))

    def opens(self, secret: bytes) -> bool:
        command = ["cryptsetup", "open", "--test-passphrase", "--disable-external-tokens", "-d", "-", self.disk]
        return not subprocess.run(command, input=secret, capture_output=True).returncode

    def slots(self) -> int:
        lines = tool("cryptsetup", "luksDump", self.disk).decode().splitlines()
        return sum(line.endswith((": ENABLED", ": luks2")) for line in lines)
