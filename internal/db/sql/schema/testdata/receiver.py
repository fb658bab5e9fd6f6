"""A webhook for record.sh that asks the key "größe/asked" to wait. It writes its port to a file."""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(429 if "asked" in str(self.headers) else 204)
        self.send_header("Retry-After", "3000")
        self.end_headers()


server = ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
Path(sys.argv[1]).write_text(str(server.server_port))
server.serve_forever()
