#!/usr/bin/env -S python3 -B
"""Copies a generated library check from standard input, without the assertions that an earlier release already makes.

usage: unchecked.py EARLIER.rs... <NEW.rs

All files are of one kind: shapes or signatures. Each assertion is one line, so the files of all releases together
check the union of their lines.
"""

import re
import sys
from pathlib import Path

# The generators number their functions and helper types by line.
NUMBERED = re.compile(r"\b(fn f|T)\d+\b")
IMPORT = re.compile(r"^use ([\w:]+::(\w+));$", re.MULTILINE)
UNQUALIFIED_NAME = re.compile(r"(?<!::)(?<!#)\b[A-Z]\w*")


def assertions(program):
    """Maps each line that asserts something to a form without its number, in which types have their full paths."""
    paths = {name: path for path, name in IMPORT.findall(program)}
    return {
        line: UNQUALIFIED_NAME.sub(lambda name: paths.get(name[0], name[0]), NUMBERED.sub(r"\1", line))
        for line in program.splitlines()
        if NUMBERED.search(line) or line.endswith(" as _;")
    }


if __name__ == "__main__":
    checked = {form for file in sys.argv[1:] for form in assertions(Path(file).read_text()).values()}
    program = sys.stdin.read()
    forms = assertions(program)
    print("\n".join(line for line in program.splitlines() if forms.get(line) not in checked))
