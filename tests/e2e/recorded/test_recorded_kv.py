"""Keys and locks."""

from recording import variants

KV, LIST, LOCKS = "/api/v1/kv", "/api/v1/resources/kv/list", "/api/v1/locks"
NO_BATCHES = [
    "",
    "{",
    "7",
    "null",
    "{}",
    b'["\xff"]',
    {"operations": {}},
    {"operations": None},
    {"operation": []},
    [1],
    [[]],
    [None],
]
GET = {"op": "get", "ns": "n", "key": "k"}
PUT = GET | {"op": "put", "value": 1, "forever": True}
INCR = GET | {"op": "incr", "key": "count", "delta": 1, "forever": True}
CHECK = GET | {"op": "check", "expect": 0}
PREFIX = {"op": "getPrefix", "ns": "n", "prefix": "p"}
UNTHROTTLED = {"QUEEN_KV_READ_RATE": "100000", "QUEEN_KV_WRITE_RATE": "100000"}


def test_validation(make_api):
    api = make_api(**UNTHROTTLED)
    api.post_each(KV, *NO_BATCHES, [], {"operations": [], "other": 1})
    operations = [
        *variants(
            GET,
            op=[..., "increment", 7, None],
            tenant=[None],
            tenantId=["t"],
            _tenant=["t"],
            other=[1],
            required=[True, 1],
            ns=[..., None, "", "N", ".n", "n/x", "n" * 65, ["n"], 7, "queen-s3"],
            expect=["unused"],
            ttlSeconds=["unused"],
            key=[..., None, "", "a\0b", {}, "\ud800", 7, True, "k" * 470, "k" * 471, "k" * 513],
        ),
        *variants({"op": "getMany", "ns": "n"}, keys=[..., None, "a", ["a", ""], [[]], [7], ["a"] * 1025]),
        *variants(PREFIX, prefix=[..., "", [], True], limit=[None, 1.5, 0], keysOnly=[None, 1], after=[None, []]),
        *variants(
            PUT,
            forever=[..., None, False, "yes"],
            ttlSeconds=[5],
            ttl_seconds=[5],
            value=[..., None, "v" * 65535],
            expect=[-1, 1.5, None, "1"],
            required=[1, None],
            ns=["queen-s3"],
        ),
        *variants(PUT | {"forever": False}, ttlSeconds=[1.5, "30", None, 0, -1, 9 * 10**18, 3000.0]),
        *variants(PUT | {"op": "putIfAbsent"}, expect=[0, 1]),
        *variants(INCR, forever=[...], delta=[..., "1", None, 10**400], min=["0"], max=[None], expect=[0, None]),
        *variants(INCR | {"forever": ...}, ttlSeconds=[0]),
        *variants(CHECK, expect=[..., None, -1], required=["yes"], ns=["queen-s3"]),
    ]
    api.post_each(KV, *([operation] for operation in operations))
    api.post_each(
        KV,
        [PUT, GET | {"op": "delete"}],
        [CHECK | {"key": "count"}, INCR],
        [GET | {"ns": "N"}, {"op": "x"}],
        [GET] * 256,
        [GET] * 257,
        [{"op": "nothing"}] * 257,
        {"operations": [GET | {"other": 1}]},
        *([PREFIX | {"limit": 5000}, PREFIX | {"limit": limit}] for limit in (24, 25)),
    )
    for size in (65536, 65537):  # whitespace does not count
        api.post(KV, '[{"op":"put","ns":"n","key":"large","forever":true,"value": [ "%s" ]}]' % ("v" * (size - 4)))

    for path in ("n/k?a=1", "N/k", "n/a%00b", "n/%ff", "n/" + "k" * 513):
        api.get(f"{KV}/{path}")
    api.put(f"{KV}/n/k?a", "{")
    api.delete(f"{KV}/n/k?a")
    api.delete(f"{KV}/queen-s3/k")
    for body in [
        "",
        "null",
        "[]",
        "{",
        *variants(
            {"value": 1, "forever": True},
            op=["put"],
            ns=["n"],
            namespace=["n"],
            delta=[7],
            forever=[...],
            value=[..., "v" * 70000],
            expec=[0],
        ),
    ]:
        api.put(f"{KV}/n/k", body)
    for body in (
        "7",
        {"key": None},
        {"tenant": "t"},
        {"expect": None},
        {"expect": 7},
        {"value": 1},
        "",
        " ",
        "null",
        {},
    ):
        api.delete(f"{KV}/n/k", body)

    api.get("/api/v1/resources/kv/namespaces?a")
    api.post(f"{LIST}?a", {"namespace": "n"})
    api.post_each(
        LIST,
        "",
        "[]",
        *variants(
            {"namespace": "none"},
            namespace=[..., "N", []],
            tenant=["t"],
            prefix=[[], 7],
            after=[{}, None],
            limit=["1", 5000],
            keysOnly=[1, None],
            includeExpired=[1],
            other=[1],
        ),
    )


def test_results(api):
    api.post_each(
        KV,
        '[{"op":"put","ns":"n","key":"k","value": { "a" : 1.00 } ,"ttlSeconds":3000,"expect":0,"required":true}]',
        [PUT | {"key": "p1"}, PUT | {"key": "p2"}, PUT | {"op": "putIfAbsent"}, GET | {"op": "delete", "key": "none"}],
        [GET, GET | {"key": "none"}, {"op": "getMany", "ns": "n", "keys": ["k", "none"]}],
        variants(PREFIX, limit=[1], keysOnly=[True], after=["p1"]),
        [CHECK, CHECK | {"key": "none"}, INCR | {"delta": -1.5, "min": 0}],
        [INCR | {"max": 1e2}, INCR | {"key": "k"}],
        [INCR, CHECK | {"required": True}],
        [PUT | {"ns": "big", "value": "v" * 5000}, PUT | {"ns": "big", "key": "wide", "value": "v" * 4000}],
        [CHECK | {"ns": "big", "required": True}],
    )
    api.post("/api/v1/system/kv", [PUT | {"ns": "queen-s3"}])
    version = api.put(f"{KV}/n/a/b", '{"value":1.50,"ttlSeconds":3000}').json()["version"]
    api.post(KV, [CHECK | {"key": "a/b", "expect": version}])
    api.get(f"{KV}/n/a/b")
    api.delete(f"{KV}/n/a/b", {"expect": version})
    api.get(f"{KV}/n/a/b")
    api.put(f"{KV}/n/a/b", {"value": 1, "forever": True, "expect": 7, "required": True})
    api.get("/api/v1/resources/kv/namespaces")
    api.post_each(
        LIST,
        *variants(
            {"namespace": "n"}, prefix=[..., "p"], after=["p1"], limit=[1], keysOnly=[True], includeExpired=[True]
        ),
    )
    api.post("/api/v1/system/kv-timers", {"kv": False})
    api.post(KV, [PUT])
    api.post(LOCKS, [{"op": "get", "name": "n"}])


def test_locks(api):
    get = {"op": "get", "name": "n"}
    acquire = get | {"op": "acquire", "ttlSeconds": 3000}
    renew = acquire | {"op": "renew", "token": 1}
    release = get | {"op": "release", "token": 1}
    api.post_each(LOCKS, *NO_BATCHES, [], [get, release])
    operations = [
        *variants(
            get,
            op=[..., "lock"],
            tenant=["t"],
            name=[..., 7, "", "a#b", "a\nb", "a\x7f", "a\x85", "n" * 257],
            owner=[7],
        ),
        *variants(
            acquire,
            ttlSeconds=[..., 0, 1.5, "5"],
            forever=[True, False, None],
            owner=["", 7, "a\tb", "o" * 257],
            limit=[0, 1025, None],
        ),
        *variants(renew, ttlSeconds=[None], token=[..., 0, "1", None], slot=[-1, 1024, "0", 3]),
        *variants(release, token=[..., 1], forever=[True]),
    ]
    api.post_each(LOCKS, *([operation] for operation in operations))
    for operation, most in ((release, 64), (get, 4), (acquire | {"limit": 1024}, 4)):
        batch = [operation | {"name": f"n{i}"} for i in range(most + 1)]
        api.post_each(LOCKS, batch, batch[:most], mask="slot|key")
    mine = {"owner": "me"}
    api.post_each(
        LOCKS, [acquire | mine], [acquire | mine], [acquire], [get], [renew], [release], [acquire | {"limit": 2}]
    )
    token = api.post(LOCKS, {"operations": [renew | mine]}).json()["results"][0]["token"]
    api.post(LOCKS, [release | {"token": token}])
