"""Reads the error responses of the HTTP API."""

import requests


def status_and_code(response: requests.Response) -> tuple[int, str | None]:
    """The HTTP status, and the `code` of the error, which is None if the body has none."""
    return response.status_code, response.json().get("code")


def assert_error(response: requests.Response, status: int, text: str) -> None:
    """The request failed with this HTTP status, and its error message contains `text`."""
    assert response.status_code == status, response.text
    assert text in response.json()["error"], response.text
