"""Usage: proxy.py PORT SERVER_PORT

A loopback proxy in front of MinIO. It logs each request with its status, and each fault.

It adds a rule of Amazon S3 which MinIO does not enforce: in a bucket with a default Object Lock
retention, every upload needs a checksum. At /credentials it acts as a container's endpoint, which
fails once and then serves temporary credentials from MinIO. The file `fault` selects further faults:

truncated   Listings lack their last object, and have no continuation token.
web-page    The response to a listing is a web page with status 200.
unreliable  The first listing begins with slow, empty pages. Listings have a foreign name. The download
            of a full backup stalls once, and is then cut six times. The first segment is refused
            six times, as by a server that throttles requests.
"""

import datetime
import hashlib
import hmac
import http.client
import http.server
import itertools
import json
import os
import pathlib
import re
import sys
import time

REJECTION = (
    b"<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is "
    b"required for Put Object requests with Object Lock parameters</Message></Error>"
)
FOREIGN = (
    b"<Contents><Key>prod/v1//notes.txt</Key><Size>0</Size>"
    b"<LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
)
EMPTY_PAGES = 5
throttled: list[str] = []
credential_requests, pages, downloads = itertools.count(), itertools.count(), itertools.count()
delayed_page = b""

Headers = list[tuple[str, str]]


def ask_minio(method: str, path: str, body: bytes, headers: dict[str, str]) -> tuple[int, Headers, bytes]:
    server = http.client.HTTPConnection("127.0.0.1", int(sys.argv[2]))
    server.request(method, path, body, headers)
    response = server.getresponse()
    result = response.status, response.getheaders(), response.read()
    server.close()
    return result


def temporary_credentials() -> bytes:
    """Calls MinIO's AssumeRole with the credentials in the environment."""
    body = b"Action=AssumeRole&Version=2011-06-15"
    now = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
    scope, names = f"{now[:8]}/us-east-1/sts/aws4_request", "host;x-amz-date"
    request = f"POST\n/\n\nhost:minio\nx-amz-date:{now}\n\n{names}\n{hashlib.sha256(body).hexdigest()}"
    signed = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
    key = f"AWS4{os.environ['AWS_SECRET_ACCESS_KEY']}".encode()
    for part in [*scope.split("/"), signed]:
        key = hmac.digest(key, part.encode(), "sha256")
    credential = f"{os.environ['AWS_ACCESS_KEY_ID']}/{scope}"
    headers = {
        "host": "minio",
        "x-amz-date": now,
        "content-type": "application/x-www-form-urlencoded",
        "authorization": f"AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={key.hex()}",
    }
    fields = dict(re.findall(r"<(\w+)>([^<]+)</", ask_minio("POST", "/", body, headers)[2].decode()))
    return json.dumps({**fields, "Token": fields["SessionToken"]}).encode()


def log_fault(name: str) -> None:
    sys.stderr.write(f"injected: {name}\n")


def faulty_page(fault: str, page: bytes) -> bytes:
    global delayed_page
    if fault == "web-page":
        log_fault(fault)
        return b"<html><head><title>Sign in</title></head><body>Sign in</body></html>"
    if fault == "truncated":
        log_fault(fault)
        page = page.rpartition(b"<Contents>")[0] + b"</ListBucketResult>"
        return page.replace(b"<IsTruncated>false", b"<IsTruncated>true")

    # MinIO rejects the invented tokens, so its response to the first request is kept for the last.
    number = next(pages)
    delayed_page = delayed_page or page
    if number < EMPTY_PAGES:
        log_fault("empty-page")
        # Together, the pages must take longer than the timeout of one request, which is scaled too.
        time.sleep(int(os.environ["TIME_SCALE"]))
        more = f"<IsTruncated>true</IsTruncated><NextContinuationToken>{number}</NextContinuationToken>"
        return f"<ListBucketResult>{more}</ListBucketResult>".encode()

    if number == EMPTY_PAGES:
        page = delayed_page
    if b"<Contents>" in page:
        log_fault("foreign-name")
    return page.replace(b"<Contents>", FOREIGN + b"<Contents>", 1)


class Proxy(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        names = [name.lower() for name in self.headers]
        has_checksum = any(name.startswith(("content-md5", "x-amz-checksum-")) for name in names)
        if self.command == "PUT" and not has_checksum:
            return self.respond(400, [], REJECTION)
        if self.path == "/credentials":
            is_first = next(credential_requests) == 0
            return self.respond(503, [], b"") if is_first else self.respond(200, [], temporary_credentials())
        status, headers, body = ask_minio(self.command, self.path, body, dict(self.headers))
        fault = pathlib.Path("fault").read_text().strip()
        if fault and "list-type=" in self.path:
            return self.respond(200, [], faulty_page(fault, body))
        if fault == "unreliable" and self.path.endswith("/db") and (number := next(downloads)) <= 6:
            log_fault(f"cut-{number}" if number else "stall")
            self.respond(status, headers, body[: len(body) // 10])
            if number == 0:
                self.rfile.read(1)  # This stalls until the client closes the connection.
            self.close_connection = True
            return None
        if fault == "unreliable" and "/log/" in self.path and throttled[:1] in ([], [self.path]) and len(throttled) < 6:
            log_fault("throttling")
            throttled.append(self.path)
            return self.respond(503, [], b"<Error><Code>SlowDown</Code></Error>")
        return self.respond(status, headers, body)

    def respond(self, status: int, headers: Headers, body: bytes) -> None:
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
