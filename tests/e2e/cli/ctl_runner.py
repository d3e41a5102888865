"""Runs queenctl in a pipe or on a pseudo-terminal."""

import contextlib
import errno
import http.server
import json
import os
import pty
import subprocess
import threading
import tty

from harness import QUEENCTL


class Ctl:
    """queenctl with its own environment. It never reads the user's contexts."""

    def __init__(self, server: str = "", **variables: str):
        plain = {name: value for name, value in os.environ.items() if not name.startswith(("QUEEN_", "NO_COLOR"))}
        self.env = {
            **plain,
            "TERM": "xterm",
            "QUEEN_CONFIG": "/nonexistent/config.yaml",
            "QUEEN_SERVER": server,
            **variables,
        }

    def __call__(self, *words, status: int | None = 0, stdin: str | bytes = b"") -> subprocess.CompletedProcess:
        done = subprocess.run(
            [QUEENCTL, *map(str, words)],
            env=self.env,
            capture_output=True,
            timeout=120,
            input=stdin.encode() if isinstance(stdin, str) else stdin,
        )
        done.stdout, done.stderr = done.stdout.decode(), done.stderr.decode()
        assert status in (None, done.returncode), f"status {done.returncode} of {words}\n{done.stdout}{done.stderr}"
        assert done.returncode != 4 or done.stderr == ""
        return done

    def json(self, *words, **options):
        return json.loads(self(*words, **options).stdout)

    def lines(self, *words, **options) -> list:
        return [json.loads(line) for line in self(*words, **options).stdout.split("\n")[:-1]]

    def table(self, *words, **options) -> list[list[str]]:
        return [line.split() for line in self(*words, "-o", "table", **options).stdout.splitlines()]

    def error(self, *words, status: int = 1, **options) -> str:
        return self(*words, status=status, **options).stderr

    @contextlib.contextmanager
    def running(self, *words):
        with subprocess.Popen(
            [QUEENCTL, *map(str, words)],
            env=self.env,
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def on_terminal(self, *words, typed: str = "", status: int = 0) -> str:
        """Returns all that reaches the terminal."""
        master, slave = pty.openpty()
        tty.setraw(slave)
        os.write(master, typed.encode())
        shown = b""
        with subprocess.Popen(
            [QUEENCTL, *map(str, words)], env=self.env, stdin=slave, stdout=slave, stderr=slave
        ) as process:
            os.close(slave)
            try:
                while part := os.read(master, 65536):
                    shown += part
            except OSError as error:
                if error.errno != errno.EIO:  # EIO means that the process has closed the terminal
                    raise
        os.close(master)
        assert process.returncode == status, shown
        return shown.decode()


def ndjson(values) -> str:
    return "".join(json.dumps(value) + "\n" for value in values)


@contextlib.contextmanager
def scripted_server(respond):
    """For responses that a broker cannot be made to give. `respond(request, body)` returns (status, headers, body),
    or None to hang up."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def handle_request(self):
            response = respond(self, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            if response is None:
                self.close_connection = True
                return
            status, headers, body = response
            self.send_response_only(status)
            for name, value in {**headers, "Content-Length": len(body)}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = do_PUT = do_DELETE = handle_request

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
