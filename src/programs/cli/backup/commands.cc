#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <system_error>

#include "base/bytes.h"
#include "base/result.h"
#include "base/strings.h"
#include "base/text.h"
#include "base/time_units.h"
#include "broker/backup/manifest.h"
#include "broker/backup/restore.h"
#include "broker/directory_lock.h"
#include "cli/backup/archive_format.h"
#include "cli/backup/archive_reader.h"
#include "cli/commands/groups.h"
#include "cli/framework/http_client.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/invocation.h"
#include "cli/framework/json_view.h"
#include "cli/framework/progress.h"
#include "config/address.h"
#include "disk/disk.h"
#include "json/writer.h"
#include "replica/raft/snapshot/chunked_files.h"
#include "replica/raft/snapshot/file_tree.h"

namespace queen::cli {
namespace {

// The file or pipe that holds an archive. The name `-` means stdin or stdout.
// All methods block. read() and write() fail once interrupted() is true. Errors: invalid (the name cannot be
// used), unavailable.
class ArchiveFile {
 public:
  explicit ArchiveFile(std::string name) : name_(std::move(name)) {}
  // Removes a created file that was not committed.
  ~ArchiveFile();
  ArchiveFile(const ArchiveFile&) = delete;
  ArchiveFile& operator=(const ArchiveFile&) = delete;

  Status open();
  // Returns 0 only at the end.
  Result<std::size_t> read(std::span<char> into);

  // Creates `<name>.partial-XXXXXX`, which only its owner can read.
  Status create();
  Status write(BytesView bytes);
  std::uint64_t written_bytes() const { return written_bytes_; }
  // Takes back all but the first `bytes`, which stdout does not allow.
  Status truncate(std::uint64_t bytes);
  // Gives the file its name, replacing an earlier one. Durable on return.
  Status commit();

  bool is_standard_stream() const { return name_ == "-"; }

 private:
  Error system_error(Errc code, std::string_view action) const;

  const std::string name_;
  std::string temporary_name_;  // set from create() until commit()
  int fd_ = -1;
  std::uint64_t written_bytes_ = 0;
};

ArchiveFile::~ArchiveFile() {
  if (fd_ >= 0 && !is_standard_stream()) ::close(fd_);
  if (!temporary_name_.empty()) ::unlink(temporary_name_.c_str());
}

Status ArchiveFile::open() {
  fd_ = is_standard_stream() ? STDIN_FILENO : ::open(name_.c_str(), O_RDONLY | O_CLOEXEC);
  return fd_ >= 0 ? Status() : system_error(Errc::unavailable, "open");
}

Result<std::size_t> ArchiveFile::read(std::span<char> into) {
  while (!interrupted()) {
    const ssize_t got = ::read(fd_, into.data(), into.size());
    if (got >= 0) return static_cast<std::size_t>(got);
    if (errno != EINTR) return system_error(Errc::unavailable, "read");
  }
  return Error{Errc::unavailable, "interrupted"};
}

Status ArchiveFile::create() {
  if (is_standard_stream()) {
    fd_ = STDOUT_FILENO;
    if (::isatty(fd_) == 0) return {};
    return Error{Errc::invalid, "stdout is a terminal: redirect it, or name a file"};
  }
  // The rename would replace a device, a pipe or a link instead of writing to it.
  if (struct stat found{}; ::lstat(name_.c_str(), &found) == 0 && !S_ISREG(found.st_mode))
    return Error{Errc::invalid, fmt::format("{} is not a regular file: use - and redirect stdout", name_)};
  std::string temporary = name_ + ".partial-XXXXXX";
  fd_ = ::mkostemp(temporary.data(), O_CLOEXEC);
  if (fd_ < 0) return system_error(Errc::invalid, "create");
  temporary_name_ = std::move(temporary);
  return {};
}

Status ArchiveFile::write(BytesView bytes) {
  written_bytes_ += bytes.size();
  while (!bytes.empty()) {
    if (interrupted()) return Error{Errc::unavailable, "interrupted"};
    const ssize_t written = ::write(fd_, bytes.data(), bytes.size());
    if (written < 0 && errno != EINTR) return system_error(Errc::unavailable, "write");
    if (written > 0) bytes.remove_prefix(static_cast<std::size_t>(written));
  }
  return {};
}

Status ArchiveFile::truncate(std::uint64_t bytes) {
  if (std::exchange(written_bytes_, bytes) == bytes) return {};
  if (is_standard_stream()) return Error{Errc::unavailable, "a part of it is already on stdout"};
  const bool done = ::ftruncate(fd_, static_cast<off_t>(bytes)) == 0 && ::lseek(fd_, 0, SEEK_END) >= 0;
  return done ? Status() : system_error(Errc::unavailable, "truncate");
}

Status ArchiveFile::commit() {
  // A pipe cannot be synced.
  if (::fsync(fd_) != 0 && !(is_standard_stream() && errno == EINVAL))
    return system_error(Errc::unavailable, "sync");
  if (is_standard_stream()) return {};
  if (::rename(temporary_name_.c_str(), name_.c_str()) != 0)
    return system_error(Errc::unavailable, "replace");
  temporary_name_.clear();
  return disk::make_posix_disk()->sync_dir(std::filesystem::path(name_).parent_path() / ".");
}

Error ArchiveFile::system_error(Errc code, std::string_view action) const {
  const int cause = errno;
  return {code,
          fmt::format("cannot {} {}: {}", action, is_standard_stream() ? "the archive" : name_,
                      std::generic_category().message(cause)),
          cause};
}

// Writes one part of a backup to a tar archive, with libarchive. Bytes: docs/formats/backup.md.
// Not thread-safe, and unusable after an error. Errors: those of the file.
class ArchiveWriter {
 public:
  // `manifest` is the result of decode_backup_manifest(). It and `output` outlive the writer.
  // `checksums` are those of the earlier parts.
  ArchiveWriter(const broker::BackupManifest& manifest, ArchiveFile& output, std::string checksums);
  ~ArchiveWriter();
  ArchiveWriter(const ArchiveWriter&) = delete;
  ArchiveWriter& operator=(const ArchiveWriter&) = delete;

  // Writes the manifest.
  Status begin();
  // Takes the pieces of the files in the order of the manifest. The last group ends the archive. Errors:
  // corrupt (it is not the next piece).
  Status write(const replica::FilePiece& piece);
  bool complete() const { return group_ == manifest_.groups.size(); }
  const std::string& checksums() const { return checksums_.text(); }

 private:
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

Status ArchiveWriter::begin() {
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
  const std::string text = broker::encode_backup_manifest(manifest_);
  const std::string name = manifest_member(manifest_.first_group);
  Status done = begin_member(name, text.size());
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
  if (!manifest_.has_last_group())
    return archive_write_finish_entry(archive_) == ARCHIVE_OK ? Status() : failure();
  Status done = begin_member(std::string(kChecksumsMember), checksums_.text().size());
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

// The directory that a restore fills. The work is done in a subdirectory, and no node starts while that
// exists.
// All methods block.
class RestoreTarget {
 public:
  RestoreTarget(disk::Disk& disk, std::string directory);
  // Unless commit() was called, leaves the directory as claim() found it.
  ~RestoreTarget();
  RestoreTarget(const RestoreTarget&) = delete;
  RestoreTarget& operator=(const RestoreTarget&) = delete;

  // Creates staging(). The directory must be empty, apart from lost+found, or else not exist while its parent
  // does. Durable on return. Errors: invalid, unavailable.
  Status claim();
  const std::string& staging() const { return staging_; }
  // Moves the synced contents of staging() into the directory. Durable on return. After an error no node
  // starts on the directory. Errors: full, unavailable.
  Status commit();

 private:
  Status check_empty() const;

  disk::Disk& disk_;
  const std::string directory_, staging_;
  bool remove_directory_ = false, remove_staging_ = false;
};

// Unlike Disk::make_dirs(), it tells whether this call created the directory, and creates no parent.
Result<bool> create_one_directory(const std::string& path) {
  if (::mkdir(path.c_str(), 0750) == 0) return true;
  const int cause = errno;
  if (cause == EEXIST) return false;
  return Error{Errc::invalid,
               fmt::format("cannot create {}: {}", path, std::generic_category().message(cause))};
}

RestoreTarget::RestoreTarget(disk::Disk& disk, std::string directory)
    : disk_(disk),
      directory_(std::move(directory)),
      staging_(fmt::format("{}/{}", directory_, broker::kRestoreStagingName)) {}

RestoreTarget::~RestoreTarget() {
  constexpr const char* kWhy = "no node starts on what remains";
  if (remove_staging_ && replica::clear_tree(disk_, staging_)) ignore(disk_.remove_dir(staging_), kWhy);
  if (remove_directory_) ignore(disk_.remove_dir(directory_), kWhy);
}

// A node creates store/ and then looks for staging(). This creates staging() and then looks for anything
// else, so at least one of the two refuses.
Status RestoreTarget::claim() {
  const auto created = create_one_directory(directory_);
  if (!created) return created.error();
  remove_directory_ = *created;
  if (auto empty = check_empty(); !empty) return empty;
  const auto claimed = create_one_directory(staging_);
  if (!claimed) return claimed.error();
  remove_staging_ = *claimed;
  Status done = check_empty();
  if (done) done = disk_.sync_dir(directory_);
  return done && *created ? disk_.sync_dir(directory_ + "/..") : done;
}

Status RestoreTarget::check_empty() const {
  const auto entries = disk_.list(directory_);
  if (!entries) return Error{Errc::invalid, entries.error().what};
  if (!remove_staging_) {
    if (auto finished = broker::check_no_unfinished_restore(disk_, directory_); !finished)
      return Error{Errc::invalid, finished.error().what};
  }
  for (const auto& [name, is_directory] : *entries) {
    if (is_directory && (name == "lost+found" || name == broker::kRestoreStagingName)) continue;
    return Error{
        Errc::invalid,
        fmt::format("{} is not empty (it has {}): restore into a new or empty directory", directory_, name)};
  }
  return {};
}

Status RestoreTarget::commit() {
  remove_directory_ = remove_staging_ = false;
  const auto entries = disk_.list(staging_);
  if (!entries) return entries.error();
  for (const disk::DirEntry& entry : *entries)
    if (auto moved = disk_.rename(staging_ + "/" + entry.name, directory_ + "/" + entry.name); !moved)
      return moved;
  Status done = disk_.sync_dir(directory_);
  if (done) done = disk_.remove_dir(staging_);
  return done ? disk_.sync_dir(directory_) : done;
}

constexpr std::string_view kBackupsRoute = "/api/v1/system/backups";
constexpr std::int64_t kCreateBackupTimeoutMs = 3'600'000;  // the node copies its store before it responds
constexpr std::int64_t kReleaseBackupTimeoutMs = 10'000;

std::string label_of_part(std::string_view action, const broker::BackupManifest& part) {
  if (!part.tenants.placed()) return std::string(action);
  return fmt::format("{} {}/{}", action, part.end_group(), part.tenants.count());
}

// Takes a backup through a running node (docs/formats/backup.md), holding one chunk at a time. Blocks.
class BackupDownload {
 public:
  BackupDownload(HttpClient& client, ArchiveFile& file, const Output& output)
      : client_(client), file_(file), output_(output) {}

  Expected<broker::BackupManifest> run() && {
    Outcome done = copy_part("");
    while (done.ok() && !whole_.has_last_group()) done = copy_placed_group();
    if (!done.ok()) return done;
    return std::move(whole_);
  }

 private:
  // Copies one Raft group, and retries if its replica moves or its node stops. Together, the attempts last
  // longer than an election.
  Outcome copy_placed_group() {
    constexpr int kAttempts = 5;
    const std::size_t group = whole_.end_group();
    const std::uint64_t start = file_.written_bytes();
    for (int attempt = 1;; ++attempt) {
      Outcome done = copy_part(fmt::format("?group={}{}", group, attempt > 1 ? at_leader(group) : ""));
      if (done.ok() || interrupted()) return done;
      done.message = fmt::format("Raft group {}: {}", group, done.message);
      if (attempt == kAttempts || done.exit == Exit::auth || write_failed_) return done;
      if (auto undone = file_.truncate(start); !undone)
        return {Exit::server,
                fmt::format("{}; the group cannot be repeated: {}", done.message, undone.error().what)};
      output_.note(done.message + "; repeating the group");
      if (!sleep_ms(1000)) return Exit::interrupted;
    }
  }

  // Returns the parameter that selects the group's leader, if it has one.
  std::string at_leader(std::size_t group) {
    const std::string placement = client_.call({.path = "/api/v1/system/raft/placement"}).value_or("");
    for (const JsonView one : JsonView(placement)["groups"].elements())
      if (std::cmp_equal(one["group"].integer(), group) && !one["leader"].is_null())
        return fmt::format("&node={}", one["leader"].integer());
    return {};
  }

  // Whether or not it succeeds, it asks the node to release the backup.
  Outcome copy_part(const std::string& query) {
    const auto created = client_.call({.method = "POST",
                                       .path = std::string(kBackupsRoute) + query,
                                       .retry = Retry::brief,
                                       .timeout_ms = kCreateBackupTimeoutMs});
    if (!created) return created.error();
    const JsonView response(*created);
    route_ = fmt::format("{}/{}", kBackupsRoute, percent_encode_name(response["id"].text()));
    if (!response["node"].is_null())
      holder_ = fmt::format("?group={}&node={}", whole_.end_group(), response["node"].integer());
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
    write_failed_ = !written;
    checksums_ = archive.checksums();
    return written ? Outcome() : Outcome(written.error());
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
  broker::BackupManifest whole_;  // the complete parts
  std::string checksums_;         // of those
  std::string route_, holder_;    // the path and the query of the present part
  bool write_failed_ = false;
};

// Only shows the progress.
class ArchiveProgress : public ArchiveVisitor {
 public:
  ArchiveProgress(const Output& output, std::string_view label) : output_(output), label_(label) {}

  Status on_manifest(const broker::BackupManifest& manifest) override {
    bar_.emplace(output_, label_of_part(label_, manifest), Unit::bytes);
    bytes_ = 0;
    total_bytes_ = manifest.bytes();
    return {};
  }
  Status on_piece(std::size_t, replica::FilePiece piece) override {
    advance(piece);
    return {};
  }

 protected:
  void advance(const replica::FilePiece& piece) { bar_->update(bytes_ += piece.bytes.size(), total_bytes_); }

 private:
  const Output& output_;
  const std::string label_;
  std::optional<Progress> bar_;
  std::uint64_t bytes_ = 0, total_bytes_ = 0;
};

// Writes the files where a data directory has them.
class ArchiveExtractor final : public ArchiveProgress {
 public:
  ArchiveExtractor(Invocation& in, disk::Disk& disk, std::string directory)
      : ArchiveProgress(in.out(), "restore"),
        for_cluster_(in.has("node-id")),
        disk_(disk),
        directory_(std::move(directory)) {}

  Status on_manifest(const broker::BackupManifest& manifest) override {
    tenants_ = manifest.tenants;
    if (tenants_.placed() && !for_cluster_)
      return Error{Errc::invalid,
                   "this backup has QUEEN_RAFT_REPLICAS, which needs a cluster: give --node-id, "
                   "--raft-address and --http-address"};
    if (auto finished = finish(); !finished) return finished;
    if (const auto use = disk_.volume(directory_); use && use->free_bytes < manifest.bytes())
      return Error{Errc::full, fmt::format("the backup has {} bytes, but the volume has only {} free",
                                           manifest.bytes(), use->free_bytes)};
    writer_.emplace(disk_, directory_, manifest.bytes());
    return ArchiveProgress::on_manifest(manifest);
  }
  Status on_piece(std::size_t group, replica::FilePiece piece) override {
    advance(piece);
    piece.path = tenants_.directory_of(".", group) + "/" + piece.path;
    return writer_->write(piece);
  }
  Status finish() { return writer_ ? writer_->finish() : Status(); }

 private:
  const bool for_cluster_;
  broker::TenantGroups tenants_;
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
  std::string text = fmt::format(" QUEEN_RAFT_GROUPS={}", tenants.count() - (tenants.placed() ? 1 : 0));
  if (tenants.placed()) text += fmt::format(" QUEEN_RAFT_REPLICAS={}", tenants.replicas());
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
  return "QUEEN_RAFT_DIR=" + (is_alphanumeric_or(path, "/._-") ? path : shell_quoted(path));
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
  const auto manifest = BackupDownload(client, file, in.out()).run();
  if (!manifest) return unless_interrupted(manifest.error());
  if (auto committed = file.commit(); !committed) return committed.error();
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

Result<broker::BackupManifest> extract_archive(Invocation& in, ArchiveFile& file, disk::Disk& disk,
                                               const std::string& directory) {
  ArchiveExtractor extractor(in, disk, directory);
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
  in.out().note("Restart any Kafka producers that use transactions, or whose topic is newer than the backup");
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
  const auto manifest = extract_archive(in, file, *disk, target.staging());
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
