"""Small servers that a node depends on, each with its own address. A test switches them between ways to fail."""

import json
import select
import socket
import ssl
import struct
import threading
from contextlib import suppress

from company import ADDRESS
from machines import sh

WORKING, REFUSED, SILENT, EXPIRED = "working", "refused", "silent", "expired"


def in_background(work, *arguments):
    def quietly():
        # Clients hang up, and refuse certificates.
        with suppress(OSError):
            work(*arguments)

    threading.Thread(target=quietly, daemon=True).start()


class NameServer:
    """Answers questions for IPv4 addresses from `records`."""

    def __init__(self, address, records):
        self.address, self.records, self.mode = address, records, WORKING
        sh(f"ip address add {address}/24 dev switch")
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        in_background(self.serve)

    def switch(self, mode):
        self.mode = mode

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(512)
            if self.mode != SILENT:
                self.socket.sendto(self.answer(query), client)

    def answer(self, query):
        labels, end = [], 12
        while length := query[end]:
            labels.append(query[end + 1 : end + 1 + length].decode().lower())
            end += 1 + length
        address = self.records.get(".".join(labels))
        # The codes REFUSED, NOERROR and NXDOMAIN of RFC 1035.
        code = 5 if self.mode == REFUSED else 0 if address else 3
        is_found = code == 0 and query[end + 1 : end + 3] == b"\0\1"
        record = struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address) if is_found else b""
        return query[:2] + struct.pack("!5H", 0x8580 | code, 1, is_found, 0, 0) + query[12 : end + 5] + record


class TlsServer:
    """Has a valid and an expired certificate of the domain's CA. Subclasses give `PORT` and `converse`."""

    def __init__(self, name, address, domain):
        self.name, self.address, self.listener = name, address, None
        sh(f"ip address add {address}/24 dev switch")
        domain.issue(name)
        self.contexts = {mode: ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER) for mode in (WORKING, EXPIRED)}
        self.contexts[WORKING].load_cert_chain(domain.folder / f"{name}.crt", domain.folder / f"{name}.key")
        self.contexts[EXPIRED].load_cert_chain(domain.issue_expired(name))
        self.switch(WORKING)

    def switch(self, mode):
        self.mode = mode
        if mode == REFUSED:
            self.listener.shutdown(socket.SHUT_RDWR)
            self.listener.close()
            self.listener = None
        elif not self.listener:
            self.listener = socket.create_server((self.address, self.PORT))
            in_background(self.accept, self.listener)

    def accept(self, listener):
        while True:
            in_background(self.serve, listener.accept()[0])

    def serve(self, connection):
        with connection:
            if self.mode != SILENT:
                return self.converse(connection)
            while connection.recv(4096):
                pass

    def encrypt(self, connection):
        return self.contexts.get(self.mode, self.contexts[WORKING]).wrap_socket(connection, server_side=True)


class Controller(TlsServer):
    """Passes LDAPS on to the one Samba."""

    PORT = 636

    def converse(self, connection):
        trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
        with self.encrypt(connection) as near, trusting.wrap_socket(socket.create_connection((ADDRESS, 636))) as far:
            other = {near: far, far: near}
            near.setblocking(False)
            far.setblocking(False)
            while True:
                for ready in select.select(list(other), [], [])[0]:
                    # What has arrived may be only a session ticket.
                    with suppress(ssl.SSLWantReadError):
                        if not (data := ready.recv(65536)):
                            return
                        other[ready].sendall(data)


class IdentityProvider(TlsServer):
    """Publishes what a node fetches before it sends a browser there."""

    PORT = 443

    def converse(self, connection):
        issuer = f"https://{self.name}"
        endpoints = {"authorization_endpoint": "authorize", "token_endpoint": "token", "jwks_uri": "keys"}
        body = json.dumps(
            {"issuer": issuer, "keys": [], **{key: f"{issuer}/{path}" for key, path in endpoints.items()}}
        )
        with self.encrypt(connection) as stream:
            stream.recv(65536)
            stream.sendall(f"HTTP/1.1 200 OK\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode())


class MailRelay(TlsServer):
    """Demands STARTTLS, takes any password, and keeps the mails."""

    PORT = 25
    REPLIES = {b"EHLO": b"250-relay\r\n250 AUTH PLAIN", b"AUTH": b"235 ok", b"DATA": b"354 go on", b"QUIT": b"221 bye"}

    def __init__(self, *arguments):
        self.mails = []
        super().__init__(*arguments)

    def converse(self, connection):
        for reply in b"220 relay\r\n", b"250-relay\r\n250 STARTTLS\r\n":
            connection.sendall(reply)
            connection.recv(4096)
        connection.sendall(b"220 go on\r\n")
        with self.encrypt(connection) as stream, stream.makefile("rb") as lines:
            for line in lines:
                stream.sendall(self.REPLIES.get(line[:4], b"250 ok") + b"\r\n")
                if line.startswith(b"DATA"):
                    self.mails.append(b"".join(iter(lambda: lines.readline() or b".\r\n", b".\r\n")))
                    stream.sendall(b"250 queued\r\n")
