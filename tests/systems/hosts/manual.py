"""The commands of the manual that run on hosts: lines such as `host-1# strongroom status` in a marked block."""

import re
import shlex
import textwrap
from pathlib import Path

from machines import expect

REPOSITORY = Path(__file__).parents[3]
MARKED_BLOCK = re.compile(r"tests/systems/hosts runs it -->\s*```console\n(.*?) *```", re.DOTALL)
# The words that a reader copies from the output of an earlier command.
PRINTED_WORDS = {"TOKEN": r"strongroom (?:join|login) (\S{100,})"}


class Manual:
    def __init__(self, hosts):
        self.hosts = hosts
        # What a reader puts in the place of a word such as TOKEN.
        self.words = {}
        self.sections = {}
        for page in (REPOSITORY / "docs").rglob("*.md"):
            for section in re.split(r"\n###? ", page.read_text())[1:]:
                lines = "".join(MARKED_BLOCK.findall(section)).splitlines()
                if lines:
                    self.sections[page.stem, section.split("\n")[0]] = [line.strip().split("# ", 1) for line in lines]
        self.not_run = set(self.sections)

    def follow(self, page, heading, answer=None, on=None, before=None, has_terminal=True):
        """Runs the commands of a section, and returns what each has shown.

        `on` replaces the host of every prompt. `before` maps a part of a command to what the reader does before it.
        """
        expect((page, heading) in self.sections, f"docs/{page}.md has no marked block under {heading}")
        self.not_run.discard((page, heading))
        shown = []
        for prompt, command in self.sections[page, heading]:
            for part, prepare in (before or {}).items():
                if part in command:
                    prepare()
            host = on or self.hosts[prompt]
            print(f"  {host.name}# {command}", flush=True)
            command = re.sub(r"\b[A-Z_]+\b", lambda word: self.words.get(word[0], word[0]), command)
            if not has_terminal:
                command = f"setsid --wait sh -ec {shlex.quote(command)} </dev/null |& cat"
            shown.append(host.run(command, answer))
            # The manual's examples of output are taken from here.
            print(textwrap.indent(shown[-1].rstrip(), "    | "), flush=True)
            for word, pattern in PRINTED_WORDS.items():
                if printed := re.search(pattern, shown[-1]):
                    self.words[word] = printed[1]
        return shown

    def expect_all_run(self, is_due):
        missed = sorted(section for section in self.not_run if is_due(section))
        expect(not missed, f"the manual says that this test runs {missed}")
