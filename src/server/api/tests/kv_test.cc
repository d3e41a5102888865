// Tests the commands and responses of the KV routes. tests/e2e/recorded has the validation.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"
#include "base/text.h"

namespace queen::api::kv_test {
namespace {

using machine::KvKind;

auto parse(std::string_view body) {
  return command_for<machine::KvCommand>(Method::post, "/api/v1/kv", body);
}
std::string render(const std::string& body, const machine::KvOutcome& outcome) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/kv", body);
  harness.broker.outcomes.at(0)(machine::Outcome{{}, {}, outcome});
  return sent->responses.at(0).body;
}
std::string op(const std::string& fields) {
  return "[{" + fields + "}]";
}
std::string put(const std::string& fields) {
  return op(R"("op":"put","ns":"n","key":"k",)" + fields);
}

TEST(KvParse, ReadsOperations) {
  const auto parsed = parse(
      R"({"operations":[{"op":"put","ns":"n","key":7,"value": { "a" : 1.00 } ,"ttlSeconds":30.0,"expect":0,"required":true},
          {"op":"getMany","ns":"n"},{"op":"getPrefix","ns":"n","prefix":true,"limit":null,"keysOnly":null,"after":"z"},
          {"op":"delete","ns":"n","key":"d","expect":5120},{"op":"putIfAbsent","ns":"n","key":"p","value":null,"forever":true},
          {"op":"get","ns":"n","key":"k","required":true}]})");
  ASSERT_TRUE(parsed);
  const auto& ops = parsed->ops;
  EXPECT_EQ(ops[0].key, "7");
  EXPECT_EQ(ops[0].value, R"({ "a" : 1.00 })");
  EXPECT_EQ(ops[0].ttl_seconds, 30);
  EXPECT_EQ(ops[0].expect, 0U);
  EXPECT_TRUE(ops[0].required);
  EXPECT_TRUE(ops[1].keys.empty());
  EXPECT_EQ(ops[2].prefix + ops[2].after, "truez");
  EXPECT_EQ(ops[2].limit, 100U);
  EXPECT_EQ(ops[3].expect, 5120U);
  EXPECT_EQ(ops[4].value, "null");
  EXPECT_FALSE(ops[4].ttl_seconds);
  EXPECT_FALSE(ops[5].required);
}

TEST(KvParse, ReadsIncrementsAndChecks) {
  const auto parsed = parse(
      R"([{"op":"incr","ns":"n","key":"a","delta": -1.50 ,"min":0,"max":1e2,"ttlSeconds":5,"required":true},
          {"op":"check","ns":"n","key":"b","expect":0,"required":true},{"op":"get","ns":"n","key":"b"}])");
  ASSERT_TRUE(parsed);
  const auto& ops = parsed->ops;
  EXPECT_EQ(ops[0].delta + " " + ops[0].min + " " + ops[0].max, "-1.50 0 1e2");
  EXPECT_EQ(ops[0].ttl_seconds, 5);
  EXPECT_TRUE(ops[0].required);
  EXPECT_EQ(ops[1].kind, KvKind::check);
  EXPECT_EQ(ops[1].expect, 0U);
  EXPECT_TRUE(ops[1].required);
}

machine::KvFound row(std::string key, std::string value, std::uint64_t version) {
  machine::KvFound out;
  out.key = std::move(key);
  out.value = std::move(value);
  out.version = version;
  out.updated_at = *parse_iso_micros_strict("2026-11-29T10:00:00.250000Z");
  return out;
}

TEST(KvResponse, HasOneElementPerOperation) {
  machine::KvOutcome outcome;
  outcome.ops.resize(7);
  outcome.ops[0].applied = true;
  outcome.ops[0].row = row("c-81", R"({"lines": 2})", 5120);
  outcome.ops[1].reason = "version";
  outcome.ops[1].row = row("k", "1", 7);
  outcome.ops[2].reason = "absent";
  outcome.ops[3].row = row("k", "null", 9);
  outcome.ops[3].row->expires_at = *parse_iso_micros_strict("2026-11-30T10:00:00.000000Z");
  outcome.ops[5].rows = {row("a", "1", 3)};
  outcome.ops[5].missing = {"b"};
  outcome.ops[6].rows = {row("a", "1", 3)};
  outcome.ops[6].truncated = true;
  outcome.ops[6].next_after = "a";
  const std::string body = R"([{"op":"put","ns":"n","key":"c-81","value":1,"forever":true},
      {"op":"putIfAbsent","ns":"n","key":"k","value":1,"forever":true},{"op":"delete","ns":"n","key":"d"},
      {"op":"get","ns":"n","key":"k"},{"op":"get","ns":"n","key":"m"},{"op":"getMany","ns":"n"},
      {"op":"getPrefix","ns":"n","prefix":"a","keysOnly":true}])";
  EXPECT_EQ(
      render(body, outcome),
      R"({"results":[{"index":0,"op":"put","applied":true,"key":"c-81","value":{"lines": 2},"version":5120},)"
      R"({"index":1,"op":"putIfAbsent","applied":false,"reason":"version","key":"k","value":1,"version":7},)"
      R"({"index":2,"op":"delete","applied":false,"reason":"absent","key":"d","value":null,"version":0},)"
      R"({"index":3,"op":"get","found":true,"key":"k","value":null,"version":9,"expiresAt":"2026-11-30T10:00:00+00:00","updatedAt":"2026-11-29T10:00:00.25+00:00"},)"
      R"({"index":4,"op":"get","found":false,"key":"m"},)"
      R"({"index":5,"op":"getMany","rows":[{"key":"a","value":1,"version":3,"expiresAt":null,"updatedAt":"2026-11-29T10:00:00.25+00:00"}],"missing":["b"],"truncated":false},)"
      R"({"index":6,"op":"getPrefix","rows":[{"key":"a","version":3,"expiresAt":null,"updatedAt":"2026-11-29T10:00:00.25+00:00"}],"truncated":true,"nextAfter":"a"}]})");
}

TEST(KvResponse, SuccessfulCheckHasNoValue) {
  machine::KvOutcome outcome;
  outcome.ops.resize(4);
  outcome.ops[0].applied = true;
  outcome.ops[0].row = row("a", "1", 7);
  outcome.ops[1].applied = true;
  outcome.ops[2].reason = "version";
  outcome.ops[2].row = row("c", "1", 9);
  outcome.ops[3].reason = "limit";
  outcome.ops[3].row = row("d", "0", 0);
  const std::string body = R"([{"op":"check","ns":"n","key":"a","expect":7},
      {"op":"check","ns":"n","key":"b","expect":0},{"op":"check","ns":"n","key":"c","expect":1},
      {"op":"incr","ns":"n","key":"d","delta":1,"forever":true}])";
  EXPECT_EQ(render(body, outcome),
            R"({"results":[{"index":0,"op":"check","applied":true,"key":"a","version":7},)"
            R"({"index":1,"op":"check","applied":true,"key":"b","version":0},)"
            R"({"index":2,"op":"check","applied":false,"reason":"version","key":"c","value":1,"version":9},)"
            R"({"index":3,"op":"incr","applied":false,"reason":"limit","key":"d","value":0,"version":0}]})");
}

TEST(KvResponse, ReportsAFailedPrecondition) {
  machine::KvOutcome outcome;
  outcome.failed_index = 1;
  outcome.failed_reason = "exists";
  outcome.failed_row = row("k", R"("v")", 7);
  EXPECT_EQ(
      render(put(R"("value":1,"forever":true)"), outcome),
      R"({"ok":false,"reason":"kv_precondition","failedIndex":1,"kvReason":"exists","version":7,"value":"v"})");
  outcome.failed_row = row("k", '"' + std::string(5000, 'v') + '"', 7);
  EXPECT_EQ(render(put(R"("value":1,"forever":true)"), outcome),
            R"({"ok":false,"reason":"kv_precondition"})");
}

TEST(KvRoute, EmptyBatchSubmitsNothing) {
  ApiHarness harness;
  EXPECT_EQ(response_of(harness.post("/api/v1/kv", "[]")), R"(200 {"results":[]})");
  EXPECT_TRUE(harness.broker.commands.empty());
}

TEST(KvRoute, MapsBrokerErrors) {
  const std::vector<std::pair<std::string, std::string>> rows = {
      {"timeout", R"(503 {"error":"kv_unavailable","reason":"kv_timeout","detail":"x"})"},
      {"retry", R"(503 {"error":"kv_unavailable","reason":"kv_retry","detail":"x"})"},
      {"no_leader", R"(503 {"error":"kv_unavailable","reason":"kv_no_leader","detail":"x"})"},
      {"too_large", R"(413 {"error":"payload_too_large","reason":"too_large","detail":"x"})"},
      {"internal", R"(500 {"error":"kv_error","detail":"x"})"},
      {"storage_full", R"(507 {"error":"x","code":"storage_full"})"},
      {"overloaded", R"(429 {"error":"x","code":"overloaded"})"},
      {"standby", R"(503 {"error":"x","code":"standby"})"}};
  for (const auto& [code, expected] : rows) {
    ApiHarness harness;
    const auto sent = harness.post("/api/v1/kv", op(R"("op":"get","ns":"n","key":"k")"));
    harness.broker.outcomes.at(0)(RequestError{error_code_named(code), "x"});
    EXPECT_EQ(response_of(sent), expected);
    EXPECT_EQ(header_of(sent->responses[0], "Retry-After").empty(),
              sent->responses[0].status != 503 && sent->responses[0].status != 429)
        << code;
  }
}

TEST(KvRoute, MalformedOutcomeIs500) {
  const std::string get = op(R"("op":"get","ns":"n","key":"k")");
  const auto response_for = [&](auto body) {
    ApiHarness harness;
    const auto sent = harness.post("/api/v1/kv", get);
    harness.broker.outcomes.at(0)(machine::Outcome{{}, {}, std::move(body)});
    return response_of(sent);
  };
  EXPECT_THAT(response_for(machine::ConfigureOutcome{}),
              ::testing::StartsWith(R"(500 {"error":"kv_error","reason":"kv_result_missing")"));
  machine::KvOutcome outcome;
  EXPECT_THAT(response_for(outcome),
              ::testing::StartsWith(R"(500 {"error":"kv_error","reason":"kv_result_missing")"));
  outcome.ops.resize(2);
  EXPECT_THAT(response_for(outcome),
              ::testing::StartsWith(R"(500 {"error":"kv_error","reason":"kv_result_misaligned")"));
}

TEST(KvRoute, RejectsCommandsLargerThanALogEntry) {
  ApiHarness harness;
  harness.context->settings.kv_value_bytes_max = 200 << 20;
  harness.broker.entry_bytes = 4096;
  const auto sent =
      harness.post("/api/v1/kv", put(R"("forever":true,"value":")" + std::string(5000, 'v') + '"'));
  EXPECT_THAT(response_of(sent),
              ::testing::StartsWith(R"(413 {"error":"payload_too_large","reason":"too_large")"));
  EXPECT_TRUE(harness.broker.commands.empty());
}

TEST(KvRoute, ADeadlineThatPassesIsATimeoutWithAnUnknownOutcome) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/kv", op(R"("op":"get","ns":"n","key":"k")"));
  harness.timers.run_for(31'000'000);
  EXPECT_THAT(response_of(sent),
              ::testing::StartsWith(R"(503 {"error":"kv_unavailable","reason":"kv_timeout")"));
}

// Single-key routes.

const machine::KvOp& sent_op(const ApiHarness& harness) {
  return std::get<machine::KvCommand>(harness.broker.commands.back().body).ops.at(0);
}

TEST(KvPathRoutes, TakeTheirKeyFromThePathAndTheRestFromTheBody) {
  ApiHarness harness;
  harness.get("/api/v1/kv/n/a/b");
  EXPECT_EQ(sent_op(harness).key, "a/b");
  harness.call(Method::put, "/api/v1/kv/n/k",
               R"({"value":1.50,"ttlSeconds":5,"expect":0,"required":true,"other":7})");
  EXPECT_EQ(sent_op(harness).kind, KvKind::put);
  EXPECT_EQ(sent_op(harness).value, "1.50");
  EXPECT_EQ(sent_op(harness).expect, 0U);
  EXPECT_TRUE(sent_op(harness).required);
  for (const char* body : {"", " ", "null", "{}", R"({"expect":7})"}) {
    harness.call(Method::del, "/api/v1/kv/n/k", body);
    EXPECT_EQ(sent_op(harness).kind, KvKind::del) << body;
  }
  EXPECT_EQ(sent_op(harness).expect, 7U);
}

TEST(KvPathRoutes, ReturnASingleResult) {
  ApiHarness harness;
  machine::KvOutcome found;
  found.ops.resize(1);
  found.ops[0].row = row("a/b", "1", 7);
  const auto got = harness.get("/api/v1/kv/n/a/b");
  harness.broker.outcomes.back()(machine::Outcome{{}, {}, found});
  EXPECT_EQ(
      response_of(got),
      R"(200 {"index":0,"op":"get","found":true,"key":"a/b","value":1,"version":7,"expiresAt":null,"updatedAt":"2026-11-29T10:00:00.25+00:00"})");
  EXPECT_EQ(header_of(got->responses[0], "ETag"), R"("7")");
  found.ops[0].row.reset();
  const auto missed = harness.get("/api/v1/kv/n/a/b");
  harness.broker.outcomes.back()(machine::Outcome{{}, {}, found});
  EXPECT_EQ(response_of(missed), R"(200 {"index":0,"op":"get","found":false,"key":"a/b"})");
  EXPECT_EQ(header_of(missed->responses[0], "ETag"), "");
  machine::KvOutcome lost;
  lost.failed_index = 0;
  lost.failed_reason = "absent";
  const auto put =
      harness.call(Method::put, "/api/v1/kv/n/k", R"({"value":1,"forever":true,"expect":7,"required":true})");
  harness.broker.outcomes.back()(machine::Outcome{{}, {}, lost});
  EXPECT_EQ(
      response_of(put),
      R"(200 {"ok":false,"reason":"kv_precondition","failedIndex":0,"kvReason":"absent","version":0,"value":null})");
}

}  // namespace
}  // namespace queen::api::kv_test
