#include "proxy/directory/stored_rows.h"

#include <fmt/format.h>

#include <charconv>
#include <map>

#include "proxy/directory/row_json.h"

namespace queen::proxy {
namespace {

constexpr const char* kMetaNamespace = "px.meta";
constexpr const char* kRowNamespace = "px.directory";
constexpr const char* kChangeNamespace = "px.changes";
constexpr const char* kLayoutVersion = "1";
// Change records hold copies of rows, which must not outlast a deleted tenant by much.
constexpr std::int64_t kChangeTtlSeconds = 600;

using RowValues = std::map<std::string, boost::json::value>;  // by key; null for a removed row

struct KeyOfRow {
  std::string operator()(const Plan& row) const { return "plan/" + row.code; }
  std::string operator()(const Tenant& row) const { return "tenant/" + row.id; }
  std::string operator()(const Cluster& row) const { return "cluster/" + row.id; }
  std::string operator()(const User& row) const { return "user/" + row.id; }
  std::string operator()(const Member& row) const { return "member/" + row.cluster_id + "/" + row.user_id; }
  std::string operator()(const ApiKey& row) const { return "key/" + row.id; }
};

template <class Row>
Row row_with(std::string Row::* field, std::string_view id) {
  Row row;
  row.*field = id;
  return row;
}

std::pair<std::string_view, std::string_view> split_at_slash(std::string_view text) {
  const std::size_t slash = text.find('/');
  return {text.substr(0, slash), slash == text.npos ? std::string_view() : text.substr(slash + 1)};
}

// The inverse of KeyOfRow: returns a row that has only its id.
std::optional<DirectoryRow> row_of_key(std::string_view key) {
  const auto [kind, id] = split_at_slash(key);
  if (kind == "plan") return row_with(&Plan::code, id);
  if (kind == "tenant") return row_with(&Tenant::id, id);
  if (kind == "cluster") return row_with(&Cluster::id, id);
  if (kind == "user") return row_with(&User::id, id);
  if (kind == "key") return row_with(&ApiKey::id, id);
  if (kind != "member") return std::nullopt;
  const auto [cluster_id, user_id] = split_at_slash(id);
  return Member{std::string(cluster_id), std::string(user_id)};
}

// Replaces `row`, which has only its id, with `value`. Returns false unless that is a row with the same id.
template <class Row>
bool decode_into(Row& row, const boost::json::value& value) {
  auto decoded = boost::json::try_value_to<Row>(value);
  if (!decoded || KeyOfRow()(*decoded) != KeyOfRow()(row)) return false;
  row = std::move(*decoded);
  return true;
}

void decode_rows(const RowValues& rows, DirectoryDelta& delta, Logger& log) {
  for (const auto& entry : rows) {
    auto row = row_of_key(entry.first);
    const bool decoded = row && std::visit([&](auto& one) { return decode_into(one, entry.second); }, *row);
    if (!decoded && !entry.second.is_null()) log.warn("directory_row_unreadable", {{"key", entry.first}});
    if (row) (decoded ? delta.put : delta.remove).push_back(std::move(*row));
  }
}

// Text that is not JSON becomes `false`, which is neither a row nor a removal.
boost::json::value parse_stored(std::string_view text) {
  boost::system::error_code error;
  boost::json::value value = boost::json::parse(text, error);
  return error ? boost::json::value(false) : std::move(value);
}

machine::KvOp write_op(machine::KvKind kind, std::string ns, std::string key, std::string value = {}) {
  machine::KvOp op;
  op.kind = kind;
  op.ns = std::move(ns);
  op.key = std::move(key);
  op.value = std::move(value);
  return op;
}

std::string slot_of(std::uint64_t revision) {
  return fmt::format("{:03}", revision % kChangeLogSlots);
}

std::optional<std::string> read_value(ProxyKv& kv, const char* ns, const std::string& key) {
  broker::KvListPage page = kv.list({.ns = ns, .prefix = key, .after = {}, .limit = 1});
  if (page.rows.empty() || page.rows[0].key != key) return std::nullopt;
  return std::move(page.rows[0].row.value);
}

Result<std::uint64_t> read_revision(ProxyKv& kv) {
  const std::string layout = read_value(kv, kMetaNamespace, "layout").value_or(kLayoutVersion);
  if (layout != kLayoutVersion)
    return Error{Errc::corrupt,
                 fmt::format("the proxy's directory has layout {}, and this build reads only layout {}; "
                             "upgrade this node",
                             layout, kLayoutVersion)};
  const std::string text = read_value(kv, kMetaNamespace, "revision").value_or("0");
  std::uint64_t revision = 0;
  if (std::from_chars(text.data(), text.data() + text.size(), revision).ec != std::errc{})
    return Error{Errc::corrupt, "the revision of the proxy's directory is not a number"};
  return revision;
}

struct ChangeRecord {
  std::uint64_t revision = 0;
  std::string id;
  RowValues rows;
};
BOOST_DESCRIBE_STRUCT(ChangeRecord, (), (revision, id, rows))

std::optional<ChangeRecord> read_change(ProxyKv& kv, std::uint64_t revision) {
  const auto text = read_value(kv, kChangeNamespace, slot_of(revision));
  if (!text) return std::nullopt;
  auto change = boost::json::try_value_to<ChangeRecord>(parse_stored(*text));
  if (!change || change->revision != revision) return std::nullopt;
  return std::move(*change);
}

// Applies the changes after `since`, up to and including `until`. Returns false if one is not in the log.
bool replay_changes(ProxyKv& kv, std::uint64_t since, std::uint64_t until, RowValues& rows) {
  for (std::uint64_t revision = since + 1; revision <= until; ++revision) {
    auto change = read_change(kv, revision);
    if (!change) return false;
    for (auto& [key, value] : change->rows) rows[key] = std::move(value);
  }
  return true;
}

RowValues scan_rows(ProxyKv& kv) {
  RowValues rows;
  broker::KvListQuery query{.ns = kRowNamespace, .prefix = {}, .after = {}, .limit = 1000};
  while (true) {
    const broker::KvListPage page = kv.list(query);
    for (const broker::KvListed& listed : page.rows) rows[listed.key] = parse_stored(listed.row.value);
    if (!page.truncated) return rows;
    query.after = page.rows.back().key;
  }
}

}  // namespace

std::string row_keys(const std::vector<DirectoryRow>& rows) {
  std::string keys;
  for (const DirectoryRow& row : rows)
    keys.append(keys.empty() ? "" : ",").append(std::visit(KeyOfRow(), row));
  return keys;
}

std::vector<machine::KvOp> encode_change(std::uint64_t revision, const std::string& change_id,
                                         const Changes& changes) {
  using machine::KvKind;
  ChangeRecord record{revision, change_id, {}};
  for (const DirectoryRow& row : changes.remove) record.rows[std::visit(KeyOfRow(), row)] = nullptr;
  for (const DirectoryRow& row : changes.put)
    record.rows[std::visit(KeyOfRow(), row)] = boost::json::value_from(row);

  std::vector<machine::KvOp> ops = changes.other;
  for (const auto& [key, value] : record.rows)
    ops.push_back(value.is_null() ? write_op(KvKind::del, kRowNamespace, key)
                                  : write_op(KvKind::put, kRowNamespace, key, boost::json::serialize(value)));
  if (revision == 1) ops.push_back(write_op(KvKind::put, kMetaNamespace, "layout", kLayoutVersion));

  const std::string record_json = boost::json::serialize(boost::json::value_from(record));
  ops.push_back(write_op(KvKind::put, kChangeNamespace, slot_of(revision), record_json));
  ops.back().ttl_seconds = kChangeTtlSeconds;

  machine::KvOp& increment = ops.emplace_back(write_op(KvKind::incr, kMetaNamespace, "revision"));
  increment.delta = "1";
  increment.min = increment.max = std::to_string(revision);
  increment.required = true;
  return ops;
}

std::optional<std::string> read_change_id(ProxyKv& kv, std::uint64_t revision) {
  auto change = read_change(kv, revision);
  return change ? std::optional(std::move(change->id)) : std::nullopt;
}

Result<DirectoryDelta> read_delta(ProxyKv& kv, std::uint64_t since, Logger& log) {
  const auto revision = read_revision(kv);
  if (!revision) return revision.error();
  DirectoryDelta delta{.revision = *revision};
  RowValues rows;
  if ((since == 0 && *revision > 0) || !replay_changes(kv, since, *revision, rows)) {
    // A scan is not a snapshot. Replaying the changes that were made meanwhile turns it into one.
    rows = scan_rows(kv);
    const auto latest = read_revision(kv);
    if (!latest) return latest.error();
    if (!replay_changes(kv, *revision, *latest, rows))
      return Error{Errc::busy, "the proxy's directory changed too often while it was read; retry"};
    delta = {.revision = *latest, .replaces_all = true};
  }
  decode_rows(rows, delta, log);
  return delta;
}

}  // namespace queen::proxy
