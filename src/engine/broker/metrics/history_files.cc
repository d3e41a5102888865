#include "broker/metrics/history_files.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "base/ids.h"
#include "base/strings.h"
#include "base/varint.h"
#include "wire/binary.h"

namespace queen::broker {
namespace {

constexpr std::uint64_t kFileBytesMax = 256ULL << 20;  // far above any valid file
// A new file of queue or consumer group metrics is begun once the current one has the row limit divided by
// this, because old rows can be deleted only as whole files.
constexpr std::uint64_t kQueueFilesMin = 8;
constexpr std::string_view kNames[] = {"node", "queue", "group"};

constexpr BytesView kMagic = "QNFIGURE";
constexpr std::uint32_t kVersion = 1;
constexpr std::uint8_t kNode = 1, kQueue = 2, kGroup = 3;
constexpr std::size_t kTenantBytes = 36;

struct HistoryFormat {
  static void write(auto& out, std::uint64_t count) { append_varint(out.bytes(), count); }
  static void read(auto& in, std::uint64_t& count) { count = take_varint(in.bytes()); }

  // Encodes or decodes the counters of a row, preceded by their number, because another version of Queen may
  // have more or fewer counters.
  static void counters(auto& io, auto& known) {
    auto count = static_cast<std::uint8_t>(known.size());
    auto unknown = known[0];
    io(count);
    for (std::size_t i = 0; i < count; ++i) io(i < known.size() ? known[i] : unknown);
  }
  static void layout(auto& io, wire::Is<LagSum> auto& lag) { io(lag.count, lag.sum_us, lag.max_us); }
  static void layout(auto& io, wire::Is<GaugeRange> auto& range) {
    io(range.sum, range.min, range.max, range.last);
  }
  static void layout(auto& io, wire::Is<NodeRow> auto& row) {
    io.constant(kNode);
    io(row.from_us, row.until_us);
    counters(io, row.ops.counts);
    io(row.ops.lag, row.loop, row.gauges.samples);
    counters(io, row.gauges.gauges);
  }
  static void layout(auto& io, wire::Is<QueueOpsRow> auto& row) {
    io.constant(kQueue);
    io(row.from_us);
    io.raw(row.tenant, kTenantBytes);
    io.template sized<std::uint16_t>(row.queue);
    counters(io, row.ops.counts);
    io(row.ops.lag, row.parked);
  }
  static void layout(auto& io, wire::Is<GroupLagRow> auto& row) {
    io.constant(kGroup);
    io(row.tenant, row.queue, row.group, row.lag);
  }
};

void append_record(Bytes& to, BytesView body) {
  append_le(to, static_cast<std::uint32_t>(body.size()));
  append_le(to, static_cast<std::uint32_t>(xxh3_64(body)));
  to.append(body);
}

template <class Row>
bool visit_history_row(BytesView body, const auto& visit) {
  Row row;
  if (!wire::read_binary<HistoryFormat>(body, row)) return false;
  if (visit) visit(std::move(row));
  return true;
}

}  // namespace

void HistoryFiles::open() {
  const auto names = disk_.list(directory_);
  if (!names) return;  // the directory of the metrics history is missing or unreadable
  for (const auto& entry : *names) {
    // A file is named <kind>-<hour>-<serial>.rows.
    std::string_view name = entry.name;
    constexpr std::string_view kEnd = ".rows";
    if (!name.ends_with(kEnd)) continue;
    name.remove_suffix(kEnd.size());

    const std::size_t first = name.find('-'), second = name.rfind('-');
    if (first == second) continue;
    const auto* kind = std::ranges::find(kNames, name.substr(0, first));
    const auto hour = to_number<std::int64_t>(name.substr(first + 1, second - first - 1));
    const auto serial = to_number<std::uint32_t>(name.substr(second + 1));
    if (kind == std::end(kNames) || !serial || !hour || *hour < 0 || *hour > 1'000'000'000) continue;
    parts_.push_back({.kind = static_cast<Kind>(kind - kNames),
                      .hour_us = *hour * kHourUs,
                      .serial = *serial,
                      .path = directory_ + "/" + entry.name});
  }

  for (Part& part : parts_) {
    const auto bytes = disk::read_file(disk_, part.path, kFileBytesMax);
    if (!bytes) continue;
    part.bytes = bytes->size();
    const bool whole = read_history(
        *bytes, {[&](const NodeRow& row) {
                   ++part.rows;
                   newest_us_ = std::max(newest_us_, row.until_us);
                 },
                 [&](const QueueOpsRow&) { ++part.rows; }, [&](const GroupLagRow&) { ++part.rows; }});
    if (!whole) log_.warn("metrics_history_corrupt", {{"file", part.path}, {"rows", part.rows}});
  }
}

bool HistoryFiles::append(Kind kind, std::int64_t from_us, BytesView records, std::uint64_t rows) {
  if (rows == 0) return true;
  const Status status = write(kind, hour_of(from_us), records, rows);
  if (!status && !failing_) log_.warn("metrics_history_write_failed", {{"reason", status.error().what}});
  failing_ = !status;
  return !failing_;
}

Status HistoryFiles::write(Kind kind, std::int64_t hour_us, BytesView records, std::uint64_t rows) {
  Writer& to = writer(kind);
  const bool full = to.file && parts_[to.part].rows >= limits_.queue_rows_max / kQueueFilesMin;
  if (!to.file || parts_[to.part].hour_us != hour_us || (kind != Kind::node && full))
    if (Status status = begin_file(kind, hour_us); !status) return status;

  Part& part = parts_[to.part];
  if (Status status = to.file->pwrite(part.bytes, records); !status) {
    // If the partial write cannot be truncated, continue in a new file.
    if (!to.file->truncate(part.bytes)) to.file.reset();
    return status;
  }
  part.bytes += records.size();
  part.rows += rows;
  return {};
}

// Creates a new metrics file. A file from an earlier process is never continued, because it may end in a
// partial record.
Status HistoryFiles::begin_file(Kind kind, std::int64_t hour_us) {
  writer(kind).file.reset();
  if (Status status = disk_.make_dirs(directory_); !status) return status;

  Part part{.kind = kind, .hour_us = hour_us, .serial = 1, .bytes = kHistoryHeaderBytes, .path = {}};
  for (const Part& other : parts_)
    if (other.kind == kind && other.hour_us == hour_us) part.serial = std::max(part.serial, other.serial + 1);
  part.path = fmt::format("{}/{}-{}-{}.rows", directory_, kNames[static_cast<std::size_t>(kind)],
                          hour_us / kHourUs, part.serial);

  auto file = disk_.open(part.path, disk::Open::create);
  if (!file) return file.error();
  if (Status status = (*file)->truncate(0); !status) return status;
  if (Status status = (*file)->pwrite(0, history_file_header()); !status) return status;

  parts_.push_back(std::move(part));
  writer(kind).file = std::move(*file);
  writer(kind).part = parts_.size() - 1;
  return {};
}

void HistoryFiles::remove(std::size_t at) {
  ignore(disk_.remove_file(parts_[at].path), "it is found again at the next start");
  parts_.erase(parts_.begin() + static_cast<std::ptrdiff_t>(at));
  for (Writer& one : writers_) {
    if (!one.file || one.part < at) continue;
    if (one.part == at)
      one.file.reset();
    else
      --one.part;
  }
}

void HistoryFiles::prune(std::int64_t now_us) {
  const auto hours = [&](Kind kind) { return kind == Kind::node ? limits_.node_hours : limits_.queue_hours; };
  for (std::size_t i = parts_.size(); i-- > 0;)
    if (parts_[i].hour_us + kHourUs * (1 + hours(parts_[i].kind)) <= now_us) remove(i);
  limit_rows(Kind::queue);
  limit_rows(Kind::group);
}

void HistoryFiles::limit_rows(Kind kind) {
  for (;;) {
    std::uint64_t rows = 0;
    std::size_t oldest = parts_.size();
    for (std::size_t i = 0; i < parts_.size(); ++i) {
      if (parts_[i].kind != kind) continue;
      rows += parts_[i].rows;
      const auto age = [&](std::size_t at) { return std::pair(parts_[at].hour_us, parts_[at].serial); };
      if (oldest == parts_.size() || age(i) < age(oldest)) oldest = i;
    }
    if (rows <= limits_.queue_rows_max || oldest == parts_.size()) return;
    remove(oldest);
  }
}

void HistoryFiles::erase_tenant(std::string_view tenant) {
  for (std::size_t i = parts_.size(); i-- > 0;) {
    Part& part = parts_[i];
    if (part.kind == Kind::node) continue;
    const auto bytes = disk::read_file(disk_, part.path, kFileBytesMax);
    if (!bytes || bytes->find(tenant) == Bytes::npos) continue;

    Bytes kept = history_file_header();
    part.rows = 0;
    const auto keep = [&](const auto& row) {
      if (row.tenant == tenant) return;
      append_history_row(kept, row);
      ++part.rows;
    };
    read_history(*bytes, {nullptr, keep, keep});

    part.bytes = kept.size();
    if (writer(part.kind).part == i) writer(part.kind).file.reset();
    if (!disk::replace_file(disk_, part.path, kept)) remove(i);
  }
}

void HistoryFiles::read(Kind kind, std::int64_t from_us, std::int64_t to_us,
                        const HistoryVisitor& visitor) const {
  for (const Part& part : parts_) {
    if (part.kind != kind || part.hour_us > to_us || part.hour_us + kHourUs <= from_us) continue;
    if (const auto bytes = disk::read_file(disk_, part.path, kFileBytesMax)) read_history(*bytes, visitor);
  }
}

Bytes history_file_header() {
  Bytes out(kMagic);
  append_le(out, kVersion);
  append_le(out, std::uint32_t{0});
  return out;
}

void append_history_row(Bytes& to, const NodeRow& row) {
  append_record(to, wire::to_binary<HistoryFormat>(row));
}

void append_history_row(Bytes& to, QueueOpsRow row) {
  row.tenant.resize(kTenantBytes);
  append_record(to, wire::to_binary<HistoryFormat>(row));
}

void append_history_row(Bytes& to, const GroupLagRow& row) {
  append_record(to, wire::to_binary<HistoryFormat>(row));
}

bool read_history(BytesView bytes, const HistoryVisitor& visitor) {
  ByteReader in(bytes);
  if (in.take(kHistoryHeaderBytes) != history_file_header()) return false;
  while (in.left() > 0) {
    const auto size = in.le<std::uint32_t>();
    const auto check = in.le<std::uint32_t>();
    if (size > kHistoryRecordBytesMax) return false;
    const BytesView body = in.take(size);
    if (!in.ok() || static_cast<std::uint32_t>(xxh3_64(body)) != check) return false;
    if (!visit_history_row<NodeRow>(body, visitor.node) &&
        !visit_history_row<QueueOpsRow>(body, visitor.queue) &&
        !visit_history_row<GroupLagRow>(body, visitor.group))
      return false;
  }
  return true;
}

}  // namespace queen::broker
