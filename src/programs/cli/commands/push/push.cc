// `queenctl push`.
#include "base/clock.h"
#include "base/quoting.h"
#include "base/time_units.h"
#include "cli/commands/groups.h"
#include "cli/commands/push/ids.h"
#include "cli/commands/push/pusher.h"
#include "cli/commands/push/record.h"
#include "cli/framework/input.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/progress.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kLingerUs = 200 * kMsUs;  // how long a message from a slow producer waits for others

bool is_stream(const Invocation& in) {
  return !in.has("data") && !in.flag("binary");
}

StreamId stream_id_of(const Invocation& in) {
  const std::string text = in.text("transaction-id").value_or(random_prefix());
  return is_stream(in) ? StreamId::parse(text) : StreamId{text};
}

RecordOptions record_options(const Invocation& in, const StreamId& id) {
  return {.queue = in.text("QUEUE").value_or(""),
          .partition = in.text("partition").value_or(""),
          .trace_id = in.text("trace-id").value_or(""),
          .partition_key = in.text("partition-key").value_or(""),
          .transaction_id = id.prefix,
          .numbered = is_stream(in),
          .wrapped = in.flag("wrapped")};
}

// Returns the fields that the options give to every message. With --binary it reads the input.
Expected<std::string> content_options(const Invocation& in) {
  std::string object;
  JsonWriter out(object);
  out.open('{').name("headers").open('[');
  for (const std::string& header : in.list("header")) {
    const std::size_t equals = header.find('=');
    if (equals == std::string::npos) return Outcome(Exit::user, "--header must be NAME=VALUE");
    out.open('{').name("name").text(header.substr(0, equals));
    out.name("valueBase64").text(base64(header.substr(equals + 1))).close('}');
  }
  out.close(']');
  if (const auto key = in.text("key")) out.name("keyBase64").text(base64(*key));
  if (const auto time = in.text("timestamp")) out.name("timestamp").text(*time);
  if (in.flag("binary")) {
    if (in.has("data") || in.has("partition-key"))
      return Outcome(Exit::user, "--binary excludes --data and --partition-key");
    const auto value = LineReader(in.text("file").value_or("-")).all_bytes();
    if (!value) return value.error();
    out.name("payloadBase64").text(base64(*value));
  }
  out.close('}');
  auto fields = checked_content_fields(object, {});
  if (!fields) return Outcome(Exit::user, fields.error().what);
  if (!fields->empty() && in.flag("wrapped"))
    return Outcome(Exit::user, "with --wrapped, put key, headers, timestamp and payloadBase64 in each line");
  return *std::move(fields);
}

// Reads the input into a Pusher, or with --dry-run only checks it.
class PushRun {
 public:
  PushRun(Invocation& in, PushSettings settings, RecordOptions options, StreamId id)
      : in_(in), pusher_(std::move(settings)), parser_(std::move(options)), id_(std::move(id)) {}

  // The messages before a bad line are pushed, so that the user knows where to continue.
  Outcome run() {
    const std::optional<std::string> data = in_.flag("binary") ? "null" : in_.text("data");
    return data ? finish(add(*data, 1)) : push_lines();
  }

  PushCounts counts() const { return pusher_.counts(); }
  std::uint64_t valid() const { return valid_; }
  // After a failure, the id with which to continue.
  const StreamId& id() const { return id_; }

 private:
  Outcome add(std::string_view text, std::uint64_t line) {
    const auto message = parser_.parse(text, line);
    if (!message) return message.error();
    ++valid_;
    return dry_run_ ? Outcome() : pusher_.add(*message);
  }

  Outcome finish(const Outcome& read) {
    const Outcome sent = pusher_.finish();
    return sent.ok() ? read : sent;
  }

  Outcome push_lines() {
    Progress progress(in_.out(), "push", Unit::bytes);
    LineReader lines(in_.text("file").value_or("-"), [&] {
      progress.update(lines.bytes_read(), lines.total_bytes());
      return flush_if_due();
    });
    const auto too_few = lines.lines_if_fewer_than(id_.lines_min);
    if (!too_few) return too_few.error();
    if (*too_few)
      return {Exit::user, too_short(**too_few) +
                              ". Give the whole input, with a bad line corrected or left empty, or push the "
                              "lines that are not stored without --transaction-id"};

    Outcome outcome = finish(add_lines(lines));
    if (!outcome.ok() && valid_ > 0 && !dry_run_) id_.lines_min = std::max(id_.lines_min, lines.skip_rest());

    // The input was too large to count in advance.
    if (outcome.ok() && lines.line_number() < id_.lines_min && counts().duplicate > 0)
      return {Exit::user, fmt::format("{}, so the {} that counted as duplicates may not be stored",
                                      too_short(lines.line_number()), counts().duplicate)};
    return outcome;
  }

  std::string too_short(std::uint64_t lines) const {
    return fmt::format("--transaction-id {} continues an input of at least {} lines, but this one has {}",
                       quote_shell(id_.str()), id_.lines_min, lines);
  }

  Outcome add_lines(LineReader& lines) {
    while (true) {
      const auto line = lines.next();
      if (!line) return line.error();
      if (!*line) return {};
      if (Outcome added = add(**line, lines.line_number()); !added.ok()) return added;
    }
  }

  Outcome flush_if_due() {
    if (clock_.mono_us() < flush_at_us_) return {};
    Outcome flushed = pusher_.flush();
    flush_at_us_ = clock_.mono_us() + kLingerUs;
    return flushed;
  }

  Invocation& in_;
  Pusher pusher_;
  RecordParser parser_;
  StreamId id_;
  const bool dry_run_ = in_.flag("dry-run");
  std::uint64_t valid_ = 0;
  SystemClock clock_;
  std::int64_t flush_at_us_ = clock_.mono_us() + kLingerUs;
};

std::string how_to_continue(const PushSettings& settings, const StreamId& id) {
  if (const auto window = dedup_window_of(settings.endpoint, settings.queue, Retry::never);
      window && *window == 0)
    return "The queue does not deduplicate, so check what it has stored before you push more";
  return "To continue without duplicates, repeat the command on the whole input, within the queue's "
         "dedupWindowSeconds, with --transaction-id " +
         quote_shell(id.str());
}

Outcome run_push(Invocation& in) {
  if (in.has("data") && in.has("file")) return {Exit::user, "give --data or --file, not both"};
  if (in.has("partition") && in.has("partition-key"))
    return {Exit::user, "give --partition or --partition-key, not both"};
  if (in.text("transaction-id") == "") return {Exit::user, "--transaction-id is empty"};
  const std::string queue = in.text("QUEUE").value_or("");
  auto settings = PushSettings::of(in, queue);
  if (!settings) return settings.error();
  auto content = content_options(in);
  if (!content) return content.error();
  const StreamId id = stream_id_of(in);
  RecordOptions options = record_options(in, id);
  options.content_fields = *std::move(content);
  if (options.wrapped || !options.trace_id.empty() || !options.content_fields.empty())
    settings->encoding = PushEncoding::json;
  catch_interrupts();
  PushRun push(in, *settings, options, id);
  Outcome outcome = push.run();
  if (in.flag("dry-run")) {
    if (outcome.ok())
      in.out().result(JsonObject().add("valid", push.valid()).str(),
                      fmt::format("{} messages are valid; nothing was pushed", push.valid()));
    return outcome;
  }
  const auto [queued, duplicate] = push.counts();
  if (!outcome.ok()) {
    const std::string cause = outcome.message.empty() ? "interrupted" : outcome.message;
    if (push.valid() == 0) return {outcome.exit, cause + ". Nothing was pushed"};
    return {outcome.exit, fmt::format("{}. {} messages were acknowledged. {}", cause, queued + duplicate,
                                      how_to_continue(*settings, push.id()))};
  }

  JsonObject json;
  json.text("queue", queue).add("queued", queued).add("duplicate", duplicate);
  in.out().result(json.text("transactionId", options.transaction_id).str(),
                  fmt::format("Pushed to {}: {} queued, {} duplicate", queue, queued, duplicate));
  return queued + duplicate == 0 ? Exit::nothing : Exit::ok;
}

}  // namespace

Command push_command() {
  return {
      .name = "push",
      .summary = "Push one message, or a stream of JSON lines",
      .options = {kQueueArgument,
                  {"-d,--data", Type::json, "The payload of one message"},
                  {"-f,--file", Type::file, "One payload per line; stdin if absent or -"},
                  {"-p,--partition", Type::text, "The partition of every message"},
                  {"--partition-key", Type::text,
                   "The payload's field that names the partition, such as customer.id"},
                  {"--transaction-id", Type::text, "The id of --data, or the prefix of the ids of a stream"},
                  {"--trace-id", Type::text, "A UUID or a W3C trace id, for every message"},
                  {"-H,--header", Type::list, "NAME=VALUE, a header of every message"},
                  {"--key", Type::text, "The key of every message"},
                  {"--timestamp", Type::time, "The producer's timestamp of every message"},
                  {"--binary", Type::flag, "Push the whole input as one binary value"},
                  {"--wrapped", Type::flag,
                   "Lines are objects with data and the other fields that tail and pop print"},
                  Option{"--batch", Type::integer,
                         "Messages per request; if absent, up to 10000 as the server allows"}
                      .within(1, kBatchMessagesMax),
                  kConcurrencyOption,
                  {"--dry-run", Type::flag, "Check the input and push nothing"}},
      .examples = {R"(queenctl push orders --partition cust-7 --data '{"total":12.50}')",
                   "queenctl push orders --file orders.ndjson --partition-key customer.id",
                   "queenctl push images --binary --file logo.png -H content-type=image/png",
                   "queenctl tail orders --from beginning | queenctl push orders-copy --wrapped"},
      .run = run_push,
      .details =
          "Each partition keeps the order of the input. A message's transaction id comes from a prefix, the "
          "first line\n"
          "and its own line number, so an input that is pushed again with that prefix within the queue's\n"
          "dedupWindowSeconds stores nothing twice. A bad line ends the command after the lines before it "
          "have been\n"
          "pushed, and the error says how to continue."};
}

}  // namespace queen::cli
