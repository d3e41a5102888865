"""`scripts/bench page`: regenerates the tables and plots of the performance and sizing pages from the JSON
files in bench/results.

A table replaces the text between `<!-- generated NAME -->` and `<!-- end -->`. The rest of the page is written by hand.
"""

import argparse
import json
import re

import matplotlib
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter, LogLocator, NullFormatter

import ceiling
import dedup
import kafka
import lake
import lake_report
import large_queue
import peers
import placement
import profiled
import report
import scaling
from servers import ROOT

BENCHMARKS = {
    module.__name__: module
    for module in (lake, peers, profiled, scaling, dedup, kafka, large_queue, placement, ceiling)
}
PAGES = (ROOT / "docs/performance.md", ROOT / "docs/operations/sizing.md")
# The background is transparent. This grey and these colours have enough contrast with both white and black.
GREY = "#7d8590"
STYLES = {"queen": ("#2f81f7", "o"), "cluster": ("#1a9c8b", "s"), "redis": ("#e5633a", "^")}
# The salt makes the output reproducible.
THEME = {
    "text.color": GREY,
    "axes.labelcolor": GREY,
    "axes.edgecolor": GREY,
    "xtick.color": GREY,
    "ytick.color": GREY,
    "grid.color": GREY,
    "axes.grid": True,
    "grid.alpha": 0.25,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "legend.frameon": False,
    "font.size": 11,
    "axes.titlesize": 11,
    "svg.fonttype": "none",
    "svg.hashsalt": "queen",
}
BAR_COLOURS = {"queen": STYLES["queen"][0], "connect": "#a371f7"}
LAKE_PANELS = {
    "cpu_us": "Server CPU, µs per record",
    "peak_mib": "Peak memory, MiB",
    "lag_p99_s": "Push to row, p99, s",
}
TICKS = FuncFormatter(lambda value, _: f"{value:,.10g}")


def draw_curves(axes, curves: dict[str, list[dict]], x: str, y) -> None:
    for system, curve in curves.items():
        colour, marker = STYLES[system]
        axes.plot(
            [point[x] for point in curve],
            [y(point) for point in curve],
            color=colour,
            marker=marker,
            label=report.NAMES[system],
        )
    axes.set_xscale("log")
    axes.xaxis.set(major_formatter=TICKS, minor_formatter=NullFormatter())


def draw_partitions(figure: Figure, results: dict) -> None:
    axes = figure.subplots()
    draw_curves(axes, results["partitions"], "partitions", lambda point: point["messages_per_s"])
    axes.set(
        title=f"Push, pop and ack, every write synced to disk, {results['machine']['cores']} cores",
        xlabel="Partitions",
        ylabel="Messages per second",
        ylim=0,
    )
    axes.yaxis.set_major_formatter(TICKS)


def draw_latency(figure: Figure, results: dict) -> None:
    curves = {system: list(filter(scaling.sustained, curve)) for system, curve in results["latency"].items()}
    for axes, percentile in zip(figure.subplots(1, 2, sharey=True), ("p50", "p99")):
        draw_curves(axes, curves, "rate", lambda point: point[f"delivery_{percentile}_us"] / 1000)
        axes.set(title=percentile, xlabel="Offered messages per second", yscale="log")
        axes.yaxis.set(major_locator=LogLocator(subs=(1, 2, 5)), major_formatter=TICKS, minor_formatter=NullFormatter())
    figure.axes[0].set_ylabel("Delivery latency, ms")


def draw_lake(figure: Figure, results: dict) -> None:
    cases = lake_report.headline(results["cases"])
    for axes, (field, title) in zip(figure.subplots(1, len(LAKE_PANELS), sharey=True), LAKE_PANELS.items()):
        for system in dict.fromkeys(map(lake_report.system_of, cases)):
            own = [case for case in cases if lake_report.system_of(case) == system]
            values = [lake_report.median(case, field) for case in own]
            names = [lake_report.label(case) for case in own]
            bars = axes.barh(names, values, height=0.6, color=BAR_COLOURS[system], label=report.NAMES[system])
            axes.bar_label(bars, [report.number(value) for value in values], padding=3)

        # Each bar has its value, in place of an axis.
        axes.set(title=title, xticks=[])
        axes.margins(x=0.35)
        axes.tick_params(left=False)
        axes.spines["bottom"].set_visible(False)
        axes.grid(False)
    figure.axes[0].invert_yaxis()


def save_plot(name: str, draw, results: dict) -> None:
    with matplotlib.rc_context(THEME):
        figure = Figure(figsize=(8, 3.8), layout="constrained")
        draw(figure, results)
        figure.legend(*figure.axes[0].get_legend_handles_labels(), loc="outside lower center", ncols=len(STYLES))
        figure.savefig(ROOT / f"docs/images/{name}.svg", transparent=True, metadata={"Date": None, "Creator": None})


def machine_row(name: str, results: dict) -> list[str]:
    machine = results["machine"]
    return [
        f"`{name}`",
        machine["date"],
        f"{machine['cores']} × {machine['cpu']}",  # noqa: RUF001 (a multiplication sign)
        report.number(machine["fdatasync_per_s"]),
        f"{machine['steal']:.0%}" if "steal" in machine else "not recorded",
        machine["redis"],
    ]


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    results = {name: json.loads((ROOT / f"bench/results/{name}.json").read_text()) for name in BENCHMARKS}
    tables = {
        "machine": report.table(
            ["Benchmark", "Date", "Cores", "4 KiB appends with fdatasync, per second", "CPU steal time", "Redis"],
            [machine_row(name, results[name]) for name in BENCHMARKS],
        ),
        "lake-plot": "![CPU time, memory and lag of Queen and of Kafka with Connect](images/lake.svg)",
    }
    for name, module in BENCHMARKS.items():
        tables |= module.tables(results[name])

    def replace(match: re.Match) -> str:
        if match[1] not in tables:
            raise SystemExit(
                f"bench/results has no data for the table '{match[1]}'; run the benchmark with all its workloads"
            )
        return f"<!-- generated {match[1]} -->\n{tables[match[1]]}\n<!-- end -->"

    for page in PAGES:
        page.write_text(re.sub(r"<!-- generated (\S+) -->.*?<!-- end -->", replace, page.read_text(), flags=re.S))
    save_plot("lake", draw_lake, results["lake"])
    save_plot("partitions", draw_partitions, results["scaling"])
    save_plot("latency", draw_latency, results["scaling"])


if __name__ == "__main__":
    main()
