"""`queen --config` and `queen --check-config`."""

import re
import subprocess

import pytest
import requests

from harness import BINARY, ROOT

SECRET = "hunter2-do-not-show-hunter2-do-not-show"


@pytest.fixture
def check(work):
    def run(text, *options, **environment):
        (work / "queen.yaml").write_bytes(text.encode() if isinstance(text, str) else text)
        result = subprocess.run(
            [BINARY, "--check-config", "--config", work / "queen.yaml", "--data-dir", work / "data", *options],
            env=environment,
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert not (work / "data").exists()
        assert SECRET not in result.stdout + result.stderr
        return result

    return run


def test_a_node_runs_with_the_settings_of_its_file(work):
    (work / "queen.yaml").write_text(
        f"PORT: 0\nQUEEN_BIND_ADDR: 127.0.0.1\nQUEEN_RAFT_DIR: {work}/data\nQUEEN_MAX_BODY_BYTES: 10\n"
    )
    command = [BINARY, "--config", work / "queen.yaml"]
    with subprocess.Popen(command, env={}, stdout=subprocess.PIPE, text=True) as node:
        try:
            port = next(found[1] for line in node.stdout if (found := re.search(r"boot: ready .*port=(\d+)", line)))
            assert requests.post(f"http://127.0.0.1:{port}/api/v1/push", data="x" * 11, timeout=60).status_code == 413
            subprocess.run(
                [*command, "--check-config", "--port", port], env={}, capture_output=True, check=True, timeout=60
            )
        finally:
            node.kill()


def test_flags_override_the_environment_and_that_overrides_the_file(check):
    result = check(
        "PORT: 1\nLOG_LEVEL: warn\nQUEEN_LOG_JSON: yes\n", "--port", "3", PORT="2", LOG_LEVEL="debug", QUEEN_LOG_JSON=""
    )
    assert {
        "PORT=3  # flag",
        "LOG_LEVEL=debug  # environment",
        "QUEEN_LOG_JSON=true  # file",
        "QUEEN_RAFT_PIPELINE=8",
    } <= set(result.stdout.splitlines())


def test_the_example_of_the_guide_is_valid_and_derived_values_are_shown(check):
    result = check((ROOT / "docs/operations/configuring.md").read_text().split("```yaml")[1].split("```")[0])
    assert result.returncode == 0
    assert result.stderr == ""
    assert {
        "QUEEN_ALLOWED_HOSTS=queen.example,*.queen.example  # file",
        "QUEEN_HTTP_BODY_BUDGET_MB=64",
        "QUEEN_TENANT_MEMORY_MB=256",
    } <= set(result.stdout.splitlines())


def test_secrets_are_masked(check, work):
    (work / "secret").write_text(SECRET)
    key = "5ec4" * 16
    result = check(
        f"""
        JWT_ENABLED: true
        JWT_SECRET_FILE: {work}/secret
        JWT_JWKS_URL: https://user:{SECRET}@unused.example
        QUEEN_S3_EMBEDDED: true
        QUEEN_S3_QUEUES: "*"
        QUEEN_S3_ENDPOINT: http://127.0.0.1:9
        QUEEN_S3_REGION: eu
        QUEEN_S3_BUCKET: lake
        QUEEN_S3_ACCESS_KEY: {SECRET}
        """,
        QUEEN_S3_SECRET_KEY=SECRET,
        QUEEN_ENCRYPTION_KEY=key,
    )
    assert f"JWT_SECRET=<set:{len(SECRET)} chars>  # file" in result.stdout
    assert key not in result.stdout


@pytest.mark.parametrize(
    "text,environment,error",
    [
        (f"jwt_enabled: true\njwt_secret: {SECRET}", {}, "the nearest name is JWT_ENABLED"),
        ("QUEEN_WORKERS: 4", {}, "QUEEN_WORKERS in the configuration file is not a setting"),
        ("", {"JWT_AUDIANCE": "queen"}, "JWT_AUDIANCE is not a setting; write JWT_AUDIENCE"),
        ("", {"jwt_enabled": "true"}, "write JWT_ENABLED"),
        ("", {"QUEEN_JWT_ENABLED": "true"}, "write JWT_ENABLED"),
        ("", {"queen_jwt_enabled": "true"}, "write JWT_ENABLED"),
    ],
)
def test_a_misspelled_setting_or_an_unknown_key_is_refused(check, text, environment, error):
    result = check(text, **environment)
    assert result.returncode == 1
    assert error in result.stderr


@pytest.mark.parametrize(
    "name,meant",
    [
        ("ENCRYPTION_KEY", "QUEEN_ENCRYPTION_KEY"),
        ("RAFT_TOKEN_FILE", "QUEEN_RAFT_TOKEN_FILE"),
        ("QUEEN_PORT", "PORT"),
        ("QUEEN_LOG_LEVEL", "LOG_LEVEL"),
    ],
)
def test_a_variable_with_a_missing_or_an_extra_prefix_warns_with_the_setting(check, name, meant):
    result = check("", **{name: SECRET})
    assert result.returncode == 0
    assert f"{name}: no such setting; the nearest name is {meant}\n" in result.stderr


PROXY = {
    "QUEEN_PROXY_EMBEDDED": "true",
    "QUEEN_PROXY_BOOTSTRAP_TENANT": "acme",
    "QUEEN_PROXY_BOOTSTRAP_EMAIL": "ada@a.example",
}


@pytest.mark.parametrize(
    "name,others", [("JWT_SECRET", {"JWT_ENABLED": "true"}), ("QUEEN_PROXY_BOOTSTRAP_PASSWORD", PROXY)]
)
def test_a_variable_whose_newline_would_be_part_of_the_secret_is_unsafe(check, name, others):
    settings = others | {name: SECRET + "\n"}
    result = check("", **settings)
    assert result.returncode == 1
    assert f"{name} ends with a space or an invisible character (U+000A)" in result.stderr

    allowed = check("", **settings, QUEEN_ALLOW_UNSAFE_SETTINGS="true")
    assert f"{name}=<set:{len(SECRET) + 1} chars>" in allowed.stdout


def test_the_variables_of_kubernetes_services_are_not_settings(check):
    links = {}
    for service, port in [("QUEEN", 6632), ("QUEEN_KAFKA", 9092), ("QUEEN_PROXY", 80)]:
        links |= {
            f"{service}_SERVICE_HOST": "10.0.0.7",
            f"{service}_SERVICE_PORT": str(port),
            f"{service}_PORT": f"tcp://10.0.0.7:{port}",
            f"{service}_PORT_{port}_TCP": f"tcp://10.0.0.7:{port}",
            f"{service}_PORT_{port}_TCP_PORT": str(port),
        }
    result = check("", "--kafka", **links)
    assert result.stderr == ""
    assert "QUEEN_KAFKA_PORT=9092" in result.stdout.splitlines()


def test_the_variables_of_other_programs_do_not_stop_a_node(check):
    of_queenctl = {"QUEEN_SERVER", "QUEEN_TOKEN", "QUEEN_TENANT", "QUEEN_CA_FILE", "QUEEN_CONFIG"}
    others = {"QUEEN_URL", "QUEEN_PORT", "JWT_SECRET_KEY", "LOGLEVEL", "port"}
    assert check("", **dict.fromkeys(of_queenctl | others, "1")).returncode == 0


def test_unknown_and_ignored_variables_only_warn(check):
    result = check(
        "",
        QUEEN_RAFT_DIRECTORY="a",
        QUEEN_S3_EMBEDDED="true",
        QUEEN_S3_LISTEN="a:1",
        QUEEN_S3_LOG_FORMAT="json",
        QUEEN_PROXY_PORT="1",
    )
    assert result.returncode == 0
    assert "QUEEN_RAFT_DIRECTORY: no such setting; the nearest name is" in result.stderr
    assert {"QUEEN_S3_LISTEN, QUEEN_S3_LOG_FORMAT", "QUEEN_PROXY_PORT"} <= set(
        re.findall(r"warning: ([^:]+)", result.stderr)
    )


@pytest.mark.parametrize("encoding,newline", [("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-8", "\r")])
def test_the_file_is_decoded(check, encoding, newline):
    result = check(f"# The cell{newline}QUEEN_CELL_ID: Tromsø{newline}".encode(encoding))
    assert "QUEEN_CELL_ID=Tromsø  # file" in result.stdout.splitlines()


def test_a_file_may_be_empty_but_not_missing(check, work):
    assert check("# nothing yet\n").returncode == 0
    result = subprocess.run([BINARY, "--config", work / "missing"], capture_output=True, text=True, timeout=60)
    assert result.returncode == 1
    assert f"{work}/missing cannot be read" in result.stdout


@pytest.mark.parametrize(
    "text,error",
    [
        ("QUEEN_MEMORY_LIMIT_MB: 2G", "QUEEN_MEMORY_LIMIT_MB=2G is not a whole number"),
        ("PORT: 1\nPORT: 2", "line 2: PORT is set twice"),
        ("s3:\n  bucket: lake", "line 1: s3 must be a value"),
        ("QUEEN_S3_QUEUES: ['a,b']", "without commas"),
        (f"JWT_SECRET={SECRET}", "NAME: value"),
        (f"JWT_SECRET: *{SECRET}", "line 1: invalid YAML"),
        ("PORT: 1\n---\nPORT: 2", "one YAML document"),
        (f"JWT_SECRET: !{SECRET}", "quote a value"),
        (f"JWT_SECRET: &{SECRET}", "quote a value"),
        (f"{{JWT_SECRET:{SECRET}}}", "NAME: value"),
        (r'QUEEN_RAFT_DIR: "a\0b"', "invalid YAML"),
        (r'PORT: "1\n2"', "PORT=1 2"),
        (",", "line 1"),
        (f"QUEEN_ENCRYPTION_KEY: {'5ec4' * 16}", "set QUEEN_ENCRYPTION_KEY_FILE"),
        ("PORT: 1\nQUEEN_CELL_ID: Tromsø".encode("cp1252"), "is not UTF-8 text at line 2"),
    ],
)
def test_an_invalid_file_is_refused_in_one_line(check, text, error):
    result = check(text)
    assert result.returncode == 1
    assert result.stdout == ""
    assert result.stderr.count("\n") == 1
    assert error in result.stderr
