#include "cli/backup/download.h"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <memory>

#include "base/clock.h"
#include "base/strings.h"
#include "base/text.h"
#include "base/time_units.h"
#include "cli/backup/archive_format.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "cli/framework/progress.h"
#include "replica/raft/snapshot/chunked_files.h"

namespace queen::cli {
namespace {

// Writes one part of a backup to a tar archive, or its end, with libarchive. Bytes: docs/formats/backup.md.
// Not thread-safe, and unusable after an error. Errors: those of the file.
class ArchiveWriter {
 public:
  // `manifest` and `output` outlive the writer. `checksums` are those of the earlier parts.
  ArchiveWriter(const broker::BackupManifest& manifest, ArchiveFile& output, std::string checksums);
  ~ArchiveWriter();
  ArchiveWriter(const ArchiveWriter&) = delete;
  ArchiveWriter& operator=(const ArchiveWriter&) = delete;

  // Writes the manifest, which must be the result of decode_backup_manifest().
  Status begin();
  // Takes the pieces of the files in the order of the manifest. Errors: corrupt (it is not the next piece).
  Status write(const replica::FilePiece& piece);
  bool complete() const { return group_ == manifest_.groups.size(); }
  const std::string& checksums() const { return checksums_.text(); }

  // Writes the checksums and the end marker. Call it in place of begin().
  Status end_archive();

 private:
  Status open();
  Status begin_member(const std::string& name, std::uint64_t bytes);
  Status write_data(BytesView bytes);
  Status end_file(const std::string& name);
  Error failure() const;

  const broker::BackupManifest& manifest_;
  ArchiveFile& output_;
  std::optional<Error> output_error_;
  archive* const archive_;
  Checksums checksums_;
  std::size_t group_ = 0, file_ = 0;  // of the next piece
  std::uint64_t offset_ = 0;
};

ArchiveWriter::ArchiveWriter(const broker::BackupManifest& manifest, ArchiveFile& output,
                             std::string checksums)
    : manifest_(manifest), output_(output), archive_(archive_write_new()), checksums_(std::move(checksums)) {}

// Makes further writes fail before the archive is freed. Otherwise libarchive would pad an incomplete archive
// and give it an end marker.
ArchiveWriter::~ArchiveWriter() {
  output_error_ = Error{Errc::unavailable, "the archive was abandoned"};
  archive_write_free(archive_);
}

Status ArchiveWriter::open() {
  const auto to_output = [](archive*, void* data, const void* bytes, std::size_t size) -> la_ssize_t {
    auto& self = *static_cast<ArchiveWriter*>(data);
    if (self.output_error_) return -1;
    auto written = self.output_.write({static_cast<const char*>(bytes), size});
    if (written) return static_cast<la_ssize_t>(size);
    self.output_error_ = std::move(written).error();
    return -1;
  };
  if (archive_write_set_format_pax_restricted(archive_) != ARCHIVE_OK ||
      archive_write_set_bytes_per_block(archive_, 0) != ARCHIVE_OK ||
      archive_write_open(archive_, this, nullptr, to_output, nullptr) != ARCHIVE_OK)
    return failure();
  return {};
}

Status ArchiveWriter::begin() {
  const std::string text = broker::encode_backup_manifest(manifest_);
  const std::string name = manifest_member(manifest_.first_group);
  Status done = open();
  if (done) done = begin_member(name, text.size());
  if (done) done = write_data(text);
  checksums_.end_file(name);
  return done;
}

Status ArchiveWriter::write(const replica::FilePiece& piece) {
  const replica::SnapshotFile* file = complete() ? nullptr : &manifest_.groups[group_].files[file_];
  if (file == nullptr || piece.path != file->path || piece.offset != offset_ ||
      piece.bytes.size() > file->bytes - offset_ || (piece.bytes.empty() && file->bytes > 0))
    return Error{Errc::corrupt, fmt::format("{} bytes of {} at offset {} do not follow the manifest",
                                            piece.bytes.size(), piece.path, piece.offset)};
  const std::string name = member_name(manifest_.first_group + group_, file->path);
  if (offset_ == 0) {
    if (auto begun = begin_member(name, file->bytes); !begun) return begun;
  }
  if (auto written = write_data(piece.bytes); !written) return written;
  offset_ += piece.bytes.size();
  return offset_ < file->bytes ? Status() : end_file(name);
}

Status ArchiveWriter::end_file(const std::string& name) {
  checksums_.end_file(name);
  offset_ = 0;
  if (++file_ < manifest_.groups[group_].files.size()) return {};
  file_ = 0;
  ++group_;
  if (!complete()) return {};
  return archive_write_finish_entry(archive_) == ARCHIVE_OK ? Status() : failure();
}

Status ArchiveWriter::end_archive() {
  Status done = open();
  if (done) done = begin_member(std::string(kChecksumsMember), checksums_.text().size());
  if (done) done = write_data(checksums_.text());
  if (done && (archive_write_close(archive_) != ARCHIVE_OK || output_error_)) return failure();
  return done;
}

Status ArchiveWriter::begin_member(const std::string& name, std::uint64_t bytes) {
  const std::unique_ptr<archive_entry, void (*)(archive_entry*)> entry(archive_entry_new(),
                                                                       archive_entry_free);
  archive_entry_set_pathname(entry.get(), name.c_str());
  archive_entry_set_filetype(entry.get(), AE_IFREG);
  archive_entry_set_perm(entry.get(), 0600);
  archive_entry_set_size(entry.get(), static_cast<la_int64_t>(bytes));
  archive_entry_set_mtime(entry.get(), manifest_.started_us / kSecondUs, 0);
  return archive_write_header(archive_, entry.get()) == ARCHIVE_OK ? Status() : failure();
}

Status ArchiveWriter::write_data(BytesView bytes) {
  checksums_.update(bytes);
  const la_ssize_t written = archive_write_data(archive_, bytes.data(), bytes.size());
  return written == static_cast<la_ssize_t>(bytes.size()) ? Status() : failure();
}

Error ArchiveWriter::failure() const {
  if (output_error_) return *output_error_;
  const char* text = archive_error_string(archive_);
  return {Errc::unavailable,
          fmt::format("writing the archive: {}", text != nullptr ? text : "unknown error")};
}

constexpr std::string_view kBackupsRoute = "/api/v1/system/backups";
constexpr std::int64_t kCreateBackupTimeoutMs = 3'600'000;  // the node copies its store before it responds
constexpr std::int64_t kReleaseBackupTimeoutMs = 10'000;

// Returns true if a refusal to take a snapshot concerns only the group. Others, such as a node that is
// starting or has too many backups, would be the same for every group.
bool is_failure_of_group(const Response& response) {
  constexpr auto kCodes = std::to_array<std::string_view>(
      {"no_leader", "not_leader", "retry", "timeout", "outcome_unknown", "storage_full", "internal"});
  return std::ranges::count(kCodes, JsonView(response.body)["code"].text()) > 0;
}

class BackupDownload {
 public:
  BackupDownload(HttpClient& client, ArchiveFile& file, const Output& output)
      : client_(client), file_(file), output_(output) {}

  Expected<broker::BackupManifest> run(std::optional<std::size_t> only_group) && {
    const Outcome done = only_group ? copy_group(*only_group) : copy_all_groups();
    if (!done.ok()) return done;
    if (auto ended = ArchiveWriter(whole_, file_, checksums_).end_archive(); !ended) return ended.error();
    return std::move(whole_);
  }

 private:
  // Why the latest attempt has failed, as far as that decides what comes next.
  enum class Failure : std::uint8_t { other, no_snapshot, rejected, not_written };

  // The number of groups is known from the first manifest on. Until then, the node rejects the number that
  // follows the last.
  Outcome copy_all_groups() {
    std::vector<Outcome> skipped;
    std::size_t count = broker::TenantGroups::kGroupsMax;
    for (std::size_t group = 0; group < count; group = std::max(group + 1, whole_.end_group())) {
      Outcome done = copy_group(group);
      if (done.ok()) {
        count = whole_.tenants.count();
      } else if (failure_ == Failure::no_snapshot) {
        skipped.push_back(std::move(done));
      } else if (failure_ == Failure::rejected && whole_.groups.empty() && !skipped.empty()) {
        break;
      } else {
        return done;
      }
    }

    if (whole_.groups.empty()) return skipped.front();
    for (const Outcome& failure : skipped) output_.note(failure.message + "; the backup lacks this group");
    return {};
  }

  // Copies one Raft group, and repeats that if its replica moves or its node stops. Together, the attempts
  // last longer than an election.
  Outcome copy_group(std::size_t group) {
    const std::uint64_t start = file_.written_bytes();
    refused_us_ = 0;
    for (int attempt = 1;; ++attempt) {
      Outcome done = copy_part(group, attempt > 1 ? at_leader(group) : "");
      if (done.ok() || interrupted()) return done;
      if (group > 0 || failure_ == Failure::no_snapshot)
        done.message = fmt::format("Raft group {}: {}", group, done.message);

      const bool repeats = is_worth_repeating(done, attempt);
      if (!repeats && failure_ != Failure::no_snapshot) return done;
      if (auto undone = file_.truncate(start); !undone) {
        failure_ = Failure::not_written;
        return {Exit::server,
                fmt::format("{}; the group cannot be repeated: {}", done.message, undone.error().what)};
      }
      if (!repeats) return done;

      output_.note(done.message + "; repeating the group");
      if (!sleep_ms(1000)) return Exit::interrupted;
    }
  }

  // Only a group that is placed can be served by another node the next time.
  bool is_worth_repeating(const Outcome& failed, int attempts) const {
    constexpr int kAttemptsMax = 5;
    constexpr std::int64_t kRefusedUsMax = 15 * kSecondUs;
    const bool lasts =
        failed.exit == Exit::auth || failure_ == Failure::rejected || failure_ == Failure::not_written;
    return placed_ && !lasts && attempts < kAttemptsMax && refused_us_ < kRefusedUsMax;
  }

  // Returns the parameter that selects the group's leader, if it has one.
  std::string at_leader(std::size_t group) {
    const std::string placement = client_.call({.path = "/api/v1/system/raft/placement"}).value_or("");
    for (const JsonView one : JsonView(placement)["groups"].elements())
      if (std::cmp_equal(one["group"].integer(), group) && !one["leader"].is_null())
        return fmt::format("&node={}", one["leader"].integer());
    return {};
  }

  // Has a node take a snapshot, and returns the body of its response.
  Expected<std::string> create_snapshot(std::size_t group, const std::string& node_query) {
    const std::int64_t began_us = clock_.mono_us();
    auto response = client_.send({.method = "POST",
                                  .path = fmt::format("{}?group={}{}", kBackupsRoute, group, node_query),
                                  .retry = Retry::brief,
                                  .timeout_ms = kCreateBackupTimeoutMs});
    if (!response) return response.error();
    if (response->ok()) return std::move(response->body);

    refused_us_ += clock_.mono_us() - began_us;
    if (response->status == 400) failure_ = Failure::rejected;
    if (is_failure_of_group(*response)) failure_ = Failure::no_snapshot;
    return failure_of(*response);
  }

  // Whether or not it succeeds, it asks the node to release the backup.
  Outcome copy_part(std::size_t group, const std::string& node_query) {
    failure_ = Failure::other;
    const auto created = create_snapshot(group, node_query);
    if (!created) return created.error();

    const JsonView response(*created);
    route_ = fmt::format("{}/{}", kBackupsRoute, percent_encode_name(response["id"].text()));
    placed_ = !response["node"].is_null();
    if (placed_) holder_ = fmt::format("?group={}&node={}", group, response["node"].integer());
    const auto part = broker::decode_backup_manifest(response["manifest"].json());
    Outcome copied = part ? copy_chunks(*part) : Outcome(part.error());

    // If this fails, the node releases the backup when it has been idle for long enough.
    static_cast<void>(client_.send({.method = "DELETE",
                                    .path = route_ + holder_,
                                    .retry = Retry::never,
                                    .timeout_ms = kReleaseBackupTimeoutMs,
                                    .interruptible = false}));
    return copied;
  }

  Outcome copy_chunks(const broker::BackupManifest& part) {
    Progress progress(output_, label_of_part("backup", part), Unit::bytes);
    ArchiveWriter archive(part, file_, checksums_);
    Status written = archive.begin();
    const std::uint64_t total_bytes = part.bytes();
    for (std::uint64_t number = 0, bytes = 0; written && !archive.complete(); ++number) {
      const auto chunk = fetch_chunk(number);
      if (!chunk) return chunk.error();
      for (const replica::FilePiece& piece : chunk->pieces) {
        if (written) written = archive.write(piece);
        bytes += piece.bytes.size();
      }
      progress.update(bytes, total_bytes);
    }

    if (written) written = whole_.append(part);
    checksums_ = archive.checksums();
    if (written) return {};
    failure_ = Failure::not_written;
    return written.error();
  }

  Expected<replica::Chunk> fetch_chunk(std::uint64_t number) {
    const auto body = client_.call({.path = fmt::format("{}/chunks/{}{}", route_, number, holder_)});
    if (!body) return body.error();
    auto message = replica::decode_snapshot_message(*body);
    auto* chunk =
        message && message->chunk_number == number ? std::get_if<replica::Chunk>(&message->body) : nullptr;
    if (chunk == nullptr)
      return Outcome(Exit::server, fmt::format("chunk {} was damaged in transit", number));
    return std::move(*chunk);
  }

  HttpClient& client_;
  ArchiveFile& file_;
  const Output& output_;
  SystemClock clock_;
  broker::BackupManifest whole_;  // the complete parts
  std::string checksums_;         // of those
  std::string route_, holder_;    // the path and the query of the present part
  bool placed_ = false;           // a response has shown that the cluster has placement
  Failure failure_ = Failure::other;
  std::int64_t refused_us_ = 0;  // spent on the refused requests for the present group
};

}  // namespace

std::string label_of_part(std::string_view action, const broker::BackupManifest& part) {
  if (part.groups.size() == part.tenants.count()) return std::string(action);
  return fmt::format("{} {}/{}", action, part.end_group(), part.tenants.count());
}

Expected<broker::BackupManifest> download_backup(HttpClient& client, ArchiveFile& file, const Output& output,
                                                 std::optional<std::size_t> only_group) {
  return BackupDownload(client, file, output).run(only_group);
}

}  // namespace queen::cli
