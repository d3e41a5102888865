"""`scripts/bench wide`: what an item of each feature costs at a usual size and at ten times that, beside a floor.

bench/README.md says what is counted.
"""

import argparse
import contextlib
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping

import report
import servers
import wide_kafka
import wide_operations
import wide_outputs
import wide_queues
import wide_state
import wide_tenants
from postgres_pipelines import Database
from report import Goal
from wide_support import BATCH, Floor, Json, Node, order

SCENARIOS = {
    name: scenario
    for part in (wide_queues, wide_operations, wide_kafka, wide_state, wide_tenants, wide_outputs)
    for name, scenario in part.SCENARIOS.items()
}
GROWTH, GROWTH_OF_COST_MAX, GAP_MAX = 10, 2, 5
FLOOR_DATABASE_ROWS = 30_000


@contextlib.contextmanager
def running(work: pathlib.Path, settings: Mapping[str, str], has_lake: bool = False) -> Iterator[Node]:
    directory = pathlib.Path(tempfile.mkdtemp(dir=work))
    port, kafka_port = servers.free_port(), servers.free_port()
    environment = servers.queen_environment(port, directory / "queen", QUEEN_KAFKA_PORT=str(kafka_port), **settings)
    command = [servers.queen_binary, *(["--lake", directory / "lake"] if has_lake else [])]
    with servers.running(command, port, directory, subprocess.DEVNULL, servers.healthy, env=environment) as server:
        yield Node(server, directory, kafka_port)


def measure_floors(work: pathlib.Path) -> dict[Floor, float]:
    costs = {Floor.PROCESS: wide_outputs.program_cost(shutil.which("true"))}

    with running(work, {}) as node, contextlib.ExitStack() as stack:
        messages = [(partition, order(partition)) for partition in range(BATCH)]
        costs[Floor.REQUEST] = node.read_cost("/api/v1/kv/n/absent")
        costs[Floor.WRITE] = node.repeated(lambda: node.push(messages[:1]))
        costs[Floor.MESSAGE] = node.repeated(lambda: node.push(messages), BATCH)

        rows = [wide_outputs.plain_row(number) for number in range(FLOOR_DATABASE_ROWS)]
        costs[Floor.DATABASE_ROW] = wide_outputs.sink_row_cost(node, Database(stack), "plain", rows)

    with running(work, wide_outputs.LAKE_SETTINGS, has_lake=True) as node:
        costs[Floor.LAKE_ROW] = wide_outputs.lake_row_cost(node, wide_outputs.FIELDS_IN_A_ROW)
    return {floor: cost.cpu_us for floor, cost in costs.items()}


def run_scenario(name: str, work: pathlib.Path, floors: Mapping[Floor, float]) -> list[Json]:
    scenario = SCENARIOS[name]
    sizes, runs = (scenario.usual_size, GROWTH * scenario.usual_size), []
    for size in sizes:
        with running(work, scenario.settings, scenario.has_lake) as node:
            runs.append(list(scenario.run(node, size)))

    return [
        {
            "name": f"{usual.name}; {sizes[0]:,} {scenario.unit}",
            "interface": usual.interface,
            "floor_us": sum(count * floors[floor] for floor, count in usual.floor.items()),
            "cpu_us": [usual.cost.cpu_us, large.cost.cpu_us],
            "wall_us": [usual.cost.wall_us, large.cost.wall_us],
        }
        for usual, large in zip(*runs, strict=True)
    ]


def gap_of(figure: Json) -> float:
    return float(max(figure["cpu_us"]) / figure["floor_us"])


def measure(options: argparse.Namespace, work: pathlib.Path) -> Json:
    floors, figures = measure_floors(work), []
    for name in options.only:
        print(f"  {name}", flush=True)
        figures += run_scenario(name, work, floors)
    return {"floors_us": floors, "figures": sorted(figures, key=gap_of, reverse=True)}


def goals(results: Json) -> list[Goal]:
    found = []
    for figure in results["figures"]:
        usual_us, large_us = figure["cpu_us"]
        found.append(Goal.ratio(f"{figure['name']}: growth", large_us, usual_us, "<=", GROWTH_OF_COST_MAX))
        found.append(Goal(f"{figure['name']}: gap", gap_of(figure), "<=", GAP_MAX))
    return found


def tables(results: Json) -> dict[str, str]:
    def row(figure: Json) -> list[str]:
        usual_us, large_us = figure["cpu_us"]
        numbers = [usual_us, large_us, large_us / usual_us, figure["floor_us"], gap_of(figure), figure["wall_us"][1]]
        return [figure["name"], figure["interface"], *map(report.number, numbers)]

    header = ["Feature; usual size", "Through", "CPU µs", "At ten times", "Growth", "Floor", "Gap", "Elapsed µs"]
    floors = [[floor, report.number(cpu_us)] for floor, cpu_us in results["floors_us"].items()]
    return {
        "wide": report.table(header, [row(figure) for figure in results["figures"]]),
        "wide-floors": report.table(["Floor", "CPU µs"], floors),
    }


def main() -> int:
    arguments = report.parser(__doc__)
    arguments.add_argument("--only", type=report.names_from(SCENARIOS), default=list(SCENARIOS))
    return report.run(arguments.parse_args(), measure, tables, goals)


if __name__ == "__main__":
    sys.exit(main())
