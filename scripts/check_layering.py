"""Checks that modules include only lower layers (docs/internals/architecture.md) and that every
source file is built."""

import pathlib
import re
import sys
import tempfile

LAYERS = [  # from the lowest
    ("base",),
    ("json",),
    ("wire",),
    ("disk", "config", "compression", "http_client"),
    ("record_batch",),
    ("store", "qlog", "lake", "s3", "http", "peer", "crypto"),
    ("machine", "replica", "auth", "iceberg", "schema", "ephemeral"),
    ("query",),
    ("broker",),
    ("request",),
    ("api", "sink", "placement"),
    ("proxy", "ops", "dashboard", "catalog", "advice", "kafka"),
    ("app", "cli"),
]
LAYER = {module: number for number, modules in enumerate(LAYERS) for module in modules}
SAME_LAYER_INCLUDES = {
    ("replica", "machine"),
    ("schema", "iceberg"),
    ("api", "placement"),
    ("advice", "catalog"),
}  # allowed (module, included module) pairs within one layer
INCLUDE = re.compile(r'^\s*#\s*include\s*"([a-z0-9_]+)/')


def violations(source: pathlib.Path) -> list[str]:
    found = []
    for path in sorted(source.rglob("*")):
        if path.suffix not in (".h", ".cc"):
            continue
        module = path.relative_to(source).parts[1]
        if module not in LAYER:
            found.append(f"{path}: {module} is not a known module; add it to LAYERS")
            continue
        for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), 1):
            match = INCLUDE.match(line)
            if not match:
                continue
            other = match.group(1)
            if other == module:
                continue
            if other == "support":
                if "tests" not in path.relative_to(source).parts:
                    found.append(f"{path}:{number}: only tests may include tests/support")
            elif other not in LAYER:
                found.append(f"{path}:{number}: {other} is not a known module; add it to LAYERS")
            elif LAYER[other] > LAYER[module]:
                found.append(
                    f"{path}:{number}: {module} (layer {LAYER[module]}) includes {other} (layer {LAYER[other]}): "
                    "only lower layers may be included"
                )
            elif LAYER[other] == LAYER[module] and (module, other) not in SAME_LAYER_INCLUDES:
                found.append(f"{path}:{number}: {module} includes {other} of its own layer")
    return found


def unbuilt(root: pathlib.Path) -> list[str]:
    """Sources that their CMakeLists.txt does not name. A test that is left out would otherwise go unnoticed."""
    found = []
    for path in sorted(root.rglob("*.cc")):
        directory = next(parent for parent in path.parents if (parent / "CMakeLists.txt").exists())
        name = re.escape(str(path.relative_to(directory).with_suffix("")))
        if not re.search(rf"\s{name}\.cc\b|_(fuzzer|benchmark)\({name}\b", (directory / "CMakeLists.txt").read_text()):
            found.append(f"{path}: add it to {directory}/CMakeLists.txt")
    return found


def self_test() -> int:
    with tempfile.TemporaryDirectory() as directory:
        source = pathlib.Path(directory)
        (source / "storage/qlog").mkdir(parents=True)
        (source / "storage/qlog" / "record.cc").write_text(
            '#include "broker/broker.h"\n#include "store/view.h"\n#include "disk/disk.h"\n'
        )
        (source / "storage/qlog" / "CMakeLists.txt").write_text("queen_add_module(qlog detail/record.cc)")
        found = violations(source) + unbuilt(source)
        for line in found:
            print("expected violation:", line)
        return 0 if len(found) == 3 else 1


def main() -> int:
    if "--self-test" in sys.argv[1:]:
        return self_test()
    found = violations(pathlib.Path("src")) + [
        line for root in ("src", "tests", "bench") for line in unbuilt(pathlib.Path(root))
    ]
    for line in found:
        print(line, file=sys.stderr)
    print(f"layering: {'ok' if not found else f'{len(found)} violations'}")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
