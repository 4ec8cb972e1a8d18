"""The files beside an archive: the settings that no earlier release has."""

import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from make_cluster import Making

HERE = Path(__file__).resolve().parent

NODE = """\
# Every setting that the files of earlier releases lack, with a value that it took. The files are in the archive.
cluster = "dev"
node_id = 1
data_dir = "unused"

[listen]
api = "127.0.0.1:31900"
peer = "127.0.0.1:31901"

[tls]
ca = "ca/ca.crt"
cert = "node-1/node.crt"
key = "node-1/node.key"

[status]
ignore = ["directory-import", "sign-in-settings"]
"""
AGENT = """\
# Every setting of the agent that the files of earlier releases lack, with a value that it took.
"""
# What NODE names, and the cluster does not have.
FILES: dict[str, str] = {}


def flattened(table: dict[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, value in table.items():
        if isinstance(value, dict):
            yield from flattened(value, f"{prefix}{name}.")
        else:
            yield prefix + name, value


def assert_complete() -> None:
    """Each setting in the manual is here, or in the file of an earlier release."""
    for kind, new, page in (("node", NODE, "reference/settings.md"), ("agent", AGENT, "reference/agents.md")):
        texts = [new, *(file.read_text(encoding="utf-8") for file in HERE.glob(f"*.{kind}.toml"))]
        names = (name for text in texts for name, _ in flattened(tomllib.loads(text)))
        # The manual does not name a receiver, or the rows of a table of reasons.
        known = {re.sub(r"^notify\.\w+", "notify.NAME", name).removesuffix(".PIN") for name in names}
        manual = (HERE.parent.parent / "docs" / page).read_text(encoding="utf-8")
        tables = "".join(re.findall(r"(?m)^\| setting \|.*\n(?:\|.*\n)+", manual))
        # The names with capitals are values in the registry of Windows.
        documented = set(re.findall(r"(?m)^\| `([a-z_.]+|notify\.NAME\.\w+)`", tables))
        assert documented, f"docs/{page} has no table of settings"
        assert documented <= known, f"make_companions.py lacks settings: {sorted(documented - known)}"


def add_files(m: Making) -> None:
    for name, content in FILES.items():
        path = Path(m.path(name))
        path.touch(0o600)
        path.write_text(content)
    m.expected["settings"] = dict(flattened(tomllib.loads(NODE)))


def write(name: str) -> None:
    Path(f"{name}.node.toml").write_text(NODE, encoding="utf-8")
    Path(f"{name}.agent.toml").write_text(AGENT, encoding="utf-8")
