"""To which servers `queenctl login` gives a token. dashboard/test_single_sign_on.py signs in at a real provider."""

import contextlib
import json
import urllib.parse

import pytest

from ctl_runner import Ctl, scripted_server
from tokens import token


def as_json(value) -> tuple[int, dict, bytes]:
    return 200, {}, json.dumps(value).encode()


class Provider:
    """Approves every device at once."""

    def __init__(self, stack: contextlib.ExitStack):
        self.redirect_uris: list[str] = []
        self.issuer = stack.enter_context(scripted_server(self.respond))
        self.endpoints = {
            "authorization_endpoint": f"{self.issuer}/auth",
            "device_authorization_endpoint": f"{self.issuer}/device",
            "token_endpoint": f"{self.issuer}/token",
            "jwks_uri": f"{self.issuer}/keys",
        }

    def respond(self, request, body: bytes):
        path, _, query = request.path.partition("?")
        given = dict(urllib.parse.parse_qsl(query or body.decode()))
        if path == "/auth":
            is_registered = given["redirect_uri"] in self.redirect_uris
            return (
                (303, {"Location": given["redirect_uri"] + "?error=login_required"}, b"")
                if is_registered
                else (400, {}, b"")
            )
        if path == "/device":
            return as_json(
                {"device_code": "d", "user_code": "U", "verification_uri": self.issuer, "interval": 1, "expires_in": 60}
            )
        if path == "/token":
            return as_json({"id_token": token(iss=self.issuer, aud=given["client_id"], sub="ada")})
        return as_json({"issuer": self.issuer, **self.endpoints})


class Server:
    """Names a client of the provider, and records the tokens that it receives."""

    def __init__(self, stack: contextlib.ExitStack, provider: Provider):
        self.oidc = {"issuer": provider.issuer, "clientId": "queen", "scopes": "openid"}
        self.tokens: list[str] = []
        self.url = stack.enter_context(scripted_server(self.respond))

    def respond(self, request, _):
        self.tokens += request.headers.get_all("Authorization", [])
        return as_json({"oidc": self.oidc, "subject": "ada", "can": {"read": True}})


@pytest.fixture
def stack():
    with contextlib.ExitStack() as servers:
        yield servers


@pytest.fixture
def provider(stack) -> Provider:
    return Provider(stack)


@pytest.fixture
def genuine(stack, provider) -> Server:
    server = Server(stack, provider)
    provider.redirect_uris.append(server.url + "/")
    return server


@pytest.fixture
def impostor(stack, provider) -> Server:
    return Server(stack, provider)


@pytest.fixture
def ctl(work) -> Ctl:
    return Ctl(QUEEN_CONFIG=str(work / "config.yaml"))


def naming(server: Server) -> list[str]:
    return ["--issuer", server.oidc["issuer"], "--client-id", server.oidc["clientId"]]


def test_a_redirect_uri_of_the_client_gets_a_token(ctl, genuine):
    ctl("login", "--server", genuine.url)
    assert len(genuine.tokens) == 1


def test_a_server_that_repeats_the_client_of_another_gets_none_at_first_contact(ctl, impostor):
    assert "is a redirect URI" in ctl.error("login", "--server", impostor.url, status=3)
    assert impostor.tokens == []


def test_a_provider_of_its_own_does_not_get_a_server_the_token_of_another(ctl, stack, provider):
    accomplice = Provider(stack)
    impostor = Server(stack, accomplice)
    accomplice.redirect_uris.append(impostor.url + "/")
    accomplice.endpoints = {
        **provider.endpoints,
        "authorization_endpoint": accomplice.endpoints["authorization_endpoint"],
    }

    assert "it was not sent" in ctl.error("login", "--server", impostor.url, status=3)
    assert impostor.tokens == []


def test_another_client_than_the_pinned_one_must_be_named_also_after_a_logout(ctl, genuine):
    ctl("login", "--server", genuine.url)
    ctl("logout", "--server", genuine.url)
    genuine.oidc["clientId"] = "payroll"

    assert "now names the client payroll" in ctl.error("login", "--server", genuine.url, status=3)
    assert len(genuine.tokens) == 1
    ctl("login", "--server", genuine.url, *naming(genuine))


def test_naming_the_client_of_a_known_server_needs_a_confirmation(ctl, genuine, impostor):
    ctl("login", "--server", genuine.url)

    assert f"also works on {genuine.url}" in ctl.error("login", "--server", impostor.url, *naming(impostor))
    assert impostor.tokens == []
    ctl("login", "--server", impostor.url, *naming(impostor), "--yes")


def test_a_named_client_must_be_that_of_the_server(ctl, provider, genuine):
    error = ctl.error("login", "--server", genuine.url, "--issuer", provider.issuer, "--client-id", "other", status=3)
    assert "not the client other" in error
