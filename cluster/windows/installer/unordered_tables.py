#!/usr/bin/env python3
"""Prints the tables of an MSI whose rows are not stored in the order of their primary keys: unordered_tables.py MSI

A text counts by its number in the string pool, not by its letters. msitools does not show these numbers, so this reads
the streams of the file with gsf.
"""

import itertools
import string
import subprocess
import sys

# Bits in the type of a column.
SIZE, TEXT, PRIMARY_KEY = 0xFF, 0x800, 0x2000
# The two tables that describe the others.
CATALOGUE = {"_Tables": [PRIMARY_KEY | TEXT], "_Columns": [PRIMARY_KEY | TEXT, PRIMARY_KEY | 2, TEXT, 2]}
NAME_ALPHABET = string.digits + string.ascii_uppercase + string.ascii_lowercase + "._"


class Database:
    def __init__(self, path: str) -> None:
        self.path = path
        self.streams = self.gsf("list").decode().split()

    def gsf(self, verb: str, *arguments: bytes) -> bytes:
        return subprocess.check_output(["env", "LC_ALL=C.UTF-8", "gsf", verb, self.path, *arguments])

    def stream(self, table: str) -> bytes:
        """The name of a stream packs two letters into one character. An empty table may have no stream."""
        digits = [NAME_ALPHABET.index(letter) for letter in table]
        pairs = itertools.zip_longest(digits[::2], digits[1::2])
        name = "\u4840" + "".join(
            chr(0x4800 + low if high is None else 0x3800 + low + 64 * high) for low, high in pairs
        )
        return self.gsf("cat", name.encode()) if name in self.streams else b""

    def strings(self) -> list[str]:
        """The pool has a header, and then a length and a count of uses for each string."""
        pool, letters = numbers(self.stream("_StringPool"), 2), self.stream("_StringData")
        ends = [0, *itertools.accumulate(pool[2::2])]
        if not letters or ends[-1] != len(letters) or pool[1] & 0x8000:
            sys.exit(f"{self.path}: its string pool is missing, or too large for this check")
        return ["", *(letters[start:end].decode("latin-1") for start, end in itertools.pairwise(ends))]

    def columns(self, table: str, types: list[int]) -> list[list[int]]:
        """A table is stored column by column."""
        data = self.stream(table)
        widths = [4 if kind & (TEXT | SIZE) == 4 else 2 for kind in types]
        rows, rest = divmod(len(data), sum(widths))
        if rest:
            sys.exit(f"{self.path}: the size of the table {table} does not fit its columns")
        columns = []
        for width in widths:
            columns.append(numbers(data[: rows * width], width))
            data = data[rows * width :]
        return columns


def numbers(data: bytes, width: int) -> list[int]:
    return [int.from_bytes(data[at : at + width], "little") for at in range(0, len(data), width)]


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: unordered_tables.py MSI")
    database = Database(sys.argv[1])
    strings, schema = database.strings(), dict(CATALOGUE)
    for name, _, _, kind in sorted(zip(*database.columns("_Columns", CATALOGUE["_Columns"]), strict=True)):
        schema.setdefault(strings[name], []).append(kind)
    for table, types in schema.items():
        key_columns = itertools.compress(database.columns(table, types), (kind & PRIMARY_KEY for kind in types))
        if any(key >= next_key for key, next_key in itertools.pairwise(zip(*key_columns, strict=True))):
            print(table)


if __name__ == "__main__":
    main()
