// `queenctl pop`, `ack`, `tx` and `lease`.
#include "cli/commands/ack_batch.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/input.h"
#include "cli/framework/user_json.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::size_t kAcksPerRequest = 1000;
constexpr std::int64_t kPopTimeoutMs = 90'000;  // the server waits for at most 60 s

Outcome check_pop_options(const Invocation& in) {
  const bool by_label = in.has("namespace") || in.has("task");
  if (in.has("QUEUE") == by_label) return {Exit::user, "give either a QUEUE, or --namespace or --task"};
  if (in.has("partition") && (by_label || in.has("max-partitions")))
    return {Exit::user, "--partition needs a QUEUE and excludes --max-partitions"};
  if (!in.has("cg") && (in.has("from-mode") || in.has("since")))
    return {Exit::user,
            "--from-mode and --since need --cg; without a group, a pop starts at the oldest message"};
  if (in.flag("ack") && in.flag("commit-on-delivery"))
    return {Exit::user, "give --ack or --commit-on-delivery, not both"};
  return {};
}

Outcome run_pop(Invocation& in) {
  if (Outcome checked = check_pop_options(in); !checked.ok()) return checked;
  auto request = build_request(
      in, {.path = "/api/v1/pop[/queue/{QUEUE}][/partition/{partition}]", .retry = Retry::throttled});
  if (!request) return request.error();
  if (in.has("QUEUE") && in.flag("wait")) request->path += "&wait=true";
  request->timeout_ms = kPopTimeoutMs;
  const auto body = in.call(*request);
  if (!body) return body.error();
  const auto messages = JsonView(*body)["messages"].elements();
  if (messages.empty()) return Exit::nothing;
  AckBatch acks{.group = in.text("cg").value_or("")};
  for (const JsonView message : messages) {
    in.out().record(message.json());
    acks.add(message);
  }
  // Messages that were not written stay leased, and are delivered again.
  if (!in.flag("ack") || !in.out().flush()) return {};
  const auto client = in.client();
  return client ? acks.send(**client) : client.error();
}

Status check_ack_line(std::string_view line, JsonView message) {
  if (message.is_null() && !is_json(line))
    return Error{Errc::invalid, "not one JSON value: " + fault_of_json(line).what};
  constexpr auto kNames = std::to_array<std::string_view>(
      {"transactionId", "partitionId", "leaseId", "consumerGroup", "partition", "status", "error"});
  if (Status spelled = check_spellings(message, kNames); !spelled) return spelled;
  if (!message["status"].is_null() || !message["error"].is_null())
    return Error{
        Errc::invalid,
        "a line cannot have status or error; pass --failed or --dlq, and --error, which apply to every line"};
  if (message["transactionId"].is_null() || message["partitionId"].is_null())
    return Error{Errc::invalid, "not an object with transactionId and partitionId"};
  return {};
}

// Returns the number of messages.
Expected<std::size_t> ack_lines(Invocation& in, HttpClient& client, AckBatch& acks) {
  LineReader lines(in.text("batch").value_or("-"));
  for (std::size_t total = 0;; ++total) {
    const auto line = lines.next();
    if (!line) return line.error();
    const JsonView message = *line ? JsonView(**line) : JsonView();
    const Status valid = *line ? check_ack_line(**line, message) : Status();
    const std::string group = in.text("cg").value_or(message["consumerGroup"].text());
    if (!*line || !valid || group != acks.group || acks.count == kAcksPerRequest)
      if (Outcome sent = acks.send(client); !sent.ok()) return sent;
    if (!*line) return total;
    if (!valid)
      return Outcome(Exit::user, fmt::format("line {}: {}; the {} messages before it were acknowledged",
                                             lines.line_number(), valid.error().what, total));
    acks.group = group;
    acks.add(message);
  }
}

Expected<std::size_t> ack_one(Invocation& in, HttpClient& client, AckBatch& acks) {
  const auto request = build_request(in, {});
  if (!request) return request.error();
  acks.add(JsonView(request->body));
  if (Outcome sent = acks.send(client); !sent.ok()) return sent;
  return 1;
}

Outcome run_ack(Invocation& in) {
  const bool one = in.has("TRANSACTION_ID");
  if (one == in.has("batch") || one != in.has("partition-id") || (!one && in.has("lease-id")))
    return {Exit::user, "give either a TRANSACTION_ID with --partition-id and --lease-id, or --batch"};
  if (in.flag("failed") && in.flag("dlq")) return {Exit::user, "give --failed or --dlq, not both"};
  const auto client = in.client();
  if (!client) return client.error();
  AckBatch acks{.group = in.text("cg").value_or(""), .error = in.text("error").value_or("")};
  if (in.flag("failed")) acks.status = "failed";
  if (in.flag("dlq")) acks.status = "dlq";
  const auto count = one ? ack_one(in, **client, acks) : ack_lines(in, **client, acks);
  if (!count) return count.error();
  in.out().result(JsonObject().add("acknowledged", *count).str(), fmt::format("Acknowledged: {}", *count));
  return *count == 0 ? Exit::nothing : Exit::ok;
}

Outcome run_tx(Invocation& in) {
  const auto text = LineReader(in.text("file").value_or("-")).rest();
  if (!text) return text.error();
  const JsonView transaction(*text);
  if (transaction.is_null() && !is_json(*text))
    return {Exit::user, "the transaction is not one JSON object: " + fault_of_json(*text).what};
  if (transaction.kind() != JsonKind::object) return {Exit::user, "the transaction is not one JSON object"};
  if (in.flag("dry-run")) {
    in.out().record(transaction.json());
    return {};
  }
  const auto body = in.call({.method = "POST", .path = "/api/v1/transaction", .body = *text});
  if (!body) return body.error();
  const JsonView response(*body);
  const bool committed = response["success"].is_true();
  in.out().result(*body, committed ? "Committed " + response["transactionId"].text() : "Rolled back");
  if (committed) return {};
  return {Exit::user,
          fmt::format("rolled back ({}): {}", response["reason"].text(), response["error"].text())};
}

Command pop_command() {
  return {
      .name = "pop",
      .summary = "Lease messages and print them as JSON lines",
      .options =
          {{"[QUEUE]", Type::text, "The queue"},
           {"--cg", Type::text, "The consumer group; queue mode if absent", "?consumerGroup"},
           {"--consumer", Type::text, "A name that is shown as the holder of the lease", "?consumer"},
           {"-p,--partition", Type::text, "Only this partition"},
           Option{"-n,--limit", Type::integer, "The most messages to take", "?batch", "1"}.within(1),
           Option{"--max-partitions", Type::integer, "The most partitions to take them from", "?partitions"}
               .within(1),
           {"--wait", Type::flag, "Wait for a message; --wait=false returns at once", "", "true"},
           {"--timeout", Type::duration, "The longest wait, up to 60s", "?timeout", "10s"},
           Option{"--lease", Type::seconds, "The lease, if not the queue's leaseTime", "?leaseSeconds"}
               .within(0, INT32_MAX),
           {"--namespace", Type::text, "Pop from the queues with this label, without waiting", "?namespace"},
           {"--task", Type::text, "Pop from the queues with this label, without waiting", "?task"},
           {"--from-mode", Type::text, "Where a new group starts: new or all", "?subscriptionMode"},
           {"--since", Type::time, "The time at which a new group starts", "?subscriptionFrom"},
           {"--where", Type::text, "The filter that a new group gets, such as \"data.total >= 50\"",
            "?where"},
           {"--conflation", Type::flag, "Take only the newest message of each partition", "?conflation"},
           {"--ack", Type::flag, "Acknowledge the messages once they are written"},
           {"--commit-on-delivery", Type::flag, "Acknowledge them before they are sent",
            "?commitOnDelivery"}},
      .examples = {"queenctl pop orders --cg billing --from-mode all -n 10 --ack",
                   "queenctl pop orders -n 100 > taken && ./process taken && queenctl ack --batch taken"},
      .run = run_pop,
      .details =
          "The status is 4 if there was no message. To look at messages without taking them, use tail."};
}

}  // namespace

Group consume_commands() {
  return {
      .name = "",
      .commands = {
          pop_command(),
          {.name = "ack",
           .summary = "Acknowledge leased messages",
           .options = {{"[TRANSACTION_ID]", Type::text, "The message", "transactionId"},
                       {"--partition-id", Type::text, "Its partitionId", "partitionId"},
                       {"--lease-id", Type::text, "Its leaseId", "leaseId"},
                       {"--batch", Type::file, "Lines that pop printed; - for stdin"},
                       {"--cg", Type::text, "The consumer group; with --batch, that of each line by default"},
                       {"--failed", Type::flag,
                        "Count a failure, so that the message is retried or dead-lettered"},
                       {"--dlq", Type::flag, "Dead-letter the message now"},
                       {"--error", Type::text, "The reason for --failed or --dlq"}},
           .examples = {"queenctl pop orders --cg billing | queenctl ack --batch -",
                        "queenctl ack order-17 --partition-id 3 --lease-id $lease --cg billing --failed "
                        "--error timeout"},
           .run = run_ack},
          {.name = "tx",
           .summary = "Commit a transaction",
           .options = {{"-f,--file!", Type::file, "The body of POST /api/v1/transaction; - for stdin"},
                       {"--dry-run", Type::flag,
                        "Check that it is a JSON object, and print it instead of sending it"}},
           .examples = {"queenctl tx --file transfer.json"},
           .run = run_tx,
           .details = "The status is 1 if the transaction was rolled back."}}};
}

Group lease_commands() {
  return {.name = "lease",
          .summary = "Manage the leases of popped messages",
          .commands = {
              {.name = "extend",
               .summary = "Extend a lease",
               .options = {{"LEASE_ID", Type::text, "The leaseId of a popped message"},
                           Option{"--seconds", Type::seconds, "The new remaining time", "seconds"}.within(
                               1, INT32_MAX)},
               .examples = {"queenctl lease extend $lease --seconds 5m"},
               .run = calls({.method = "POST",
                             .path = "/api/v1/lease/{LEASE_ID}/extend",
                             .retry = Retry::idempotent,
                             .found = "renewed",
                             .done = "The lease ends at {.expiresAt}"}),
               .details = "The status is 4 if the lease has ended or never existed."}}};
}

}  // namespace queen::cli
