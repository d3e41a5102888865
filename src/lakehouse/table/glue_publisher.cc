#include "table/glue_publisher.h"

#include <stop_token>

#include "iceberg/file_names.h"
#include "latest_format/documents.h"
#include "sink_format/columns_row.h"
#include "table/glue_api.h"

namespace queen::sink {
namespace {

Error table_is_moving() {
  return {Errc::unavailable, "the table is being rebuilt or moved"};
}

}  // namespace

// Makes the attempts for one entry. A subclass says what the entry is to name, and tells those who delete the
// table's files what it does name.
class GluePublisher::Entry {
 public:
  Entry(GluePublisher& publisher, std::string name, const std::string& folder_key)
      : publisher_(publisher),
        context_(publisher.context_),
        table_{.database = context_.sink.unit.glue.database,
               .name = std::move(name),
               .location = iceberg::location_of(context_.sink.unit.bucket, folder_key)},
        ended_(context_.sink.executor),
        attempts_(context_.sink.executor) {}
  Entry(const Entry&) = delete;
  virtual ~Entry() = default;

  const GlueTable& table() const { return table_; }
  const std::string& error() const { return error_; }  // of the last attempt
  bool busy() const;
  std::int64_t next_duty_us() const { return !is_followed_ ? INT64_MAX : busy() || changed_ ? 0 : due_us_; }
  Task<void> stop();

 protected:
  QueueContext& context() const { return context_; }
  void note_change();
  void start_if_due();

 private:
  // `entry` is unset if Glue has none.
  virtual void on_found(const std::optional<GlueEntry>& entry) = 0;
  // Reads the table's pointer. The columns are needed only if `entry` has other metadata.
  virtual Task<Result<GlueInput>> read_input(const std::optional<GlueEntry>& entry) = 0;
  virtual void on_written(const GlueInput& input) = 0;
  virtual bool is_checked_regularly() const { return true; }
  virtual void cancel_reads() {}

  Task<void> run();
  Task<Status> attempt();
  Task<Result<std::string>> call(const char* action, std::string body);
  void finish_attempt(const Status& result, std::int64_t began_us);

  GluePublisher& publisher_;
  QueueContext& context_;
  const GlueTable table_;
  bool changed_ = false;  // there has been a new commit since the last update of Glue began
  bool is_followed_ = false;
  Backoff backoff_;
  // Monotonic times: when the table's entry in Glue is next checked, and until when a request that was
  // delayed in the network may still overwrite that entry.
  std::int64_t due_us_ = 0, late_requests_end_us_ = 0;
  std::optional<std::int64_t> failing_since_us_;
  std::string error_;
  std::stop_source stop_;
  Signal ended_;
  TaskGroup attempts_;
};

void GluePublisher::Entry::note_change() {
  changed_ = true;
  late_requests_end_us_ = context_.now_us() + context_.sink.node.redo_wait_us;
}

void GluePublisher::Entry::start_if_due() {
  is_followed_ = true;
  const bool due = context_.now_us() >= due_us_ || (changed_ && !failing_since_us_);
  if (!due || attempts_.running() > 0) return;
  ended_.clear();
  attempts_.start(run());
}

bool GluePublisher::Entry::busy() const {
  return attempts_.running() > 0 ||
         (failing_since_us_ && context_.now_us() - *failing_since_us_ < context_.sink.unit.glue.wait_us);
}

Task<void> GluePublisher::Entry::stop() {
  if (attempts_.running() > 0) co_await ended_.wait_for(kSecondUs);
  stop_.request_stop();
  if (attempts_.running() > 0) cancel_reads();
  co_await attempts_.join();
}

Task<void> GluePublisher::Entry::run() {
  do {
    const AsyncSemaphore::Permit permit = co_await context_.sink.glue_attempts.acquire();
    const std::int64_t began_us = context_.now_us();
    changed_ = false;
    const Status result = co_await attempt();
    if (stop_.stop_requested()) break;
    finish_attempt(result, began_us);
  } while (changed_ && !failing_since_us_);
  ended_.set();
}

Task<Status> GluePublisher::Entry::attempt() {
  const auto got = co_await call("GetTable", table_.encode_name());
  if (!got && got.error().code != Errc::not_found) co_return got.error();
  std::optional<GlueEntry> entry;
  if (got) {
    auto parsed = table_.parse_entry(*got);
    if (!parsed) co_return parsed.error();
    entry = std::move(*parsed);
  }
  on_found(entry);

  const auto input = co_await read_input(entry);
  if (!input) co_return input.error();
  const bool ours = entry && entry->ours;
  Result<std::string> written;
  if (input->metadata.empty()) {
    if (ours) written = co_await call("DeleteTable", table_.encode_name());
  } else if (entry && !ours) {
    co_return Error{Errc::conflict,
                    "the name is taken by a queue with a similar name, a lake in another place, or a table "
                    "that Queen did not create; delete that entry, or use another database"};
  } else if (!entry || entry->metadata != input->metadata) {
    written = co_await call(entry ? "UpdateTable" : "CreateTable", table_.encode_input(*input, entry));
  }
  if (!written) co_return written.error();

  on_written(*input);
  co_return Status();
}

Task<Result<std::string>> GluePublisher::Entry::call(const char* action, std::string body) {
  SinkContext& sink = context_.sink;
  s3::HttpRequest request{
      .url = sink.unit.glue.endpoint + '/', .body = std::move(body), .stop = stop_.get_token()};
  request.headers = {"Content-Type: application/x-amz-json-1.1",
                     fmt::format("X-Amz-Target: AWSGlue.{}", action)};
  auto reply = co_await callback_result<Result<s3::HttpReply>>(
      sink.executor, [&](auto done) { sink.glue->send(std::move(request), std::move(done)); });
  if (!reply) co_return Error{Errc::unavailable, fmt::format("{}: {}", action, reply.error().what)};
  if (reply->status != 200) co_return glue_error(action, *reply);
  co_return std::move(reply->body);
}

void GluePublisher::Entry::finish_attempt(const Status& result, std::int64_t began_us) {
  SinkContext& sink = context_.sink;
  const std::int64_t now = context_.now_us();
  error_.clear();
  if (result) {
    failing_since_us_.reset();
    backoff_ = {};
    // Check the table's entry in the Glue catalog again after an interval, because anyone may change it. If
    // the queue was deleted, schedule no check, so that the queue's task can end.
    due_us_ =
        context_.absent || !is_checked_regularly() ? INT64_MAX : now + sink.node.maintenance_interval_us;
    if (began_us < late_requests_end_us_) due_us_ = std::min(due_us_, late_requests_end_us_);
  } else {
    failing_since_us_ = failing_since_us_.value_or(now);
    due_us_ = now + backoff_.next_us(sink.random, std::nullopt);
    late_requests_end_us_ = now + sink.node.redo_wait_us;
    error_ = fmt::format("Glue table {}.{}: {}", table_.database, table_.name, result.error().what);
    if (const auto suppressed = sink.limit.allow("glue", now, kLogIntervalUs))
      context_.log.warn("glue_failed", {{"error", error_}, {"suppressed", *suppressed}});
  }

  publisher_.show_errors();
}

// The history table.

class GluePublisher::HistoryEntry final : public Entry {
 public:
  explicit HistoryEntry(GluePublisher& publisher)
      : Entry(publisher, glue_table_name(publisher.context_.queue), table_key(publisher.context_.path)) {}

  void forget() { wanted_ = {}; }

  void follow(const Committed& pointer) {
    if (wanted_.first != pointer.k || wanted_.second != pointer.table) {
      wanted_ = {pointer.k, pointer.table};
      note_change();
    }
    start_if_due();
  }

 private:
  // Notes which Iceberg snapshot the AWS Glue catalog points to, so that garbage collection keeps its files.
  // If Glue has no entry for this table, no reader depends on it, so notes the latest snapshot.
  void on_found(const std::optional<GlueEntry>& entry) override {
    context().glue_k =
        entry && entry->ours ? iceberg::snapshot_of(entry->metadata).value_or(0) : wanted_.first;
  }

  Task<Result<GlueInput>> read_input(const std::optional<GlueEntry>& /*entry*/) override {
    const auto pointer = co_await read_pointer();
    if (!pointer) co_return pointer.error();
    read_k_ = pointer->k;
    if (pointer->dropped) co_return GlueInput();
    co_return GlueInput{.metadata = pointer->table, .columns = glue_columns(*pointer)};
  }

  void on_written(const GlueInput& input) override {
    const std::uint64_t snapshot = iceberg::snapshot_of(input.metadata).value_or(0);
    context().glue_k = input.metadata.empty() ? read_k_ : snapshot;
    if (context().row.glue) context().row.glue->snapshot = snapshot;
  }

  Task<Result<Committed>> read_pointer();

  // The sequence number and the Iceberg metadata location of the commit that Glue should point to.
  std::pair<std::uint64_t, std::string> wanted_;
  std::uint64_t read_k_ = 0;  // of the pointer that the running attempt has read
};

Task<Result<Committed>> GluePublisher::HistoryEntry::read_pointer() {
  const auto read =
      co_await context().sink.calls.kv_one(kv_get(committed_key(context().sink.unit.sink, context().queue)));
  if (!read) co_return Error{Errc::unavailable, format_error("kv commit", read.error())};
  Committed pointer = read->row ? parse_committed(read->row->value).value_or(Committed()) : Committed();
  if (!pointer.dropped && !pointer.table.starts_with(table().location + '/')) co_return table_is_moving();
  if (!pointer.columns.is_tree()) co_return pointer;

  const std::string key = tree_key(context().sink.unit.sink, context().queue, pointer.columns.revision);
  const auto tree = co_await context().sink.calls.kv_one(kv_get(key));
  if (!tree) co_return Error{Errc::unavailable, format_error("kv columns", tree.error())};
  const auto json =
      tree->row ? open_tree_row(context().sink.calls.cipher(), context().sink.tenant, tree->row->value)
                : std::nullopt;
  if (!json || !pointer.load_tree(*json))
    co_return Error{Errc::unavailable, "the table's columns are being changed"};
  co_return pointer;
}

// The table of latest rows. Its keeper marks files for deletion only once Glue has its metadata.

class GluePublisher::LatestEntry final : public Entry {
 public:
  explicit LatestEntry(GluePublisher& publisher)
      : Entry(publisher, glue_latest_table_name(publisher.context_.queue),
              latest::folder_key(publisher.context_.path)) {}

  void forget() {
    wanted_.reset();
    is_taken_ = false;
    context().latest.table_in_glue.reset();
  }

  void follow() {
    LatestProgress& progress = context().latest;
    if (!progress.table) return;

    // The pointer is deleted only after the entry, so a queue without one needs no request.
    if (wanted_ != progress.table) {
      has_had_table_ = has_had_table_ || !progress.table->empty() ||
                       context().sink.calls.applied_row(pointer_key()).has_value();
      wanted_ = progress.table;
      if (has_had_table_) note_change();
    }

    // Between two attempts, which a failure makes rare, no reader comes through an entry of another table.
    if (!has_had_table_ || is_taken_) progress.table_in_glue = progress.table;
    if (has_had_table_) start_if_due();
  }

 private:
  std::string pointer_key() const { return latest::pointer_key(context().sink.unit.sink, context().queue); }

  void on_found(const std::optional<GlueEntry>& entry) override {
    is_taken_ = entry && !entry->ours;
    context().latest.table_in_glue = entry && entry->ours ? entry->metadata : context().latest.table;
  }

  Task<Result<GlueInput>> read_input(const std::optional<GlueEntry>& entry) override {
    const auto read = co_await context().sink.calls.kv_one(kv_get(pointer_key()));
    if (!read) co_return Error{Errc::unavailable, format_error("kv latest", read.error())};
    GlueInput input{
        .metadata =
            latest::parse_pointer(read->row ? read->row->value : "").value_or(latest::Pointer()).table};
    if (input.metadata.empty()) co_return input;

    const std::string folder = table().location + '/';
    if (!input.metadata.starts_with(folder)) co_return table_is_moving();
    if (entry && (!entry->ours || entry->metadata == input.metadata)) co_return input;

    auto columns = co_await read_columns(input.metadata.substr(folder.size()));
    if (!columns) co_return columns.error();
    input.columns = *std::move(columns);
    co_return input;
  }

  // The pointer has no name of a column, so they come from the metadata file.
  Task<Result<std::vector<GlueColumn>>> read_columns(std::string name) {
    constexpr std::uint64_t kMetadataBytesMax = 16 << 20;
    if (!latest::stamp_of(name)) co_return Error{Errc::corrupt, "the table's pointer names no metadata file"};
    reading_key_ = latest::folder_key(context().path) + '/' + name;

    const auto object = co_await context().sink.store.get(reading_key_, kMetadataBytesMax);
    if (!object.ok()) co_return Error{Errc::unavailable, format_error("get " + reading_key_, *object.error)};
    const std::optional<Bytes>& content = *object.value;
    if (!content || !iceberg::matches_name(name, *content))
      co_return Error{Errc::corrupt, reading_key_ + " is missing, or does not have the checksum in its name"};

    const auto json = iceberg::metadata_json(*content, kMetadataBytesMax);
    if (!json) co_return json.error();
    co_return glue_columns_in(*json);
  }

  void on_written(const GlueInput& input) override { context().latest.table_in_glue = input.metadata; }
  bool is_checked_regularly() const override { return wanted_ != ""; }
  void cancel_reads() override {
    if (!reading_key_.empty()) context().sink.store.store().cancel_keys({reading_key_});
  }

  std::optional<std::string> wanted_;  // the last value of LatestProgress::table
  bool has_had_table_ = false;
  bool is_taken_ = false;    // the name is that of an entry that is not ours
  std::string reading_key_;  // of the metadata file that was last requested
};

// Both.

GluePublisher::GluePublisher(QueueContext& context) : context_(context) {
  if (context.sink.glue == nullptr) return;
  history_ = std::make_unique<HistoryEntry>(*this);
  latest_ = std::make_unique<LatestEntry>(*this);
}

GluePublisher::~GluePublisher() = default;

void GluePublisher::follow(const Committed& pointer) {
  if (!history_) return;
  const bool has_table =
      pointer.dropped || (!pointer.table.empty() && pointer.table == context_.hinted_table);

  // The status is unset at first, and after another node has had the queue and may have changed the entries.
  if (has_table && !context_.row.glue) {
    context_.row.glue = GlueStatus{.table = history_->table().database + '.' + history_->table().name};
    history_->forget();
    latest_->forget();
  }
  if (has_table) history_->follow(pointer);
  if (context_.row.glue) latest_->follow();
}

bool GluePublisher::busy() const {
  return history_ && (history_->busy() || latest_->busy());
}

std::int64_t GluePublisher::next_duty_us() const {
  return history_ ? std::min(history_->next_duty_us(), latest_->next_duty_us()) : INT64_MAX;
}

Task<void> GluePublisher::stop() {
  if (!history_) co_return;
  co_await history_->stop();
  co_await latest_->stop();
}

void GluePublisher::show_errors() {
  if (context_.row.glue)
    context_.row.glue->error = history_->error().empty() ? latest_->error() : history_->error();
  context_.publish();
}

}  // namespace queen::sink
