// A queue's table of latest rows, as its KV rows (docs/formats/latest.md) and its owner describe it.
#pragma once

#include <variant>

#include "catalog/lake.h"
#include "catalog/node_report.h"
#include "latest_format/documents.h"

namespace queen::catalog {

// The Iceberg namespace of these tables. Each has the name of its queue's table in kNamespace.
inline constexpr std::string_view kLatestNamespace = "latest";

// A corrupt row counts as absent, as it does for the queue's owner.
struct LatestRows {
  static LatestRows of(const Lake& lake, const std::string& queue);

  // Whether the queue is to have the table. That of a source counts once its owner has begun it.
  bool is_wanted() const;
  bool is_turned_off() const { return request && !request->enabled; }
  // Returns the request, or the one that would keep a source's default table as it is.
  latest::Request request_or_default() const;

  std::string queue;
  std::optional<latest::Request> request = {};
  std::uint64_t request_version = 0;            // of the row; 0 if there is none
  std::optional<latest::Pointer> pointer = {};  // unset while the table is off
};

// Returns the metadata of the published table. Errors: queue_not_mirrored, which says why there is none.
RequestResult<TableMetadata> find_latest_table(const Lake& lake, const LatestRows& rows);

// The kinds of latest::KeyKind that are given by name. A list stands for JSON pointers.
BOOST_DEFINE_FIXED_ENUM_CLASS(NamedKey, std::uint8_t, partition, key, source)
using LatestKey = std::variant<NamedKey, std::vector<std::string>>;

struct LakeLatest {
  static constexpr std::array kFields{
      field("healthy", "False if the table needs an operator, or its last refresh has failed."),
      field("reason", "Why the phase is not `current`, with any remedy."),
      field("complete_through", "The table is the result of all messages before this time."),
      field("interval_seconds", "The expected time between two refreshes."),
      field("keyless", "The messages that are left out because they lack the key."),
      field("metadata", "The location of the Iceberg metadata; null while nothing is published.")};
  sink::LatestPhase phase = sink::LatestPhase::building;
  bool healthy = true;
  std::optional<std::string> reason = {};
  LatestKey key = NamedKey::source;
  std::optional<Instant> complete_through = {};
  std::optional<double> lag_seconds = {};
  double interval_seconds = 0;
  std::uint64_t rows = 0, files = 0, bytes = 0, keyless = 0;
  std::optional<std::string> metadata = {};
};
BOOST_DESCRIBE_STRUCT(LakeLatest, (),
                      (phase, healthy, reason, key, complete_through, lag_seconds, interval_seconds, rows,
                       files, bytes, keyless, metadata))

// Returns nullopt if the queue has no such table. `report` is that of the queue's owner, if there is one.
std::optional<LakeLatest> describe_latest(const Request& request, const Lake& lake, const LatestRows& rows,
                                          const std::optional<LatestReport>& report);

// Asks the nodes, and continues on an admin thread. Errors: overloaded.
Task<RequestResult<std::optional<LatestReport>>> gather_latest_report(Request& request, std::string queue);

// Returns the writes with which the table accepts that messages are missing, or none if the queue has no such
// table. They fail the batch if another request has come between.
std::vector<machine::KvOp> acknowledge_latest(const Request& request, const Lake& lake,
                                              const std::string& queue);

}  // namespace queen::catalog
