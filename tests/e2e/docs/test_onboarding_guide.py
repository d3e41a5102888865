"""Runs the commands of docs/guides/onboarding-a-tenant.md verbatim, in one shell, and compares their output."""

from test_guides import follow, shell  # noqa: F401 (`shell` is a fixture)


def test_onboarding_guide_examples(shell, bucket):
    server = bucket.server_info
    shell.run(f"export S3_ENDPOINT={server['endpoint']} S3_ACCESS_KEY={server['accessKey']} S3_SECRET_KEY={server['secretKey']}")
    assert follow(shell, "onboarding-a-tenant.md") == 6
