#include "cli/backup/commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <cstring>
#include <filesystem>

#include "base/text.h"
#include "broker/backup/restore.h"
#include "cli/backup/archive_file.h"
#include "cli/backup/archive_reader.h"
#include "cli/backup/download.h"
#include "cli/backup/restore_target.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/invocation.h"
#include "config/address.h"
#include "json/writer.h"
#include "replica/raft/snapshot/staging_writer.h"

namespace queen::cli {
namespace {

// Only shows the progress.
class ArchiveProgress : public ArchiveVisitor {
 public:
  ArchiveProgress(const Output& output, std::string_view label) : bar_(output, label, Unit::bytes) {}

  Status on_manifest(const broker::BackupManifest& manifest) override {
    total_bytes_ = manifest.bytes();
    return {};
  }
  Status on_piece(std::size_t, replica::FilePiece piece) override {
    advance(piece);
    return {};
  }

 protected:
  void advance(const replica::FilePiece& piece) { bar_.update(bytes_ += piece.bytes.size(), total_bytes_); }

 private:
  Progress bar_;
  std::uint64_t bytes_ = 0, total_bytes_ = 0;
};

// Writes the files where a data directory has them.
class ArchiveExtractor final : public ArchiveProgress {
 public:
  ArchiveExtractor(const Output& output, disk::Disk& disk, std::string directory)
      : ArchiveProgress(output, "restore"), disk_(disk), directory_(std::move(directory)) {}

  Status on_manifest(const broker::BackupManifest& manifest) override {
    if (const auto use = disk_.volume(directory_); use && use->free_bytes < manifest.bytes())
      return Error{Errc::full, fmt::format("the backup has {} bytes, but the volume has only {} free",
                                           manifest.bytes(), use->free_bytes)};
    writer_.emplace(disk_, directory_, manifest.bytes());
    return ArchiveProgress::on_manifest(manifest);
  }
  Status on_piece(std::size_t group, replica::FilePiece piece) override {
    advance(piece);
    piece.path = broker::group_directory(".", group) + "/" + piece.path;
    return writer_->write(piece);
  }
  Status finish() { return writer_->finish(); }

 private:
  disk::Disk& disk_;
  const std::string directory_;
  std::optional<replica::StagingWriter> writer_;
};

Result<broker::BackupManifest> read_archive_file(ArchiveFile& file, ArchiveVisitor& visitor) {
  return read_archive([&file](std::span<char> into) { return file.read(into); }, visitor);
}

Outcome unless_interrupted(Outcome failure) {
  return interrupted() ? Outcome(Exit::interrupted) : std::move(failure);
}

// The settings that a node needs for this data, beyond those of its role.
std::string group_settings_of(const broker::TenantGroups& tenants) {
  if (tenants.count() == 1) return {};
  std::string text = fmt::format(" QUEEN_RAFT_GROUPS={}", tenants.count());
  const char* separator = " QUEEN_TENANT_GROUPS=";
  for (const auto& [tenant, group] : tenants.pins())
    text += fmt::format("{}{}={}", std::exchange(separator, ","), tenant, group);
  return text;
}

// Absolute, because the node has another working directory, and quoted if a shell needs that.
std::string directory_setting(const std::string& directory) {
  std::error_code error;
  const std::string canonical = std::filesystem::canonical(directory, error);
  const std::string path = to_valid_utf8(error ? directory : canonical);
  const auto plain = [](unsigned char c) {
    return std::isalnum(c) != 0 || std::strchr("/._-", c) != nullptr;
  };
  if (std::ranges::all_of(path, plain)) return "QUEEN_RAFT_DIR=" + path;
  std::string setting = "QUEEN_RAFT_DIR='";
  for (const char c : path) setting += c == '\'' ? std::string(R"('\'')") : std::string(1, c);
  return setting + "'";
}

JsonObject backup_summary(const broker::BackupManifest& manifest) {
  JsonObject summary;
  summary.time("startedAt", manifest.started_us).add("groups", manifest.groups.size());
  return summary.add("files", manifest.file_count()).add("bytes", manifest.bytes());
}

std::string describe_backup(const broker::BackupManifest& manifest) {
  return fmt::format("{} in {} files, with every write acknowledged before {}",
                     human_bytes(static_cast<double>(manifest.bytes())), manifest.file_count(),
                     iso_micros(manifest.started_us));
}

Outcome run_backup(Invocation& in) {
  const auto endpoint = in.endpoint();
  if (!endpoint) return endpoint.error();
  catch_interrupts();
  ArchiveFile file(*in.text("FILE"));
  if (auto created = file.create(); !created) return created.error();
  HttpClient client(*endpoint);
  std::optional<Progress> bar(std::in_place, in.out(), "backup", Unit::bytes);
  const auto manifest = download_backup(client, [&file](BytesView bytes) { return file.write(bytes); }, *bar);
  if (!manifest) return unless_interrupted(manifest.error());
  if (auto committed = file.commit(); !committed) return committed.error();
  bar.reset();
  const std::string sentence = "Backed up " + describe_backup(*manifest);
  if (file.is_standard_stream())
    in.out().note(sentence);
  else
    in.out().result(backup_summary(*manifest).str(), sentence);
  return Exit::ok;
}

Outcome run_verify_backup(Invocation& in) {
  ArchiveFile file(*in.text("FILE"));
  if (auto opened = file.open(); !opened) return opened.error();
  std::optional<ArchiveProgress> progress(std::in_place, in.out(), "verify");
  const auto manifest = read_archive_file(file, *progress);
  progress.reset();
  if (!manifest) return manifest.error();
  in.out().result(backup_summary(*manifest).str(), "The archive is intact: " + describe_backup(*manifest));
  return Exit::ok;
}

// Returns nullopt for a node without Raft.
Result<std::optional<replica::Peer>> first_member_of(const Invocation& in) {
  if (!in.has("node-id") && !in.has("raft-address") && !in.has("http-address")) return std::nullopt;
  if (in.integer("node-id").value_or(0) < 1)
    return Error{Errc::invalid, "the first member of a cluster needs --node-id, which is at least 1"};
  for (const char* name : {"raft-address", "http-address"})
    if (!config::parse_address(in.text(name).value_or("")))
      return Error{Errc::invalid, fmt::format("the first member of a cluster needs --{} HOST:PORT", name)};
  return replica::Peer{NodeId{static_cast<std::uint64_t>(*in.integer("node-id"))}, *in.text("raft-address"),
                       *in.text("http-address")};
}

Result<broker::BackupManifest> extract_archive(const Output& output, ArchiveFile& file, disk::Disk& disk,
                                               const std::string& directory) {
  ArchiveExtractor extractor(output, disk, directory);
  auto manifest = read_archive_file(file, extractor);
  if (!manifest) return manifest;
  if (auto finished = extractor.finish(); !finished) return std::move(finished).error();
  return manifest;
}

void report_restore(Invocation& in, const broker::BackupManifest& manifest,
                    const std::optional<replica::Peer>& member) {
  std::string settings = "QUEEN_RAFT_REPLICATOR=local";
  if (member)
    settings = fmt::format("QUEEN_RAFT_REPLICATOR=raft QUEEN_RAFT_NODE_ID={0} QUEEN_RAFT_PEERS={0}={1}/{2}",
                           member->id.value, member->raft_address, member->http_address);
  settings = directory_setting(*in.text("DIRECTORY")) + " " + settings + group_settings_of(manifest.tenants);
  in.out().result(backup_summary(manifest).text("settings", settings).str(),
                  fmt::format("Restored {}. Start the node with {}", describe_backup(manifest), settings));
}

Outcome run_restore(Invocation& in) {
  const auto member = first_member_of(in);
  if (!member) return member.error();
  ArchiveFile file(*in.text("FILE"));
  if (auto opened = file.open(); !opened) return opened.error();
  catch_interrupts();
  const auto disk = disk::make_posix_disk();
  RestoreTarget target(*disk, *in.text("DIRECTORY"));
  if (auto claimed = target.claim(); !claimed) return claimed.error();
  const auto manifest = extract_archive(in.out(), file, *disk, target.staging());
  if (!manifest) return unless_interrupted(manifest.error());

  SystemClock clock;
  SystemRandom random;
  in.out().note("Verifying the records and building the indexes");
  const auto made = broker::make_data_directory({*disk, clock, random, Logger(null_log(), "restore")},
                                                target.staging(), *manifest, *member);
  if (interrupted()) return Exit::interrupted;
  if (!made) return Error{made.error().code, "nothing was restored: " + made.error().what};
  if (auto committed = target.commit(); !committed) return committed.error();
  report_restore(in, *manifest, *member);
  return Exit::ok;
}

}  // namespace

Group backup_commands() {
  const Option archive{"FILE", Type::file, "The archive, or - for stdin"};
  return {
      .name = "",
      .commands = {
          {.name = "backup",
           .summary = "Write a backup of a running node to a tar archive",
           .options = {{"FILE", Type::file, "The archive to create or replace, or - for stdout"}},
           .examples = {"queenctl backup queen.tar", "queenctl backup - | zstd > queen.tar.zst"},
           .run = run_backup,
           .details =
               "The archive has the data of all tenants, with every write that was acknowledged before the "
               "backup began. Any member of a cluster will do. Needs the admin role."},
          {.name = "verify-backup",
           .summary = "Check the structure and the checksums of a backup",
           .options = {archive},
           .examples = {"queenctl verify-backup queen.tar"},
           .run = run_verify_backup,
           .details = "Exits with 1 if the archive is damaged, and with 2 if it cannot be read."},
          {.name = "restore",
           .summary = "Make a data directory from a backup",
           .options = {archive,
                       {"DIRECTORY", Type::file, "The node's QUEEN_RAFT_DIR; new or empty"},
                       {"--node-id", Type::integer,
                        "Restore as the first member of a new cluster, with this id"},
                       {"--raft-address", Type::text, "That member's peer address, as HOST:PORT"},
                       {"--http-address", Type::text, "That member's HTTP address, as HOST:PORT"}},
           .examples =
               {"queenctl restore queen.tar /var/lib/queen/raft",
                "queenctl restore queen.tar /var/lib/queen/raft --node-id 1 --raft-address queen-1:7400 "
                "--http-address queen-1:6632"},
           .run = run_restore,
           .details = "Without --node-id the directory is for a single node without Raft. If the archive is "
                      "damaged or the directory is not empty, nothing is changed."}}};
}

}  // namespace queen::cli
