#include "broker/backup/manifest.h"

#include <fmt/format.h>

#include "broker/health.h"
#include "json/field_reader.h"
#include "json/writer.h"
#include "qlog/recovery/link_logs.h"

namespace queen::broker {
namespace {

constexpr std::uint64_t kBackupFormat = 1;
constexpr std::uint64_t kBackupBytesMax = 1ULL << 60;  // keeps sums of sizes from overflowing
constexpr std::string_view kSnapshotStoreFile = "store/data.mdb";

Error newer_backup(std::string_view what, std::uint64_t found, std::uint64_t supported) {
  return {Errc::invalid,
          fmt::format("the backup has {} {} and this build supports {}: use the queenctl of a newer release",
                      what, found, supported)};
}

bool is_backup_path(std::string_view path) {
  constexpr std::string_view kLogs = "qlog/";
  return path == kSnapshotStoreFile ||
         (path.starts_with(kLogs) && qlog::is_linked_file(path.substr(kLogs.size())));
}

GroupSnapshot read_group_snapshot(FieldReader& fields, std::uint64_t& total_bytes) {
  GroupSnapshot group{
      EntryIndex{fields.count("index")}, fields.count("term"), fields.count("dataVersion"), {}};
  if (group.data_version > kClusterVersion) return group;  // its files may have other names
  fields.each("files", [&](FieldReader& file) {
    std::string path = file.text("path");
    const std::uint64_t bytes = file.count("bytes");
    if (!is_backup_path(path))
      return file.fail(fmt::format("has {:.200}, which is not a file of a snapshot", path));
    if (!group.files.empty() && path <= group.files.back().path)
      return file.fail(fmt::format("has {} twice or out of order", path));
    if (bytes > kBackupBytesMax - total_bytes) return file.fail("has too many bytes");
    total_bytes += bytes;
    group.files.push_back({std::move(path), bytes});
  });
  if (group.files.empty() || group.files.back().path != kSnapshotStoreFile)
    fields.fail(fmt::format("has no {}", kSnapshotStoreFile));
  return group;
}

void read_backup_pins(FieldReader& fields, TenantGroups& tenants) {
  fields.each("pins", [&tenants](FieldReader& pin) {
    const auto tenant = Uuid::parse(pin.text("tenant"));
    const std::uint64_t group = pin.count("group");
    if (!tenant || group >= tenants.count()) return pin.fail("has a pin without a valid tenant and group");
    tenants.pin(tenant->str(), group);
  });
}

}  // namespace

std::uint64_t BackupManifest::file_count() const {
  std::uint64_t count = 0;
  for (const GroupSnapshot& group : groups) count += group.files.size();
  return count;
}

std::uint64_t BackupManifest::bytes() const {
  std::uint64_t total = 0;
  for (const GroupSnapshot& group : groups)
    for (const replica::SnapshotFile& file : group.files) total += file.bytes;
  return total;
}

std::string encode_backup_manifest(const BackupManifest& manifest) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("format").number(kBackupFormat).name("startedAt").instant(manifest.started_us);
  out.name("pins").open('[');
  for (const auto& [tenant, group] : manifest.tenants.pins())
    out.open('{').name("tenant").text(tenant).name("group").number(group).close('}');
  out.close(']').name("groups").open('[');
  for (const GroupSnapshot& group : manifest.groups) {
    out.open('{').name("index").number(group.index.value).name("term").number(group.term);
    out.name("dataVersion").number(group.data_version).name("files").open('[');
    for (const auto& [path, bytes] : group.files)
      out.open('{').name("path").text(path).name("bytes").number(bytes).close('}');
    out.close(']').close('}');
  }
  out.close(']').close('}');
  return text;
}

Result<BackupManifest> decode_backup_manifest(std::string_view text) {
  simdjson::dom::parser parser;
  const auto document = parse_json(parser, text, "the manifest");
  if (!document) return document.error();
  FieldReader fields("the manifest", *document);
  const std::uint64_t format = fields.count("format");
  if (format > kBackupFormat) return newer_backup("format", format, kBackupFormat);
  const auto started = parse_iso_micros_strict(fields.text("startedAt"));
  if (format == 0 || !started) fields.fail("has an invalid format or startedAt");

  std::vector<GroupSnapshot> groups;
  std::uint64_t total_bytes = 0;
  fields.each("groups", [&](FieldReader& group) {
    if (groups.size() == TenantGroups::kGroupsMax) return group.fail("has too many elements");
    groups.push_back(read_group_snapshot(group, total_bytes));
  });
  for (const GroupSnapshot& group : groups)
    if (group.data_version > kClusterVersion)
      return newer_backup("data version", group.data_version, kClusterVersion);
  if (groups.empty()) fields.fail("has no groups");
  if (!fields.ok()) return fields.status().error();

  BackupManifest manifest{started.value_or(0), TenantGroups(groups.size()), std::move(groups)};
  read_backup_pins(fields, manifest.tenants);
  if (!fields.ok()) return fields.status().error();
  return manifest;
}

}  // namespace queen::broker
