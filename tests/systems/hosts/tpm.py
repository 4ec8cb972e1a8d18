"""A software TPM at FOLDER/socket, until this process is terminated: tpm.py FOLDER

systemd leaves sessions in a TPM, which has room for three, and relies on the kernel to drop them. A container has no
such driver, so this relay serves one process at a time, and drops them before the next.
"""

import contextlib
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import time

FLUSH_CONTEXT = 0x165
NO_SESSIONS = 0x8001
# The handles of HMAC sessions, policy sessions and transient objects.
HANDLES = [kind << 24 | slot for kind in (0x02, 0x03, 0x80) for slot in range(3)]
# A process that lives on loses its turn after this long without a command.
TURN_SECONDS = 5


def receive(connection):
    header = connection.recv(6, socket.MSG_WAITALL)
    return header and header + connection.recv(int.from_bytes(header[2:], "big") - 6, socket.MSG_WAITALL)


def turns(listener):
    """Yields each connection, which carries one command, and whether it begins the turn of another process."""
    waiting, owner, ends = {}, None, 0
    while True:
        if select.select([listener], [], [], 0.05 if waiting else None)[0]:
            client = listener.accept()[0]
            waiting[client] = struct.unpack("3i", client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
        for client, process in list(waiting.items()):
            if process == owner or time.monotonic() > ends or not os.path.exists(f"/proc/{owner}"):
                del waiting[client]
                yield client, process != owner
                owner, ends = process, time.monotonic() + TURN_SECONDS


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    os.chdir(sys.argv[1])
    tpm, device = socket.socketpair()
    swtpm = f"""swtpm chardev --tpm2 --fd {device.fileno()} --tpmstate dir=. --flags not-need-init,startup-clear
        --ctrl type=unixio,path=socket.ctrl"""
    process = subprocess.Popen(swtpm.split(), pass_fds=[device.fileno()])

    def execute(command):
        tpm.sendall(command)
        return receive(tpm)

    listener = socket.create_server("socket", family=socket.AF_UNIX)
    try:
        for client, is_new_turn in turns(listener):
            # A process may be stopped while it waits.
            with client, contextlib.suppress(ConnectionError):
                for handle in HANDLES if is_new_turn else []:
                    execute(struct.pack(">HIII", NO_SESSIONS, 14, FLUSH_CONTEXT, handle))
                if command := receive(client):
                    client.sendall(execute(command))
    finally:
        os.unlink("socket")
        process.terminate()
        process.wait()


if __name__ == "__main__":
    main()
