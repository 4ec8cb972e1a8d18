"""A laptop in a folder: a disk in a file, the agent's profile, and stand-ins for programs that would see the host."""

import json
import os
import subprocess
import tempfile
from pathlib import Path

from check import NODES, PATIENCE_SECONDS
from make_cluster import tool
from make_devices import STUBS

PASSPHRASE = "my own"
# The agent keeps its own key in this extended attribute, which an archive does not hold.
ATTRIBUTE = "user.strongroom-key"


class Laptop:
    def __init__(self, program: str, folder: str) -> None:
        self.program, self.folder = program, Path(folder)
        self.disk, self.profile = str(self.folder / "disk"), self.folder / "profile"

    def agent(self, *arguments: str, killed_at: str = "") -> subprocess.CompletedProcess[str]:
        """Runs the agent as after a restart. The system, with the agent's folder, is inside the disk."""
        system = {"name": self.disk, "fstype": "crypto_LUKS", "children": [{"uuid": "system", "mountpoints": ["/"]}]}
        stubs = STUBS | {"lsblk": f"echo '{json.dumps({'blockdevices': [system]})}'", "findmnt": "echo system"}
        with tempfile.TemporaryDirectory() as programs, tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
            for name, script in stubs.items():
                Path(programs, name).touch(0o700)
                Path(programs, name).write_text(f"#!/bin/sh\n{script}\n")
            config = Path(programs, "agent.toml")
            config.write_text(f'machine = "{self.folder.name}"\nruntime_dir = "{memory}/keys"\nusers = ["zoe"]\n')
            command = [self.program, "agent", *arguments, "--config", config, "--profile", self.profile]
            command += ["--endpoints", NODES[1], "--timeout", str(PATIENCE_SECONDS)]
            settings = {"PATH": f"{programs}:{os.environ['PATH']}", "STRONGROOM_AGENT_KILL": killed_at}
            return subprocess.run(command, env=os.environ | settings, input="", capture_output=True, text=True)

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
