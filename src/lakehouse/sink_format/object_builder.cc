#include "sink_format/object_builder.h"

#include <algorithm>

#include "base/async/give_way.h"
#include "base/invariant.h"
#include "base/message_content.h"
#include "lake/inference.h"
#include "s3/digests.h"
#include "sink_format/decoding/value_decoder.h"

namespace queen::sink {
namespace {

// Calls `visit(record)` for the records of `partitions`, which are consecutive in `plan`, until it fails.
template <class Visit>
Status each_planned_record(const WindowPlan& plan, std::span<const PlannedPartition> partitions,
                           const Visit& visit) {
  // The records lie in memory in the order of their times, so in object order each append is a cache miss.
  constexpr std::ptrdiff_t kPrefetchDistance = 8;
  const Append* const plan_end = plan.appends->data() + plan.appends->size();
  // Few enough records for a short wait, and enough to make the cost of give_way() negligible.
  constexpr std::size_t kRecordsPerStep = 32;

  std::size_t visited = 0;
  for (const PlannedPartition& partition : partitions) {
    for (const Append& append : partition.appends) {
      if (plan_end - &append > kPrefetchDistance) prefetch((&append)[kPrefetchDistance]);
      for (const RecordView& record : Records({&append, 1})) {
        lake::Record row{partition.name, record.offset,  record.transaction_id,
                         record.ts,      record.payload, record.identity};
        if (auto status = visit(row); !status) return status;
        if (++visited % kRecordsPerStep == 0) give_way();
      }
    }
  }
  return {};
}

void widen(Manifest& manifest, std::int64_t ts) {
  manifest.min_ts = std::min(manifest.min_ts.value_or(ts), ts);
  manifest.max_ts = std::max(manifest.max_ts.value_or(ts), ts);
}

lake::Survey survey_partitions(const WindowPlan& plan, std::span<const PlannedPartition> partitions,
                               const ValueDecoder* decoder, lake::Survey survey = {}) {
  std::optional<SchemaSurvey> schemas;
  if (decoder != nullptr) schemas.emplace(*decoder, survey);

  const auto add = [&](const lake::Record& record) {
    const MessageContent content = MessageContent::of(record.payload);
    if (!content.binary) survey.add(content.value);
    if (content.key) survey.add(*content.key, lake::Survey::Part::key);
    if (schemas) schemas->add(record, content);
    return Status();
  };
  if (each_planned_record(plan, partitions, add) && schemas) schemas->finish();
  return survey;
}

// Returns the columns of the object for `partitions`: those of `format`, but of a wide tree only those for
// which it has values.
lake::Columns object_columns(const WindowPlan& plan, std::span<const PlannedPartition> partitions,
                             const WindowFormat& format) {
  const lake::Columns& columns = format.columns;
  const bool is_wide = columns.is_tree() && lake::count_leaves(columns) > lake::kColumnsMax;
  if (!is_wide || format.decoding) return columns;
  return lake::without_absent_fields(columns, survey_partitions(plan, partitions, nullptr));
}

// Calls `visit(cells)` with the typed cells of each record.
template <class Visit>
void each_converted_record(const WindowPlan& plan, const ValueDecoder* decoder, lake::Extractor& extractor,
                           const Visit& visit) {
  std::optional<ValueDecoder> own = decoder != nullptr ? std::optional(*decoder) : std::nullopt;
  std::vector<lake::LeafCell> cells;

  const auto extract = [&](lake::Record& record) {
    if (own) record.decoded = own->decode(record, 0);
    if (own) record.decoded_key = own->decode_key(record);
    extract_cells(extractor, record, cells);
    visit(cells);
    return Status();
  };
  ignore(each_planned_record(plan, plan.partitions, extract), "no record fails");
}

}  // namespace

std::size_t object_count(const WindowPlan& plan, Layout layout) {
  return layout == Layout::merged ? 1 : plan.partitions.size();
}

bool needs_message_columns(const WindowPlan& plan) {
  for (const Append& append : *plan.appends) {
    for (const RecordView& record : Records({&append, 1}))
      if (lake::needs_message_columns(record.payload)) return true;
    give_way();
  }
  return false;
}

lake::Survey survey_of(const WindowPlan& plan, const ValueDecoder* decoder,
                       std::span<const std::string> announcements, lake::TreeRules rules,
                       const lake::Columns& columns) {
  lake::Survey survey(lake::parse_announcements(announcements), rules);
  survey.expect(columns);
  return survey_partitions(plan, plan.partitions, decoder, std::move(survey));
}

void extract_cells(lake::Extractor& extractor, const lake::Record& record,
                   std::vector<lake::LeafCell>& cells) {
  const MessageContent content = MessageContent::of(record.payload);
  cells.clear();
  extractor.extract_message(lake::MessageTexts::of(content, record.decoded, record.decoded_key), cells);
}

void convert_on_trial(const WindowPlan& plan, const ValueDecoder* decoder, lake::Extractor& extractor) {
  each_converted_record(plan, decoder, extractor, [](const auto&) {});
}

Misfits misfits_of(const WindowPlan& plan, const ValueDecoder* decoder, const lake::Columns& columns) {
  lake::Extractor extractor(columns);
  convert_on_trial(plan, decoder, extractor);
  return Misfits::of(columns, extractor.misfits());
}

std::set<int> columns_with_values(const WindowPlan& plan, const ValueDecoder* decoder,
                                  const lake::Columns& columns) {
  std::set<int> ids;
  lake::Extractor extractor(columns);
  extractor.observe_misfits([&ids](const lake::Column& column, const JsonValue&) {
    lake::each_column({&column, 1}, [&ids](const lake::Column& part) { ids.insert(part.id); });
  });

  std::vector<bool> has_value(extractor.leaves());
  each_converted_record(plan, decoder, extractor, [&has_value](std::span<const lake::LeafCell> cells) {
    for (const lake::LeafCell& cell : cells)
      if (!lake::is_null(cell.value)) has_value[cell.leaf] = true;
  });

  std::size_t leaf = 0;
  lake::each_column(columns, [&](const lake::Column& column) {
    if (column.is_leaf() && has_value[leaf++]) ids.insert(column.id);
  });
  return ids;
}

Result<BuiltObject> build_object(const WindowPlan& plan, std::size_t index, const ObjectSpec& spec,
                                 ValueDecoder* decoder) {
  const auto& [format, path, align, product_version] = spec;
  INVARIANT(index < object_count(plan, format.layout), "object {} of {}", index,
            object_count(plan, format.layout));

  const bool merged = format.layout == Layout::merged;
  const std::span<const PlannedPartition> all = plan.partitions,
                                          partitions = merged ? all : all.subspan(index, 1);
  const lake::Columns columns = object_columns(plan, partitions, format);

  lake::WriterOptions options{lake::IdentityColumns{format.identity_columns}};
  // The decoder of binary values produces less JSON if the object grows too large, but the object's size is
  // updated only after each Parquet row group. So row groups are kept small.
  if (format.decoding) options.row_group_bytes = format.decoding->json_bytes_max;
  const auto writer = lake::make_writer(format.kind, {path.queue, path.tenant, product_version}, columns,
                                        lake::MessageColumns{format.message_columns}, options);

  const auto push = [&](lake::Record& row) {
    if (decoder != nullptr) {
      row.decoded = decoder->decode(row, writer->encoded_bytes());
      row.decoded_key = decoder->decode_key(row);
    }
    return writer->push(row);
  };
  if (auto status = each_planned_record(plan, partitions, push); !status) return std::move(status).error();
  const std::uint64_t records = writer->records();
  auto bytes = writer->finish();
  if (!bytes) return std::move(bytes).error();

  BuiltObject object;
  if (!merged) {
    const PlannedPartition& only = plan.partitions[index];
    object.entry.run = PartitionRun{only.name, only.appends.front().offset, only.appends.back().end() - 1};
  }
  object.entry.key = data_key(path, align, plan.bounds, lake::extension(format.kind),
                              object.entry.run ? &*object.entry.run : nullptr);
  object.entry.bytes = bytes->size();
  object.entry.records = records;
  object.entry.sha256 = s3::sha256_hex(*bytes);
  if (format.kind.format == lake::Format::parquet)
    if (auto status = add_statistics(object.entry, *bytes); !status) return std::move(status).error();
  object.entry.misfits = Misfits::of(columns, writer->misfits());
  object.content_type = std::string(lake::content_type(format.kind));
  object.body = std::make_shared<const Bytes>(*std::move(bytes));
  return object;
}

Status add_statistics(ManifestObject& entry, BytesView object) {
  if (entry.records == 0) return {};
  auto statistics = lake::read_statistics(object);
  if (!statistics) return std::move(statistics).error();
  entry.statistics = std::move(statistics->columns);

  // Drops the statistics of the columns for message id, trace id, producer and partition id, which are not in
  // the Iceberg table's schema.
  const std::size_t identity_columns =
      std::erase_if(entry.statistics, [](const lake::ColumnStatistics& column) {
        return column.field_id >= lake::kMessageIdFieldId && column.field_id <= lake::kIncarnationFieldId;
      });
  if (identity_columns > 0)
    entry.footer_sha256 = s3::sha256_hex(object.substr(object.size() - *lake::footer_bytes(object)));

  // Store no minimum and maximum for the payload column. The first bytes of a JSON document help no query to
  // skip a file, and payloads do not belong in metadata.
  for (lake::ColumnStatistics& column : entry.statistics)
    if (column.field_id == lake::kPayloadFieldId) column.lower_bound = column.upper_bound = std::nullopt;
  return {};
}

Manifest begin_manifest(const WindowPlan& plan, const WindowFormat& format, std::string sink,
                        const LakePath& path, std::string writer) {
  Manifest manifest;
  manifest.sink = std::move(sink);
  manifest.tenant = path.tenant;
  manifest.queue = path.queue;
  manifest.bounds = plan.bounds;
  manifest.format = std::string(lake::name_of(format.kind.format));
  manifest.compression = std::string(lake::name_of(format.kind.codec));
  manifest.layout = std::string(name_of(format.layout));

  manifest.partitions = plan.partitions.size();
  for (const PlannedPartition& partition : plan.partitions) {
    widen(manifest, partition.appends.front().ts);
    widen(manifest, partition.appends.back().ts);
  }

  manifest.lost = plan.lost;
  manifest.columns = format.columns;
  manifest.message_columns = format.message_columns;
  if (format.decoding) manifest.decoding = DecodingResult{format.decoding->schema_row};
  manifest.writer = std::move(writer);
  return manifest;
}

void add_object(Manifest& manifest, ManifestObject object) {
  manifest.records += object.records;
  manifest.bytes += object.bytes;
  manifest.misfits.add(object.misfits);
  manifest.objects.push_back(std::move(object));
}

}  // namespace queen::sink
