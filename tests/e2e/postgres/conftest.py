import secrets

import pytest

from postgres import Postgres


@pytest.fixture(scope="session")
def shared_postgres():
    server = Postgres().start()
    yield server
    server.close()


@pytest.fixture
def database(shared_postgres):
    """A new database on a server that other tests use later, so the test must not stop or reconfigure the server."""
    made = shared_postgres.create_database(f"test_{secrets.token_hex(6)}")
    yield made
    made.drop()


@pytest.fixture
def make_postgres():
    """Makes servers, which are not yet started. `make_postgres(primary=server)` makes a standby."""
    made: list[Postgres] = []

    def make(**settings) -> Postgres:
        made.append(Postgres(**settings))
        return made[-1]

    yield make
    for server in made:
        server.close()


@pytest.fixture
def postgres(make_postgres):
    """A running server of the test's own."""
    return make_postgres().start()
