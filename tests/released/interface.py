#!/usr/bin/env python3
"""Lists the names that the manual of a release shows, or checks that a later program still has them.

usage: interface.py list TREE               prints the names of the release whose source is in TREE
       interface.py check STRONGROOM LIST   prints the names of LIST that are gone, and fails if there are any

Each line of a list has a place, and the names in it. Commands, flags and their values are checked against the program,
and metrics against running nodes. Variables, settings, routes and gRPC fields are checked against this tree's manual
and `.proto` files, which other tests compare with the program.
"""

import json
import re
import subprocess
import sys
import tempfile
import time
import tomllib
import urllib.request
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from check import PATIENCE_SECONDS

Name = tuple[str, str]
TREE = Path(__file__).resolve().parents[2]


def read(tree: Path, *patterns: str) -> str:
    return "\n".join(file.read_text(encoding="utf-8") for pattern in patterns for file in sorted(tree.glob(pattern)))


def arguments(command: str, section: str) -> Iterator[Name]:
    """The flags and values in the lists of a section of the command reference."""
    for entry in re.findall(r"(?m)^- `.*(?:\n  .*)*", section):
        entry = " ".join(entry.split())
        flags = re.findall(r"(?:^- |(?:Older|Other) name: )`(--[a-z0-9-]+)", entry)
        yield from ((command, flag) for flag in flags)
        if values := re.search(r"Values: `(.*?)`\.", entry):
            yield from ((" ".join([command, *flags[:1]]), value) for value in values[1].split("`, `"))


def commands(tree: Path) -> Iterator[Name]:
    front, *sections = re.split(r"(?m)^####? ", read(tree, "docs/reference/commands.md"))
    common = list(arguments("strongroom", front))
    yield from [*common, ("strongroom", "help"), ("strongroom", "--help"), ("strongroom", "--version")]
    for section in sections:
        path = section.partition("\n")[0]
        for name in [path, *re.findall(r"`(?:strongroom )?([a-z -]+)` is (?:another|an older) name", section)]:
            parent, _, word = f"strongroom {name}".rpartition(" ")
            yield parent, word
        yield from arguments(f"strongroom {path}", section)
        # Only a command without subcommands has an example.
        if "```" in section:
            yield from ((f"strongroom {path}", flag) for place, flag in common if place == "strongroom")


def metrics(tree: Path) -> Iterator[Name]:
    text = read(tree, "docs/servers/alerts.md", "cluster/observability/*")
    return (("metric", name) for name in re.findall(r"strongroom_[a-z0-9_]+", text))


def grpc(file: Path) -> Iterator[Name]:
    """The calls of each service, the fields of each message, and the values of each enum."""
    scopes: list[str] = []
    text = re.sub(r"//.*", "", file.read_text(encoding="utf-8"))
    package = re.findall(r"package (\S+);", text)
    for statement, end in re.findall(r"([^;{}]*)([;{}])", text):
        words = re.findall(r"[\w.]+", statement.partition("[")[0])
        if end == "}":
            scopes.pop()
            continue
        if scopes and words[:1] not in ([], ["reserved"], ["option"]) and (end == ";" or words[0] == "rpc"):
            yield "grpc " + ".".join(package + scopes), ",".join(words)
        if end == "{":
            scopes.append(words[1])


def described(tree: Path) -> Iterator[Name]:
    """The names that are checked against the manual and the `.proto` files."""
    for name in re.findall(r"Variable:\s+`(\w+)`", read(tree, "docs/reference/commands.md")):
        yield "variable", name
    for place, page, title in (
        ("node setting", "settings", "setting"),
        ("agent setting", "agents", "setting"),
        ("Windows setting", "agents", "value"),
        ("Windows agent", "agents", "`strongroom agent`"),
    ):
        tables = re.findall(rf"(?m)^\| {title} \|.*\n((?:\|.*\n)+)", read(tree, f"docs/reference/{page}.md"))
        for cell in re.findall(r"(?m)^\| (`.*?) \|", "".join(tables)):
            for code in re.findall(r"`(.*?)`", cell):
                first, *flags = [code.split()[0], *re.findall(r"(?<=[ \[])--[a-z-]+", code)]
                yield from [(place, first), *((f"{place} {first}", flag) for flag in flags)]
    routes = read(tree, "docs/reference/api.md", "docs/reference/agents.md")
    for method, path in re.findall(r"(?m)^\| `(GET|POST) (\S+)` \|", routes):
        yield f"route {path}", method
    for file in sorted(tree.glob("proto/**/*.proto")):
        if file.name != "peer.proto":
            yield from grpc(file)


def completions(program: str) -> dict[str, list[str]]:
    """What may follow each command, and each flag that takes one of a few values. A hyphen in a place is a space."""
    script = subprocess.run([program, "completions", "bash"], check=True, stdout=subprocess.PIPE, text=True).stdout
    found, command, flag = {}, None, None
    for line in script.splitlines():
        if label := re.fullmatch(r" {8}(strongroom[a-z_-]*)\)", line):
            command, flag = label[1].replace("__subcmd__", " "), None
        elif label := re.fullmatch(r" {16}(--?[a-z0-9-]+)\)", line):
            flag = label[1]
        elif command and (words := re.search(r'opts="(.+)"', line)):
            found[command.replace("-", " ")] = words[1].split()
        elif flag and (values := re.search(r'compgen -W "([^$"]+)"', line)):
            found[f"{command} {flag}".replace("-", " ")] = values[1].split()
    return found


def parses(program: str, line: list[str]) -> bool:
    """Whether the program accepts the words of `line`. It only prints help, and runs no command."""
    ask = [] if "help" in line[:-1] else ["--help"]
    answer = subprocess.run([program, *line, *ask], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    lacks_value = line[-1].startswith("-") and " needs a value" in answer.stderr
    return answer.returncode == 0 or lacks_value


def is_alias(program: str, place: str, word: str) -> bool:
    """Whether `word` may follow `place`, although the completions lack it. A place for any word proves nothing."""
    line, nonsense = place.split()[1:], "--no-such-option" if word.startswith("-") else "no-such-word"
    return parses(program, [*line, word]) and not parses(program, [*line, nonsense])


def published(program: str, wanted: set[str]) -> set[str]:
    """The metrics of a new cluster. Some appear only after a while, so it waits for all that are wanted."""
    found: set[str] = set()
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen([program, "dev", "--dir", folder], stdout=subprocess.DEVNULL) as cluster,
    ):
        deadline = time.monotonic() + PATIENCE_SECONDS
        try:
            while not wanted <= found and cluster.poll() is None and time.monotonic() < deadline:
                time.sleep(0.2)
                # The nodes may not have started yet.
                with suppress(OSError, ValueError):
                    for node in json.loads(Path(folder, "cluster.json").read_text())["nodes"]:
                        admin = tomllib.loads(Path(node["config"]).read_text())["listen"]["admin"]
                        with direct.open(f"http://{admin}/metrics", timeout=PATIENCE_SECONDS) as page:
                            found.update(re.findall(r"(?m)^(?:# TYPE )?(\w+)", page.read().decode()))
        finally:
            cluster.terminate()
    return found


def gone(program: str, names: list[Name]) -> Iterator[Name]:
    completed, present = completions(program), set(described(TREE))
    if wanted := {name for place, name in names if place == "metric"}:
        present.update(("metric", name) for name in published(program, wanted))
    for place, name in names:
        if place.startswith("strongroom"):
            is_there = name in completed.get(place.replace("-", " "), []) or is_alias(program, place, name)
        else:
            is_there = (place, name) in present
        if not is_there:
            yield place, name


def write(names: Iterable[Name]) -> None:
    places = defaultdict(list)
    for place, name in dict.fromkeys(names):
        places[place].append(name)
    for place, found in sorted(places.items()):
        print(f"{place}: {' '.join(found)}")


def main() -> None:
    match sys.argv[1:]:
        case ["list", tree]:
            write([*commands(Path(tree)), *sorted(metrics(Path(tree))), *described(Path(tree))])
        case ["check", program, file]:
            lines = (line.split(": ") for line in Path(file).read_text(encoding="utf-8").splitlines())
            names = [(place, name) for place, found in lines for name in found.split()]
            missing = [f"{place} {name}" for place, name in gone(program, names)]
            sys.exit("\n".join(missing) if missing or not names else 0)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
