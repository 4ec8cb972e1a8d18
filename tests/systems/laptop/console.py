"""A serial port of the guest."""

import os
import re
from pathlib import Path

from claims import PATIENCE_SECONDS, wait_for

ESCAPES = re.compile(r"\x1b\[[0-9;?!]*[A-Za-z]|\x1b[()][A-Z0-9]|\x1b[A-Za-z]|[\r\x00]")


class Console:
    """QEMU reads the FIFO `NAME.in`, and writes the file `NAME.out`."""

    def __init__(self, path, has_stopped):
        self.has_stopped = has_stopped
        self.path, self.input, self.output = path, Path(f"{path}.in"), Path(f"{path}.out")
        self.seen = len(self.text()) if self.output.exists() else 0

    def reset(self):
        """Empties the port, and keeps what it has shown in `NAME.log`."""
        if self.output.exists():
            with open(f"{self.path}.log", "a") as log:
                log.write(self.text())
        self.input.unlink(missing_ok=True)
        os.mkfifo(self.input)
        self.output.write_bytes(b"")
        self.seen = 0

    def text(self):
        return ESCAPES.sub("", self.output.read_bytes().decode(errors="replace"))

    def unread(self):
        return self.text()[self.seen :]

    def type(self, line, end="\n"):
        port = os.open(self.input, os.O_WRONLY | os.O_NONBLOCK)
        os.write(port, f"{line}{end}".encode())
        os.close(port)

    def expect(self, pattern, seconds=PATIENCE_SECONDS):
        """Waits for `pattern`, and returns all that was shown up to its end."""
        wait_for(repr(pattern), lambda: self.has_stopped() or re.search(pattern, self.unread()), seconds)
        if not (found := re.search(pattern, self.unread())):
            raise RuntimeError(f"QEMU has ended before {pattern!r}; see qemu.log")
        self.seen += found.end()
        return found.string[: found.end()]
