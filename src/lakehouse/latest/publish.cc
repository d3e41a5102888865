#include "latest/publish.h"

#include <algorithm>
#include <map>

#include "base/invariant.h"
#include "latest_format/row_layout.h"

namespace queen::latest {
namespace {

iceberg::DataFile data_file_of(const RowFile& file, const std::string& table_location) {
  iceberg::DataFile data{
      .location = table_location + "/" + file.name, .records = file.rows, .bytes = file.bytes, .columns = {}};
  for (const LeafStatistics& leaf : file.statistics)
    data.columns.push_back({.field_id = leaf.id,
                            .stored_bytes = leaf.bytes,
                            .value_count = static_cast<std::int64_t>(file.rows),
                            .null_count = leaf.nulls,
                            .lower_bound = leaf.lower,
                            .upper_bound = leaf.upper});
  return data;
}

// Returns the files in the order in which they refer to each other.
Result<std::vector<iceberg::File>> encode_snapshot(const Workspace& work, const Pointer& pointer,
                                                   const State& state) {
  const Version& version = *state.published();
  const auto layout = RowLayout::of(*version.shape, work.context.sink.unit.kind.codec);
  if (!layout) return layout.error();

  iceberg::Table table;
  table.metadata.uuid = pointer.uuid;
  table.metadata.plain_schema = {
      .id = 2 * static_cast<std::size_t>(version.shape->id) + (state.shows_misfits ? 1 : 0),
      .columns = layout->visible(state.shows_misfits)};
  const std::string location = work.location();
  iceberg::SnapshotBuilder builder(std::move(table), {.id = work.stamp,
                                                      .end_us = pointer.timestamp_ms * kMsUs,
                                                      .location = location,
                                                      .operation = "overwrite"});
  for (const RowFile& file : version.files) builder.add_file(data_file_of(file, location), 0, 0);

  std::vector<iceberg::File> files;
  while (builder.pending_files() > 0) {
    INVARIANT(builder.merge_inputs().empty(), "only the last manifest is not full");
    auto manifest = builder.write_manifest({});
    if (!manifest) return std::move(manifest).error();
    files.push_back(*std::move(manifest));
  }

  auto finished = std::move(builder).finish(iceberg::FileKind::gzip_metadata);
  if (!finished) return std::move(finished).error();
  files.push_back(std::move(finished->manifest_list));
  files.push_back(std::move(finished->metadata));
  return files;
}

Task<Outcome<void>> upload_snapshot(Workspace& work, Pointer& pointer, State& state) {
  const Version& version = *state.published();
  state.shows_misfits = state.shows_misfits || std::ranges::any_of(version.files, &RowFile::has_misfits);
  pointer.timestamp_ms = std::max(pointer.timestamp_ms + 1, version.through / kMsUs);

  Result<std::vector<iceberg::File>> files;
  const auto encoded = co_await work.run([&](std::uint64_t) {
    files = encode_snapshot(work, pointer, state);
    return Result<bool>(true);
  });
  if (!encoded) co_return encoded;
  if (!files) co_return failed(files.error().what);

  pointer.table = files->back().location;
  for (iceberg::File& file : *files) {
    state.metadata.push_back(file.location.substr(work.location().size() + 1));
    state.metadata_bytes += file.content.size();
    const char* const type = &file == &files->back() ? "application/gzip" : "application/avro";
    const auto uploaded = co_await work.upload_as(state.metadata.back(), std::move(file.content), type);
    if (!uploaded) co_return uploaded;
  }
  co_return {};
}

bool looks_the_same(const Version* one, const Version* other) {
  return one != nullptr && other != nullptr && one->files == other->files &&
         one->shape->id == other->shape->id;
}

std::uint64_t bytes_of_files(const State& state) {
  std::map<std::string_view, std::uint64_t> distinct;
  for (const Version* version : {&state.working, state.published()})
    if (version != nullptr)
      for (const RowFile& file : version->files) distinct[file.name] = file.bytes;

  std::uint64_t bytes = state.metadata_bytes;
  for (const auto& [name, size] : distinct) bytes += size;
  return bytes;
}

Task<Outcome<void>> upload_parts(Workspace& work, const Table& present, Pointer& pointer, State& state) {
  const Version* published = state.published();
  if (!looks_the_same(published, present.state ? present.state->published() : nullptr) ||
      has_moved(work, pointer)) {
    pointer.table.clear();
    state.metadata.clear();
    state.metadata_bytes = 0;
    if (published != nullptr)
      if (const auto uploaded = co_await upload_snapshot(work, pointer, state); !uploaded) co_return uploaded;
  }

  std::string json = encode(state);
  pointer.stored_bytes = bytes_of_files(state) + json.size();
  auto name = co_await work.upload(ObjectKind::state, std::move(json));
  if (!name) co_return std::unexpected(std::move(name.error()));

  pointer.state = *std::move(name);
  pointer.definition = state.working.definition;
  if (state.working.shape) pointer.last_shape = std::max(pointer.last_shape, state.working.shape->id);
  co_return {};
}

}  // namespace

bool has_moved(const Workspace& work, const Pointer& pointer) {
  return !pointer.table.empty() && !pointer.table.starts_with(work.location() + "/");
}

Task<Outcome<Table>> upload_state(Workspace& work, const Table& present, std::optional<State> next) {
  Pointer pointer = *present.pointer;
  INVARIANT(work.stamp > pointer.stamp, "the sweep could delete the objects of commit {}", work.stamp);
  pointer.stamp = work.stamp;

  if (next) {
    if (const auto uploaded = co_await upload_parts(work, present, pointer, *next); !uploaded)
      co_return std::unexpected(uploaded.error());
  } else {
    pointer.state = pointer.table = "";
    pointer.stored_bytes = 0;
  }

  const Version none;
  const Version& published = next && next->published() != nullptr ? *next->published() : none;
  pointer.through = published.through;
  pointer.rows = published.rows();
  pointer.files = published.files.size();
  pointer.bytes = published.bytes();
  pointer.keyless = published.keyless;

  const std::uint64_t all_bytes = present.pointer->stored_bytes + work.uploaded_bytes();
  pointer.replaced_bytes += all_bytes - std::min(all_bytes, pointer.stored_bytes);
  co_return Table{.pointer = std::move(pointer), .state = std::move(next)};
}

}  // namespace queen::latest
