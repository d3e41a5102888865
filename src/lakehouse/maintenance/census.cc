#include "maintenance/census.h"

#include <fmt/format.h>

#include <ranges>

#include "base/message_content.h"
#include "lake/inference.h"
#include "lake/typed/extractor.h"
#include "sink_format/decoding/value_decoder.h"
#include "sink_format/file_scan.h"
#include "sink_format/object_builder.h"
#include "sink_runtime/bucket/bucket_calls.h"
#include "sink_runtime/bucket/stored_window.h"
#include "sink_runtime/context/on_builder.h"
#include "sink_runtime/registry/schema_lookup.h"

namespace queen::sink {
namespace {

// Is called on a builder thread, and returns whether to go on.
using RecordVisitor = std::function<bool(const lake::Record&)>;

// Is told of a file that is missing or damaged. Without one, such a file is an error.
using DamageHandler = std::function<void(const LiveFile&)>;

// Returns the Parquet files of one page, newest first.
Task<JobResult<std::vector<LiveFile>>> files_of_page(Draft& draft, std::size_t from_newest) {
  auto page = co_await draft.page(draft.inventory.pages.size() - 1 - from_newest);
  if (!page) co_return std::move(page.error());
  std::erase_if(page->files, [](const LiveFile& file) { return !file.parquet(); });
  std::ranges::reverse(page->files);
  co_return std::move(page->files);
}

// Visits a few records, so that windows do not wait long for the thread. Returns false once nothing more is
// wanted of this file.
Result<bool> visit_some(FileScan& scan, const RecordVisitor& visit, bool& goes_on) {
  constexpr std::size_t kStepBytes = 256 << 10, kRecordBytesMin = 64;
  for (std::size_t bytes = 0; goes_on && bytes < kStepBytes;) {
    const auto record = scan.next();
    if (!record) return record.error();
    if (*record == nullptr) return scan.wanted().has_value();
    bytes += kRecordBytesMin + (*record)->payload.size() + (*record)->decoded.size();
    goes_on = visit(**record);
  }
  return goes_on;
}

// Returns false if `visit` has.
Task<JobResult<bool>> visit_records(Draft& draft, const LiveFile& file, const RecordVisitor& visit, Pace pace,
                                    const DamageHandler& skip) {
  SinkContext& sink = draft.context.sink;
  const auto failure = [&file](std::string_view why) {
    return RunStop{QueueState::failed, fmt::format("cannot read {}: {}", file.object.key, why)};
  };
  const auto damage = [&](std::string_view why) -> JobResult<bool> {
    if (!skip) return failure(why);
    skip(file);
    return true;
  };

  FileScan scan(file.object, download_bytes_max(sink.unit, sink.node));
  bool goes_on = true;
  for (bool has_more = true; has_more;) {
    if (draft.stopped()) co_return interruption(draft.lease);
    std::shared_ptr<const Bytes> bytes;
    if (scan.wanted()) {
      auto got = co_await sink.store.get_range(file.object.key, *scan.wanted());
      if (draft.stopped()) co_return interruption(draft.lease);
      if (!got.ok()) co_return failure(format_error("get", *got.error));
      if (!*got.value) co_return damage("the object is missing; restore it, or run `queenctl lake repair`");
      bytes = std::make_shared<const Bytes>(std::move(**got.value));
    }

    Clock& clock = sink.executor.clock();
    std::int64_t used_us = 0;
    const auto step = [&]() -> Result<bool> {
      const std::int64_t before_us = clock.thread_cpu_us();
      if (const Status supplied = bytes ? scan.supply(bytes) : Status(); !supplied) return supplied.error();
      auto more = scan.opened() ? visit_some(scan, visit, goes_on) : Result<bool>(true);
      used_us = clock.thread_cpu_us() - before_us;
      return more;
    };
    const auto more = co_await on_builder(sink, step);
    if (!more) co_return damage(more.error().what);

    has_more = *more;
    draft.context.report_memory(has_more ? scan.memory_bytes() : 0);
    if (const std::int64_t us = sink.shared.pacer.charge(pace, used_us); us > 0)
      co_await draft.context.interrupt.pause(us);
  }
  co_return goes_on;
}

Task<JobResult<void>> visit_files(Draft& draft, const FileFilter& wanted, const RecordVisitor& visit,
                                  Pace pace, const DamageHandler& skip = nullptr) {
  for (std::size_t index = 0; index < draft.inventory.pages.size(); ++index) {
    const auto files = co_await files_of_page(draft, index);
    if (!files) co_return files.error();

    for (const LiveFile& file : *files) {
      if (!wanted(file)) continue;
      const auto goes_on = co_await visit_records(draft, file, visit, pace, skip);
      draft.context.report_memory(0);
      if (!goes_on) co_return goes_on.error();
      if (!*goes_on) co_return {};
    }
  }
  co_return {};
}

// The JSON that is decoded from other formats would give wrong guesses, such as `string` for bytes.
bool has_json_schema(const lake::Record& record, const MessageContent& content) {
  return content.binary && !record.decoded.empty() &&
         is_json(lake::RowSchemas::of(content.value, "").value_body);
}

// The schemas with which the rows of a census have been decoded.
class RowTypes {
 public:
  using Part = lake::Survey::Part;

  explicit RowTypes(const Draft& draft) {
    const auto& schemas = draft.context.sink.schemas;
    if (draft.context.sink.unit.decodes(draft.context.queue))
      compiled_ = schemas->compiled(schemas->source());
  }

  void add(BytesView framed, Part part) {
    const auto id = schema::framed_id(framed);
    if (!id) return;
    const auto found = compiled_.find(*id);
    if (found == compiled_.end()) return uncompiled_.add(*id);
    if (const auto& decoder = found->second.decoder)
      types_.try_emplace({part, Bytes(decoder->type_prefix(framed))}, decoder.get());
  }

  // Adds them in the order of their ids, as for a window.
  void describe(lake::Survey& survey, schema::Form form) const {
    for (const auto& [type, decoder] : types_) {
      const auto& [part, prefix] = type;
      if (auto description = survey.takes_schemas() ? decoder->describe(prefix, form) : std::nullopt)
        survey.add_schema(*std::move(description), part, schema::framed_id(prefix).value_or(0));
    }
  }

  // Returns the ids of the schemas that this node has not needed since it started.
  const SchemaIdCounts& uncompiled() const { return uncompiled_; }

 private:
  StoredSchemas compiled_;
  std::map<std::pair<Part, Bytes>, const schema::Decoder*> types_;  // by Decoder::type_prefix()
  SchemaIdCounts uncompiled_;
};

using CensusResult = JobResult<std::shared_ptr<const Census>>;

Task<CensusResult> count_rows(Draft& draft, const FileFilter& wanted, RowTypes& types) {
  const auto announcements = draft.context.sink.calls.announced_types(draft.context.queue);
  const auto census =
      std::make_shared<Census>(lake::Survey(lake::parse_announcements(announcements)), 0, true);
  census->survey.expect(draft.pointer.columns);

  const DamageHandler skip = [&census](const LiveFile& file) {
    census->is_of_whole_table = false;
    census->survey.skip_rows(file.object.records);
  };
  const FileFilter takes = [&](const LiveFile& file) {
    const bool is_wanted = wanted(file);
    if (!is_wanted) skip(file);
    return is_wanted;
  };

  lake::Extractor extractor(draft.pointer.columns);
  census->trial.observe(extractor);
  std::vector<lake::LeafCell> cells;
  const RecordVisitor add = [&](const lake::Record& record) {
    extract_cells(extractor, record, cells);

    const MessageContent content = MessageContent::of(record.payload);
    if (!content.binary) census->survey.add(content.value);
    if (has_json_schema(record, content)) census->survey.add(record.decoded);
    if (content.key) census->survey.add(*content.key, lake::Survey::Part::key);
    if (!record.decoded.empty()) types.add(content.value, RowTypes::Part::value);
    if (content.key && !record.decoded_key.empty()) types.add(*content.key, RowTypes::Part::key);
    ++census->rows;

    // A guessed field that Avro or Protobuf values have too would seem to be rare.
    if (!record.decoded.empty()) census->is_of_whole_table = false;
    return true;
  };

  const auto visited = co_await visit_files(draft, takes, add, Pace::merge, skip);
  if (!visited) co_return visited.error();

  const schema::Form form = draft.pointer.columns.logical_types ? schema::Form::logical : schema::Form::plain;
  const auto describe = [&] {
    types.describe(census->survey, form);
    return Result<bool>(true);
  };
  const auto described = co_await on_builder(draft.context.sink, describe);
  if (!described) co_return RunStop{QueueState::failed, described.error().what};
  co_return std::shared_ptr<const Census>(census);
}

}  // namespace

Task<CensusResult> take_census(Draft& draft, FileFilter wanted) {
  RowTypes types(draft);
  auto census = co_await count_rows(draft, wanted, types);
  if (!census || types.uncompiled().empty() || !draft.context.sink.unit.decodes(draft.context.queue))
    co_return census;

  // Only the rows show which schemas are needed. Those are stored, so the registry is not asked.
  std::optional<std::int64_t> never_refused;
  const auto found =
      co_await look_up_schemas(draft.context, draft.lease, types.uncompiled(), 0, never_refused);
  if (!found) co_return found.error();
  if (found->empty()) co_return census;

  census->reset();
  types = RowTypes(draft);
  co_return co_await count_rows(draft, wanted, types);
}

Task<JobResult<bool>> may_have_outnumbered_columns(Draft& draft) {
  std::uint64_t rows = 0;
  std::map<int, std::uint64_t> values;  // by field id
  const FileFilter count = [&](const LiveFile& file) {
    rows += file.object.records;
    for (const lake::ColumnStatistics& column : file.object.statistics)
      values[column.field_id] += static_cast<std::uint64_t>(column.value_count - column.null_count);
    return false;
  };
  const auto visited = co_await visit_files(draft, count, nullptr, Pace::none);
  if (!visited) co_return visited.error();

  bool found = false;
  lake::each_column(draft.pointer.columns, [&](const lake::Column& column) {
    const std::uint64_t misfits = draft.pointer.misfits.count_of(column.id);
    if (misfits == 0 || !column.has_type_from(lake::TypeSource::values)) return;

    std::uint64_t most = 0;
    lake::each_column({&column, 1},
                      [&](const lake::Column& part) { most = std::max(most, values[part.id]); });
    found = found || lake::is_outnumbered(most, misfits, rows);
  });
  co_return found;
}

Task<JobResult<std::set<int>>> find_leaves_without_values(Draft& draft) {
  const lake::Columns& tree = draft.pointer.columns;
  std::vector<int> leaves;
  std::set<int> unseen;
  lake::each_column(tree, [&](const lake::Column& column) {
    if (column.is_leaf()) leaves.push_back(column.id);
    if (column.is_leaf() && column.has_type_from(lake::TypeSource::values)) unseen.insert(column.id);
  });

  if (unseen.empty()) co_return unseen;

  const auto note_misfits = [&](const Misfits& counts) {
    lake::each_column(tree, [&](const lake::Column& column) {
      if (counts.count_of(column.id) == 0 || column.type == lake::ColumnType::structure) return;
      lake::each_column({&column, 1}, [&unseen](const lake::Column& part) { unseen.erase(part.id); });
    });
  };
  const FileFilter note_statistics = [&](const LiveFile& file) {
    for (const lake::ColumnStatistics& column : file.object.statistics)
      if (column.value_count > column.null_count) unseen.erase(column.field_id);
    if (!file.object.misfits.empty()) note_misfits(file.object.misfits);
    return false;
  };
  auto visited = co_await visit_files(draft, note_statistics, nullptr, Pace::none);

  lake::Extractor extractor(tree);
  std::vector<lake::LeafCell> cells;
  const RecordVisitor note_cells = [&](const lake::Record& record) {
    extract_cells(extractor, record, cells);
    for (const lake::LeafCell& cell : cells)
      if (cell.leaf < leaves.size() && !lake::is_null(cell.value)) unseen.erase(leaves[cell.leaf]);
    return !unseen.empty();
  };
  const FileFilter any_file = [&unseen](const LiveFile&) { return !unseen.empty(); };
  if (visited) visited = co_await visit_files(draft, any_file, note_cells, Pace::none);
  if (!visited) co_return visited.error();

  note_misfits(Misfits::of(tree, extractor.misfits()));
  co_return unseen;
}

}  // namespace queen::sink
