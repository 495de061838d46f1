"""A local program that logs its requests. The arguments are a port and, for TLS, a file with a certificate and key.

`GET /CODE` gets that status, `/redirect?URL` is redirected, and `/hang` gets no response. It denies every admission.
"""

import json
import os
import socketserver
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler


class Handler(BaseHTTPRequestHandler):
    """Answers probes, hooks and admission reviews."""

    def do_GET(self) -> None:
        print(self.path, self.headers["User-Agent"], flush=True)
        name, _, location = self.path[1:].partition("?")
        if name == "hang":
            threading.Event().wait()
        self.send_response_only(302 if location else int(name or 200))
        self.send_header("Location", location)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status = {"message": f"{os.environ['HOSTNAME']} says no"}
        review["response"] = {"uid": review.pop("request")["uid"], "allowed": False, "status": status}
        body = json.dumps(review).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    server = socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), Handler)
    if sys.argv[2:]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*sys.argv[2:])
        server.socket = context.wrap_socket(server.socket, server_side=True)
    print("listening", flush=True)
    server.serve_forever()
