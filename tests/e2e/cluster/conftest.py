import shutil

import pytest

from cluster import Cluster
from placed import PlacedCluster


@pytest.fixture
def make_cluster(work, tmp_path):
    """Makes clusters that are not started yet. A node that exits by itself fails the test, unless
    the test waited for that.

    The logs of the nodes are copied to `tmp_path`, which pytest keeps if the test fails."""
    made: list[Cluster] = []

    def make(size: int = 3, proxied: bool = False, placed: bool = False, **settings: str) -> Cluster:
        made.append((PlacedCluster if placed else Cluster)(work / f"cluster{len(made) + 1}", size, proxied, **settings))
        return made[-1]

    yield make
    for cluster in made:
        cluster.close()
        for log in cluster.directory.glob("*.log"):
            shutil.copy(log, tmp_path / f"{cluster.directory.name}-{log.name}")
        print(f"logs of {cluster.directory.name}: {tmp_path}")
    for cluster in made:
        assert not cluster.crashes(), cluster.log_tails()


@pytest.fixture
def cluster(make_cluster):
    """Three healthy voters."""
    return make_cluster().start()
