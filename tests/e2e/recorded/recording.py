"""Records requests and the exact responses to them as text, so that any change of the API's bytes shows as a diff.

A scenario is a test that makes calls through the `api` fixture, or through `make_api(**settings)`, and asserts nothing:

    def test_renewal(api):
        api.broker.push([{"queue": "q", "payload": 1}])          # preparation, which is not recorded
        lease = api.get("/api/v1/pop/queue/q").json()["leaseId"]
        api.post(f"/api/v1/lease/{lease}/extend", {"seconds": 5})
        api.get("/api/v1/consumer-groups", mask="maxTimeLag")    # members whose values differ between runs

Its calls are compared with responses/<file>.<test>.txt. QUEEN_RECORD=1 writes that file instead, from the program in
QUEEN_BINARY. Generated UUIDs, times within a year of now, ports, the data directory and the host
name are always masked."""

import datetime
import hashlib
import json
import re
import socket
import time

import requests

RECORDED_HEADERS = (
    "Retry-After",
    "Queen-Ignored",
    "Allow",
    "Location",
    "WWW-Authenticate",
    "Content-Encoding",
    "X-Queen-Timers-Hint",
)
REQUEST_CHARS_MAX = 400
RESPONSE_CHARS_MAX = 8000
YEAR_SECONDS = 370 * 86400

# A UUID that starts with eight zeros was chosen by the scenario or is a constant of the product.
GENERATED_UUID = re.compile(r"(?!0{8})[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
CALENDAR_TIME = re.compile(r"(\d{4})-\d\d-\d\d([T ]\d\d(:\d\d)*(\.\d+)?)?")
UNIX_TIME = re.compile(r"(?<![\w.])\d{10}(\d{3}){0,2}(?!\w)")
SCALAR = r'"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*|true|false'


def mask_calendar_time(match: re.Match) -> str:
    is_recent = abs(int(match[1]) - datetime.date.today().year) <= 1
    return re.sub(r"\d", "#", match[0]) if is_recent else match[0]


def mask_unix_time(match: re.Match) -> str:
    is_recent = abs(int(match[0][:10]) - time.time()) < YEAR_SECONDS
    return "#" * len(match[0]) if is_recent else match[0]


def mask_members(text: str, names: str) -> str:
    """Hides the values of the JSON members whose names match the pattern. The type of each value stays visible."""

    def masked(match: re.Match) -> str:
        return match["name"] + {'"': '"#"', "t": "#bool", "f": "#bool"}.get(match["value"][0], "#")

    return re.sub(rf'(?P<name>"(?:{names})": ?)(?P<value>{SCALAR})', masked, text) if names else text


def printable(data: bytes) -> str:
    text = data.decode(errors="backslashreplace")
    return re.sub(r"[\x00-\x1f\x7f]", lambda match: f"\\x{ord(match[0]):02x}", text)


def shortened(text: str, chars_max: int) -> str:
    if len(text) <= chars_max:
        return text
    return f"{text[:120]}... ({len(text)} characters, SHA-256 {hashlib.sha256(text.encode()).hexdigest()[:12]})"


class Recording:
    """The text of one scenario."""

    def __init__(self):
        self.lines: list[str] = []
        self.uuids: dict[str, int] = {}
        self.aliases = {f'"{socket.gethostname()}"': '"<host>"'}

    def alias(self, value: str, name: str) -> None:
        """From now on, records `value` as <name>."""
        self.aliases[value] = f"<{name}>"

    def add(self, line: str, chars_max: int = RESPONSE_CHARS_MAX) -> None:
        for value, name in self.aliases.items():
            line = line.replace(value, name)
        line = GENERATED_UUID.sub(lambda match: f"<id{self.uuids.setdefault(match[0], len(self.uuids) + 1)}>", line)
        line = UNIX_TIME.sub(mask_unix_time, CALENDAR_TIME.sub(mask_calendar_time, line))
        line = re.sub(r"(?<=#)(\.#+)?\+00:00", ".#+00:00", line)  # this format drops trailing zeros
        line = re.sub(r"127\.0\.0\.1:\d+", "127.0.0.1:#", line)
        self.lines.append(shortened(line, chars_max).rstrip(" "))

    def text(self) -> str:
        return "".join(line + "\n" for line in self.lines)


class RecordedClient:
    """Calls `broker`, which is anything with `session` and `url`, and adds each exchange to the recording.

    `mask` is a pattern of the names of JSON members that are masked in every response."""

    def __init__(self, recording: Recording, broker, mask: str = ""):
        self.recording, self.broker, self.mask = recording, broker, mask

    def call(
        self, method: str, target: str, body=None, *, headers=None, mask: str = "", edit=lambda text: text
    ) -> requests.Response:
        """A `body` of str or bytes is sent as it is. `edit` removes from the response's text what `mask` cannot."""
        data = body if body is None or isinstance(body, (str, bytes)) else json.dumps(body, separators=(",", ":"))
        data = data.encode() if isinstance(data, str) else data
        sent_headers = {} if data is None else {"Content-Type": "application/json"}
        response = self.broker.session.request(
            method,
            self.broker.url(target),
            data=data,
            headers=sent_headers | (headers or {}),
            timeout=60,
            allow_redirects=False,
        )

        shown = [f"[{name}: {value}]" for name, value in (headers or {}).items()]
        self.recording.add(" ".join([method, target, *shown, printable(data or b"")]), REQUEST_CHARS_MAX)
        shown = [f"[{name}: {response.headers[name]}]" for name in RECORDED_HEADERS if name in response.headers]
        content_type = response.headers.get("Content-Type", "-").removeprefix("application/")
        text = mask_members(mask_members(edit(printable(response.content)), self.mask), mask)
        self.recording.add(" ".join([f"  {response.status_code}", content_type, *shown, text]))
        return response

    def get(self, target: str, **options) -> requests.Response:
        return self.call("GET", target, **options)

    def post(self, target: str, body=None, **options) -> requests.Response:
        return self.call("POST", target, body, **options)

    def put(self, target: str, body=None, **options) -> requests.Response:
        return self.call("PUT", target, body, **options)

    def delete(self, target: str, body=None, **options) -> requests.Response:
        return self.call("DELETE", target, body, **options)

    def post_each(self, target: str, *bodies, **options) -> None:
        for body in bodies:
            self.post(target, body, **options)

    def get_each(self, path: str, *queries: str, **options) -> None:
        for query in queries:
            self.get(f"{path}?{query}", **options)


# Bodies that are not a JSON object.
MALFORMED = ("", "null", "[]", "{", "{} x", b'{"a":"\xff"}', '{"a":' + "[" * 1024 + "]" * 1024 + "}")


def variants(valid: dict, **values: list) -> list[dict]:
    """Copies of `valid` in which one member has one of the given values. The value `...` leaves the member out."""
    changed = [{**valid, name: value} for name, of_name in values.items() for value in of_name]
    return [{name: value for name, value in body.items() if value is not ...} for body in changed]
