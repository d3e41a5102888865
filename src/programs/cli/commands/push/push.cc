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
constexpr std::int64_t kSilentWaitUs = 5 * kSecondUs;  // for the end of a pipe

bool is_stream(const Invocation& in) {
  return !in.has("data") && !in.flag("binary");
}

RecordOptions record_options(const Invocation& in) {
  return {.queue = in.text("QUEUE").value_or(""),
          .partition = in.text("partition").value_or(""),
          .trace_id = in.text("trace-id").value_or(""),
          .partition_key = in.text("partition-key").value_or(""),
          .transaction_id = in.text("transaction-id").value_or(random_prefix()),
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

std::string doubt_about_pipe(std::uint64_t line) {
  return fmt::format(
      "{}From line {} on, some lines may be stored, and would be stored twice if you push them again. To "
      "make a "
      "push repeatable, give it --file or --transaction-id from the start",
      line > 1 ? fmt::format("Lines 1 to {} are stored. ", line - 1) : "", line);
}

// Reads the input into a Pusher, or with --dry-run only checks it. ids.h says why most inputs are read twice.
class PushRun {
 public:
  PushRun(Invocation& in, const PushSettings& settings, RecordOptions options)
      : in_(in), settings_(settings), pusher_(settings), options_(std::move(options)) {}

  Outcome run() {
    const std::optional<std::string> data = in_.flag("binary") ? "null" : in_.text("data");
    if (!data) return push_lines();

    RecordParser parser(options_);
    const auto message = parser.parse(*data, 1);
    if (!message) return message.error();
    checked_ = 1;
    return dry_run_ ? Outcome() : finish(add(*message));
  }

  PushCounts counts() const { return pusher_.counts(); }
  std::uint64_t checked() const { return checked_; }
  bool has_sent() const { return added_ > 0; }
  // Whether the same input with this run's prefix as --transaction-id would get the same ids.
  bool is_repeatable() const { return is_repeatable_; }

  std::string how_to_continue() const {
    const auto doubtful_line = pusher_.first_unacknowledged_line();
    if (!is_repeatable_ && !doubtful_line)
      return fmt::format("Lines 1 to {} are stored; to continue, push from line {}", last_added_line_,
                         last_added_line_ + 1);

    if (const auto window = dedup_window_of(settings_.endpoint, settings_.queue, Retry::never);
        window && *window == 0)
      return "The queue does not deduplicate, so check what it has stored before you push more";
    if (!is_repeatable_) return doubt_about_pipe(*doubtful_line);
    return "Any other input is stored in full. To continue without duplicates, repeat the command on the "
           "same "
           "input, within the queue's dedupWindowSeconds, with --transaction-id " +
           quote_shell(options_.transaction_id);
  }

 private:
  Outcome push_lines() {
    LineReader lines(in_.text("file").value_or("-"));
    is_repeatable_ = lines.total_bytes().has_value() || in_.has("transaction-id");
    if (dry_run_) return check_lines(lines);
    if (!is_repeatable_) return finish(add_lines(lines));

    if (Outcome kept = lines.keep_for_rewind(); !kept.ok()) return kept;
    if (Outcome checked = check_lines(lines); !checked.ok()) return checked;
    if (Outcome rewound = lines.rewind(); !rewound.ok()) return rewound;

    Outcome outcome = finish(add_lines(lines));
    if (outcome.ok() && added_ != checked_) return {Exit::user, "the file changed while it was pushed"};
    return outcome;
  }

  Outcome check_lines(LineReader& lines) {
    bool owes_note = !dry_run_ && !lines.total_bytes();
    const std::int64_t note_at_us = clock_.mono_us() + kSilentWaitUs;
    const auto explain_wait = [&] {
      if (clock_.mono_us() >= note_at_us && std::exchange(owes_note, false))
        in_.out().note("With --transaction-id, nothing is pushed until the input ends.");
      return Outcome();
    };

    return each_message(lines, "check", explain_wait,
                        [this](std::string_view text, const PushMessage& message) {
                          digest_ = digest_with_line(digest_, text, message.line);
                          ++checked_;
                          return Outcome();
                        });
  }

  Outcome add_lines(LineReader& lines) {
    return each_message(
        lines, "push", [this] { return flush_if_due(); },
        [this](std::string_view, const PushMessage& message) { return add(message); });
  }

  // Calls `visit(text, message)` for each line, until one is bad or a callback fails.
  Outcome each_message(LineReader& lines, std::string_view label, const LineReader::Tick& tick,
                       const auto& visit) {
    RecordOptions options = options_;
    options.transaction_id = stem_of_ids(options_.transaction_id, digest_);
    RecordParser parser(std::move(options));
    Progress progress(in_.out(), label, Unit::bytes);
    const LineReader::Tick on_tick = [&] {
      progress.update(lines.bytes_read(), lines.total_bytes());
      return tick();
    };

    while (true) {
      const auto line = lines.next(on_tick);
      if (!line) return line.error();
      if (!*line) return {};
      const auto message = parser.parse(**line, lines.line_number());
      if (!message) return message.error();
      if (Outcome visited = visit(**line, *message); !visited.ok()) return visited;
    }
  }

  Outcome add(const PushMessage& message) {
    ++added_;
    last_added_line_ = message.line;
    return pusher_.add(message);
  }

  // The messages before a bad line of a pipe are pushed, so that the user knows where to continue.
  Outcome finish(const Outcome& read) {
    const Outcome sent = pusher_.finish();
    return sent.ok() ? read : sent;
  }

  Outcome flush_if_due() {
    if (clock_.mono_us() < flush_at_us_) return {};
    Outcome flushed = pusher_.flush();
    flush_at_us_ = clock_.mono_us() + kLingerUs;
    return flushed;
  }

  Invocation& in_;
  const PushSettings settings_;
  Pusher pusher_;
  const RecordOptions options_;
  const bool dry_run_ = in_.flag("dry-run");
  bool is_repeatable_ = true;
  std::uint64_t digest_ = 0, checked_ = 0, added_ = 0, last_added_line_ = 0;
  SystemClock clock_;
  std::int64_t flush_at_us_ = clock_.mono_us() + kLingerUs;
};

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
  RecordOptions options = record_options(in);
  options.content_fields = *std::move(content);
  if (options.wrapped || !options.trace_id.empty() || !options.content_fields.empty())
    settings->encoding = PushEncoding::json;
  catch_interrupts();
  PushRun push(in, *settings, options);
  Outcome outcome = push.run();
  if (in.flag("dry-run")) {
    if (outcome.ok())
      in.out().result(JsonObject().add("valid", push.checked()).str(),
                      fmt::format("{} messages are valid; nothing was pushed", push.checked()));
    return outcome;
  }
  const auto [queued, duplicate] = push.counts();
  if (!outcome.ok()) {
    const std::string cause = outcome.message.empty() ? "interrupted" : outcome.message;
    if (!push.has_sent()) return {outcome.exit, cause + ". Nothing was pushed"};
    return {outcome.exit, fmt::format("{}. {} messages were acknowledged. {}", cause, queued + duplicate,
                                      push.how_to_continue())};
  }

  JsonObject json;
  json.text("queue", queue).add("queued", queued).add("duplicate", duplicate);
  if (push.is_repeatable()) json.text("transactionId", options.transaction_id);
  in.out().result(json.str(), fmt::format("Pushed to {}: {} queued, {} duplicate", queue, queued, duplicate));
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
          "Each partition keeps the order of the input. A file is checked whole first, so a bad line stores "
          "nothing.\n"
          "A message's transaction id comes from a prefix, the whole input and its line number, so the same "
          "input\n"
          "with the same prefix stores nothing twice within the queue's dedupWindowSeconds. With "
          "--transaction-id, a\n"
          "pipe is first copied to a temporary file. Without it, a pipe is pushed as it arrives, and an "
          "error says\n"
          "which lines are stored."};
}

}  // namespace queen::cli
