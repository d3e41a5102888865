"""Logs in to the embedded proxy as a person."""

import requests

from proxy import TenantClient

PASSWORD = "correct horse battery"
SESSION_SECRET = "the-session-secret-of-the-tests-0123456789"


def post_login(tenant: TenantClient, email: str, password: str = PASSWORD, **headers: str) -> requests.Response:
    return requests.post(
        tenant.url("/auth/login"), json={"email": email, "password": password}, headers=headers, timeout=60
    )


def with_headers(tenant: TenantClient, **headers: str) -> TenantClient:
    """A client for the tenant's cluster that sends these headers instead of the API key, and ignores Set-Cookie."""
    client = tenant.through(tenant.proxy)
    del client.session.headers["Authorization"]
    client.session.headers.update({"Cookie": "other=1", **headers})
    return client


def cookie_of(response: requests.Response) -> str:
    return response.headers["Set-Cookie"].split(";")[0]


def log_in(tenant: TenantClient, email: str | None = None, password: str = PASSWORD) -> TenantClient:
    """A client with the session cookie of a user, by default of the admin that Proxy.provision created."""
    response = post_login(tenant, email or f"admin@{tenant.slug}.example", password)
    assert response.status_code == 200, response.text
    return with_headers(tenant, Cookie=cookie_of(response))
