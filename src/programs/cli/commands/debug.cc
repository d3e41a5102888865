// `queenctl debug bundle`.
#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <system_error>

#include "base/clock.h"
#include "base/text.h"
#include "base/time_units.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// File names and their routes. Add none that returns payloads, KV values or the errors of dead letters.
constexpr std::pair<std::string_view, std::string_view> kBundleSources[] = {
    {"health.json", "/health"},
    {"status.json", "/status"},
    {"metrics.txt", "/metrics/prometheus"},
    {"metrics-history.json", "/api/v1/analytics/system-metrics"},
    {"settings.json", "/api/v1/system/settings"},
    {"members.json", "/api/v1/raft/members"},
    {"placement.json", "/api/v1/system/raft/placement"},
    {"cluster-advice.json", "/api/v1/raft/advice"},
    {"advice.json", "/api/v1/advice?limit=1000"},
    {"queues.json", "/api/v1/resources/summary"},
    {"lake.json", "/api/v1/lake"}};

using BundleFiles = std::vector<std::pair<std::string_view, std::string>>;

// A consumer's error may quote the payload.
std::string advice_without_errors(JsonView list) {
  std::vector<std::string> rows;
  for (const JsonView row : list["advice"].elements()) {
    JsonObject kept;
    for (const auto& [name, value] : row.fields())
      if (name != "error") kept.raw(name, value.json());
    rows.push_back(kept.str());
  }
  return json_array(rows);
}

// Never replaces a file, and leaves none after an error.
Outcome write_bundle(const std::string& path, const BundleFiles& files, std::int64_t now_s) {
  const int fd = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0)
    return {Exit::user, fmt::format("cannot create {}: {}", path, std::generic_category().message(errno))};
  const std::unique_ptr<archive, int (*)(archive*)> tar(archive_write_new(), archive_write_free);
  const std::unique_ptr<archive_entry, void (*)(archive_entry*)> entry(archive_entry_new(),
                                                                       archive_entry_free);
  archive_entry_set_mode(entry.get(), AE_IFREG | 0600);
  archive_entry_set_mtime(entry.get(), now_s, 0);
  bool ok = archive_write_set_format_pax_restricted(tar.get()) == ARCHIVE_OK &&
            archive_write_add_filter_gzip(tar.get()) == ARCHIVE_OK &&
            archive_write_open_fd(tar.get(), fd) == ARCHIVE_OK;
  for (const auto& [name, text] : files) {
    archive_entry_set_pathname(entry.get(), fmt::format("queen-debug/{}", name).c_str());
    archive_entry_set_size(entry.get(), std::ssize(text));
    ok = ok && archive_write_header(tar.get(), entry.get()) == ARCHIVE_OK &&
         archive_write_data(tar.get(), text.data(), text.size()) == std::ssize(text);
  }
  ok = archive_write_close(tar.get()) == ARCHIVE_OK && ok;
  if (::close(fd) == 0 && ok) return {};
  const int error = ok ? errno : archive_errno(tar.get());
  ::unlink(path.c_str());
  return {Exit::user, fmt::format("cannot write {}: {}", path, std::generic_category().message(error))};
}

Outcome collect_bundle(Invocation& in) {
  const std::int64_t now_us = SystemClock().wall_us();
  BundleFiles files;
  std::string missing;
  bool placed = false;
  for (const auto& [name, path] : kBundleSources) {
    if (name == "placement.json" && !placed) continue;
    auto response = in.send({.path = std::string(path), .retry = Retry::throttled, .timeout_ms = 10'000});
    if (!response && (files.empty() || response.error().exit == Exit::interrupted)) return response.error();
    // An unhealthy node explains itself in a 503.
    if (response && (response->ok() || path == "/health")) {
      if (name == "members.json") placed = JsonView(response->body)["placement"].is_true();
      files.emplace_back(name, name == "advice.json" ? advice_without_errors(JsonView(response->body))
                                                     : std::move(response->body));
      continue;
    }
    const std::string reason = to_valid_utf8((response ? failure_of(*response) : response.error()).message);
    in.out().note(fmt::format("warning: {} is left out: {}", name, reason));
    add_field(missing, name, json_string(reason));
  }
  const std::string file = in.text("FILE").value_or(fmt::format("queen-debug-{}.tar.gz", now_us / kSecondUs));
  std::string summary =
      JsonObject().text("createdAt", iso_micros(now_us)).text("queenctl", QUEEN_VERSION).str();
  add_field(summary, "missing", missing.empty() ? "{}" : missing);
  files.emplace_back("bundle.json", summary);
  if (Outcome written = write_bundle(file, files, now_us / kSecondUs); !written.ok()) return written;
  add_field(summary, "file", json_string(to_valid_utf8(file)));
  in.out().result(summary, "Wrote " + file);
  return {};
}

}  // namespace

Group debug_commands() {
  return {.name = "debug",
          .summary = "Collect diagnostics",
          .commands = {
              {.name = "bundle",
               .summary = "Save a node's status, metrics, settings and advice for a bug report",
               .options = {{"[FILE]", Type::file, "A new .tar.gz file; queen-debug-TIME.tar.gz if absent"}},
               .examples = {"queenctl debug bundle node1.tar.gz"},
               .run = collect_bundle,
               .details = "It has no secrets, payloads or errors of consumers. It names hosts, buckets, "
                          "queues, groups and some\n"
                          "partitions. The settings need the admin role. What cannot be read is left out "
                          "with a warning."}}};
}

}  // namespace queen::cli
