"""Workloads under faults, with the sink on. docs/internals/cluster-testing.md describes the scenarios."""

import functools
import os
import random
from collections.abc import Callable

import pytest

from campaign.runner import Run
from campaign.scenarios import SCENARIOS, SMOKE, SOAK, Scenario
from campaign.soak import Soak

SECONDS = float(os.environ.get("QUEEN_CAMPAIGN_SECONDS", "60"))
SOAK_SECONDS = 60 * int(os.environ.get("QUEEN_SOAK_MINUTES", "60"))
SOAK_FAULT_SECONDS = int(os.environ.get("QUEEN_SOAK_FAULT_SECONDS", "60"))


@pytest.fixture
def run_scenario(bucket, make_cluster, tmp_path):
    def run(scenario: Scenario, seconds: float, runner: Callable[..., Run] = Run) -> None:
        seed = int(os.environ.get("QUEEN_TEST_SEED", "0")) or random.SystemRandom().randrange(1, 1 << 31)
        print(f"QUEEN_TEST_SEED={seed}")
        cluster = make_cluster(scenario.nodes, proxied=True, placed=scenario.placed, QUEEN_RAFT_GROUPS="1")
        runner(scenario, cluster, bucket, seed).run(seconds, tmp_path / "histories.pickle")

    return run


@pytest.mark.full
@pytest.mark.long
def test_all_workloads_survive_a_kill_a_partition_and_a_power_loss(run_scenario):
    run_scenario(SMOKE, 0)


@pytest.mark.full
@pytest.mark.timeout(600 + 3 * SECONDS)
@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario(run_scenario, name):
    run_scenario(SCENARIOS[name], SECONDS)


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.timeout(900 + 2 * SOAK_SECONDS)
def test_soak(run_scenario):
    run_scenario(SOAK, SOAK_SECONDS, functools.partial(Soak, fault_every_seconds=SOAK_FAULT_SECONDS))
