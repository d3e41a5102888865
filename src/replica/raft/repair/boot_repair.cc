#include "replica/raft/repair/boot_repair.h"

namespace queen::replica {
namespace {

constexpr std::int64_t kBootRepairElections = 30;
// A peer that is damaged nearby may be able to help once it has repaired itself.
constexpr std::size_t kRefusalsPerFileMax = 4;

}  // namespace

Result<std::unique_ptr<BootRepair>> BootRepair::start(Parts parts) {
  Membership membership = checkpoint_membership(parts.store);
  if (parts.directory.settings.transport == nullptr || membership.members.size() < 2 ||
      membership.data_version < kRepairDataVersion)
    return Error{Errc::not_found, "no other member can repair this node"};
  const auto suspects = qlog::suspect_files(parts.directory.disk, parts.logs, parts.durable);
  if (!suspects) return suspects.error();
  Extents extents;
  for (const qlog::FileExtent& extent : *suspects) {
    const auto hole = qlog::find_hole(parts.directory.disk, parts.logs.directory, extent);
    if (!hole) return hole.error();
    if (*hole) extents[{extent.log, extent.file_id}] = extent;
  }
  if (extents.empty()) return Error{Errc::not_found, "no record is damaged"};
  return std::unique_ptr<BootRepair>(
      new BootRepair(std::move(parts), std::move(membership), std::move(extents)));
}

BootRepair::BootRepair(Parts parts, Membership membership, Extents extents)
    : parts_(std::move(parts)),
      membership_(std::move(membership)),
      extents_(std::move(extents)),
      links_(parts_.directory.settings, parts_.executor.clock()),
      repair_({parts_.directory.settings, parts_.executor, links_, parts_.random, parts_.directory.log},
              node()) {
  parts_.directory.log.warn(
      "log_repair", {{"files", extents_.size()},
                     {"reason", "this node starts once the other members have sent the damaged records"}});
  links_.set_membership(membership_);
  parts_.directory.settings.transport->start(
      {[this](NodeId from, peer::Channel, Bytes bytes) { return on_message(from, std::move(bytes)); },
       [](NodeId, peer::Channel) {}});
  parts_.executor.post([this] {
    for (const auto& [file, extent] : extents_) repair_.examine(file, LogRepair::Urgent::no);
    watch(UINT64_MAX, 0);
  });
}

BootRepair::~BootRepair() {
  parts_.directory.settings.transport->stop();
  parts_.executor.stop();
}

LogRepair::Node BootRepair::node() {
  return {[this](LogRepair::File file) { return find_hole(file); },
          [this](const RecordRequest& request) { return read_records(request); },
          [this] { return EntryIndex{parts_.durable.durable_index}; },
          [this](EntryIndex index) { return applied_term_at(parts_.store, index); },
          [this] { return membership_; }};
}

// Once a hole without an end is filled, nothing may show that entries after the checkpoint were lost too.
Result<std::optional<qlog::Hole>> BootRepair::find_hole(LogRepair::File file) {
  const qlog::FileExtent& extent = extents_.at(file);
  auto hole = qlog::find_hole(parts_.directory.disk, parts_.logs.directory, extent);
  if (hole && !*hole) qlog::remove_index(parts_.directory.disk, parts_.logs.directory, extent);
  if (hole && *hole && !(*hole)->end)
    if (auto recorded = record_doubt(parts_.directory, parts_.state, {}); !recorded)
      return std::move(recorded).error();
  return hole;
}

Result<qlog::RecordRange> BootRepair::read_records(const RecordRequest& request) const {
  qlog::ExpectedFiles expected;
  if (const auto listed = parts_.durable.files.find(request.log); listed != parts_.durable.files.end())
    for (const std::uint32_t id : listed->second) expected[id] = 0;
  return qlog::read_record_range(parts_.directory.disk, parts_.logs.directory, request.log, expected,
                                 request.first_seq, request.last_seq);
}

Status BootRepair::on_message(NodeId from, Bytes bytes) {
  auto message = decode_peer_message(std::make_shared<const Bytes>(std::move(bytes)));
  if (!message) return std::move(message).error();
  Status accepted = links_.accept(from, *message);
  if (accepted) repair_.receive(from, *message);
  return accepted;
}

void BootRepair::watch(std::uint64_t holes_filled, std::int64_t deadline_us) {
  const std::int64_t now_us = parts_.executor.clock().mono_us();
  if (holes_filled != repair_.holes_filled())
    deadline_us = now_us + kBootRepairElections * parts_.directory.settings.election_us;
  const std::size_t files = repair_.files_left();
  if (files > 0 && now_us < deadline_us && repair_.failures().refused < kRefusalsPerFileMax * files)
    return parts_.executor.post_after(
        kTickUs, [this, filled = repair_.holes_filled(), deadline_us] { watch(filled, deadline_us); });
  const std::lock_guard lock(mutex_);
  result_ = files == 0 ? Status()
                       : Error{now_us < deadline_us ? Errc::corrupt : Errc::busy, repair_.failures().reason};
}

std::optional<Status> BootRepair::result() const {
  const std::lock_guard lock(mutex_);
  return result_;
}

}  // namespace queen::replica
