// What this module's handlers share: a tenant's sink, its KV documents (docs/formats/bucket.md) and its
// bucket.
#pragma once

#include "api/visibility.h"
#include "catalog/object_reader.h"
#include "sink/sink.h"
#include "sink_format/documents.h"

namespace queen::catalog {

using api::Instant, api::Omitted, api::Reply, api::Request, api::field, api::route;

inline constexpr api::Touches kManagesQueue = api::in_path(api::Action::manage);

// The Iceberg namespace of the history tables. It holds one for each queue; see Lake::table_name().
inline constexpr std::string_view kNamespace = "queen";
inline constexpr std::string_view kTableNameSeparator = "__";

struct CommitPointer {
  sink::Committed committed;
  // When the queue's first window was committed. It changes if the pointer is deleted and the window numbers
  // start again.
  std::int64_t created_us = 0;
};

// The current metadata file of an Iceberg table.
struct TableMetadata {
  std::string location, key;
  std::int64_t created_us = 0;  // of the table
};

inline double seconds_of(std::int64_t us) {
  return static_cast<double>(us) / 1e6;
}

// Reads a KV document of the tenant's sinks, whether or not one runs.
std::optional<store::KvRow> find_document(const Request& request, const std::string& key);

// The lake of a request's tenant. Documents come from this node's store, so they are current only after a
// read barrier.
class Lake {
 public:
  // Errors: lake_not_configured; lake_unavailable, until this node has loaded the settings of the sinks.
  static RequestResult<Lake> of(const Request& request);
  // These need no leader. Both are empty without a sink, and the second also if its settings are invalid.
  static std::optional<sink::SinkStatus> sink_status(const Request& request);
  static std::optional<Lake> if_loaded(const Request& request);

  const sink::UnitSettings& settings() const { return lake_->settings(); }
  bool has_tables() const { return settings().table == sink::TableFormat::iceberg; }
  sink::LakePath path(const std::string& queue) const { return lake_->path(queue); }
  // Requires a registry in the settings.
  sink::TenantSchemas& schemas() const { return lake_->schemas(); }

  // Sets `read.lake` and calls ObjectReader::read(). It may continue on a thread of the S3 client, which
  // cannot destroy itself, so this object releases the lake and must not be used again. Errors:
  // lake_unavailable.
  Task<RequestResult<std::vector<ObjectReader::Object>>> download(ObjectReader::Read read) &&;

  std::optional<store::KvRow> find(const std::string& key) const { return find_document(request_, key); }
  // Returns nullopt before the queue's first commit. Errors: corrupt.
  Result<std::optional<CommitPointer>> pointer(const std::string& queue) const;
  // Returns the pointer with its tree of columns, if it has one; or an empty pointer. Errors: corrupt (the
  // tree).
  Result<sink::Committed> pointer_with_columns(const std::string& queue) const;

  // Returns the queue's name, or distinct_table_name() if an older table's differs from it only in case.
  // DuckDB would take the two for one table.
  std::string table_name(const std::string& queue) const;
  static std::string distinct_table_name(const std::string& queue);
  // Returns table_name() for those of `queues` whose own name it is not. `queues` are committed_queues().
  std::map<std::string, std::string> other_table_names(std::span<const std::string> queues) const;

  // The following methods scan the store, so call them on an admin thread.

  // Returns the names of the tenant's queues.
  std::vector<std::string> live_queues() const;
  // Returns the queues that have a commit pointer, in byte order. That includes deleted queues, unless the
  // name is so long that the pointer's key holds only its hash.
  std::vector<std::string> committed_queues() const;
  // See sink::LossCounts::unacknowledged().
  std::map<std::string, std::uint64_t> unacknowledged_losses(sink::Loss kind) const;

 private:
  Lake(const Request& request, std::shared_ptr<sink::TenantLake> lake)
      : request_(request), lake_(std::move(lake)) {}

  const Request& request_;
  std::shared_ptr<sink::TenantLake> lake_;
};

// Only queues that exist or are named in the settings get a document, which bounds their number.
std::optional<RequestError> check_mirrors(const Lake& lake, const std::string& queue);

struct QueueInLog {
  bool exists = false;
  std::int64_t now_us = 0;  // log time
};
QueueInLog find_in_log(const Request& request, const std::string& queue);
// Like check_mirrors(), but it also accepts a deleted queue that has a lake or will get one.
std::optional<RequestError> check_has_lake(Request& request, const Lake& lake, const std::string& queue,
                                           const QueueInLog& log);
// Errors: lake_not_maintained.
std::optional<RequestError> check_maintenance(const Lake& lake);

Task<RequestResult<machine::KvOutcome>> write_documents(Request& request, machine::KvCommand command);

std::vector<api::Route> status_routes();
std::vector<api::Route> queue_routes();
std::vector<api::Route> column_routes();
std::vector<api::Route> maintenance_routes();
std::vector<api::Route> latest_routes();
std::vector<api::Route> iceberg_routes();

// Returns whether `key` names table metadata of the queue. The sink's credentials may read the objects of
// other tenants, so a wrong commit pointer (POST /api/v1/system/kv can write one) must not be followed.
bool is_metadata_key(const sink::LakePath& path, std::string_view key);
// The same for the table whose folder has the key `folder`.
bool is_metadata_key_in(const std::string& folder, std::string_view key);

}  // namespace queen::catalog
