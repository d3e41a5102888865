"""Health, status and the routes under /auth/ on the broker's listener."""

import re

from harness import TENANT
from tokens import HMAC_SETTINGS, bearer, token

FIGURES = "version|applied|commit|lag|clockLeadMs|uptime|rss"


def without_warnings(text: str) -> str:
    """They depend on the disk and the limits of the machine."""
    return re.sub(r'"warnings":\[.*\]', '"warnings":[]', text)


def test_open_listener(make_api):
    api = make_api(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true")
    for path in ("/health", "/status?extra=1", "/metrics", "/auth/me", "/auth/access", "/auth/login", "/nothing/%FF"):
        api.get(path, mask=FIGURES, edit=without_warnings)
    api.call("HEAD", "/metrics/prometheus")
    api.post("/auth/logout")
    for tenant in ("x", "00000000-0000-0000-0000-00000000fffe"):
        for path in ("/auth/access", "/api/v1/consumer-groups", "/iceberg/v1/namespaces"):
            api.get(path, headers={"x-queen-tenant": tenant})
    api.post("/api/v1/push", headers={"Origin": "https://other.example"})


def test_tokens(make_api, recording):
    api = make_api(**HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant")
    credentials = {
        "reader": token(role="read-only", tenant="*", sub="é"),
        "bound": token(role="admin", tenant=TENANT),
        "expired": token(exp=1),
    }
    for name, credential in credentials.items():
        recording.alias(credential, name)
    for credential in (None, *credentials.values()):
        for path in ("/auth/access", "/auth/me", "/status"):
            api.get(path, headers=bearer(credential))
