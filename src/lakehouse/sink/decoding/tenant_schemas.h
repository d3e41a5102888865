// The schemas of a tenant on one node: its registry, and the decoders of the rows that any node has stored
// (docs/formats/bucket.md, "Schemas"). Rows never change and their total size is limited, so none is evicted.
//
//   const auto lake = sinks.lake(tenant);
//   if (lake && lake->settings().decodes(queue)) decoder = lake->schemas().find(state, tenant, id);
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "base/clock.h"
#include "base/mutex.h"
#include "schema/decoder.h"
#include "schema/registry.h"

namespace queen::query {
class StateReads;
}

namespace queen::sink {

struct StoredSchema {
  std::uint32_t row = 0;                           // from 1, in the order in which they were stored
  std::shared_ptr<const schema::Decoder> decoder;  // null if the row is damaged
};
using StoredSchemas = std::map<schema::SchemaId, StoredSchema>;

// `source` is a TenantSchemas::source().
std::string schema_prefix(std::string_view source);
std::string schema_key(std::string_view source, schema::SchemaId id);
std::string encode_schema_row(std::uint32_t row, const schema::Document& document);

// Thread-safe.
class TenantSchemas {
 public:
  // `registry` is the client of `url`. A sink without one still needs stored rows for a redo.
  explicit TenantSchemas(Clock& clock, std::string_view url = {},
                         std::unique_ptr<schema::Registry> registry = nullptr);

  // Returns a decoder for showing values, or null. It reads this node's store and may compile, so call it off
  // the event loops and without a view of the store. It never waits for the registry: if no window has stored
  // `id`, it starts a lookup, at most 16 in 10 s, and a later call has the result.
  std::shared_ptr<const schema::Decoder> find(const query::StateReads& state, std::string_view tenant,
                                              schema::SchemaId id);

  // Identifies the registry by a hash of its URL. Stored schemas are kept by source, because each registry
  // has its own ids.
  const std::string& source() const { return source_; }
  schema::Registry& registry() { return *registry_; }
  // The rows that add() has been given.
  StoredSchemas compiled(const std::string& source) const;
  // Compiles the value of a row, which may take milliseconds.
  StoredSchema add(const std::string& source, schema::SchemaId id, std::string_view row);

 private:
  std::shared_ptr<const schema::Decoder> preview(schema::SchemaId id);

  Clock& clock_;
  const std::string source_;
  mutable Mutex mutex_;
  std::map<std::string, StoredSchemas> compiled_ GUARDED_BY(mutex_);  // by source
  std::map<schema::SchemaId, std::shared_ptr<const schema::Decoder>> previews_ GUARDED_BY(mutex_);
  std::size_t preview_bytes_ GUARDED_BY(mutex_) = 0;
  std::set<schema::SchemaId> asked_ GUARDED_BY(mutex_);  // for previews, in this period
  std::size_t unanswered_ GUARDED_BY(mutex_) = 0;
  std::int64_t period_end_us_ GUARDED_BY(mutex_) = 0;  // monotonic
  const std::unique_ptr<schema::Registry> registry_;   // last, because its callbacks use the other members
};

}  // namespace queen::sink
