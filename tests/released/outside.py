"""Stands in for the services that the archived nodes call: an OpenID provider, and a receiver of notifications."""

import base64
import contextlib
import hashlib
import http.server
import json
import os
import ssl
import threading
from collections.abc import Iterator
from typing import Any

PORT = 31905
URL = f"https://127.0.0.1:{PORT}"
AUDIENCE = "strongroom-api"
# What precedes a SHA-256 digest in an RSA signature: RFC 8017, section 9.2.
DIGEST_INFO = bytes.fromhex("3031300d060960864801650304020105000420")
KEY_BYTES = 256


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def bearer(key: dict[str, int], now: float, account: str, name: str) -> dict[str, str]:
    """The header with an end user's token. `key` is the provider's: an RSA key with the public exponent 65537."""
    times = {"iat": int(now), "exp": int(now) + 600}
    claims = {"iss": URL, "aud": AUDIENCE, "sub": account, "preferred_username": name, "roles": ["Staff"], **times}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
    digest = DIGEST_INFO + hashlib.sha256(signed.encode()).digest()
    padded = b"\0\1" + (b"\0" + digest).rjust(KEY_BYTES - 2, b"\xff")
    signature = pow(int.from_bytes(padded, "big"), key["private"], key["modulus"])
    return {"Authorization": f"Bearer {signed}.{encoded(signature.to_bytes(KEY_BYTES, 'big'))}"}


@contextlib.contextmanager
def serving(folder: str, key: dict[str, int]) -> Iterator[list[int]]:
    """Serves with the certificate of node 1 in `folder`. Yields the numbers of the audit records that arrive."""
    received: list[int] = []
    modulus = encoded(key["modulus"].to_bytes(KEY_BYTES, "big"))
    endpoints = {"authorization_endpoint": f"{URL}/authorize", "token_endpoint": f"{URL}/token"}
    pages = {
        "/.well-known/openid-configuration": {"issuer": URL, "jwks_uri": f"{URL}/keys", **endpoints},
        "/keys": {"keys": [{"kty": "RSA", "use": "sig", "alg": "RS256", "kid": "1", "n": modulus, "e": "AQAB"}]},
    }

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self, status: int, document: Any) -> None:
            body = json.dumps(document).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self) -> None:
            self.answer(200 if self.path in pages else 404, pages.get(self.path))

        def do_POST(self) -> None:
            received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["data"]["seq"])
            self.answer(200, {})

        def log_message(self, format: str, *args: Any) -> None:
            pass

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(os.path.join(folder, "node-1", "node.crt"), os.path.join(folder, "node-1", "node.key"))
    with http.server.ThreadingHTTPServer(("127.0.0.1", PORT), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield received
        finally:
            server.shutdown()
