"""Usage: require_checksums.py PORT SERVER_PORT

A loopback proxy that adds a rule of Amazon S3 which MinIO does not enforce: in a bucket with a default
Object Lock retention, every upload needs a checksum. It logs each request with its status.
"""

import http.client
import http.server
import sys

REJECTION = (
    b"<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is "
    b"required for Put Object requests with Object Lock parameters</Message></Error>"
)


class Proxy(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        names = [name.lower() for name in self.headers]
        has_checksum = any(name.startswith(("content-md5", "x-amz-checksum-")) for name in names)
        if self.command == "PUT" and not has_checksum:
            self.respond(400, [], REJECTION)
            return
        server = http.client.HTTPConnection("127.0.0.1", int(sys.argv[2]))
        server.request(self.command, self.path, body, dict(self.headers))
        response = server.getresponse()
        self.respond(response.status, response.getheaders(), response.read())
        server.close()

    def respond(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.log_request(status)
        self.send_response_only(status)
        kept = {name.lower(): value for name, value in headers}
        kept.pop("transfer-encoding", None)
        kept.setdefault("content-length", str(len(body)))
        for name, value in kept.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128


Server(("127.0.0.1", int(sys.argv[1])), Proxy).serve_forever()
