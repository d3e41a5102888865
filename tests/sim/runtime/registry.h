// A simulated schema registry, and Avro values for it. Of their schemas, some are registered from the start,
// some at a time that the seed decides, and one never.
#pragma once

#include "lake/record_reader.h"
#include "schema/registry.h"
#include "sim/runtime/scheduler.h"

namespace queen::sim {

// payload_of() returns avro_payload() for a transaction id that contains this.
inline constexpr std::string_view kAvroMark = "*avro";
Bytes avro_payload(std::string_view transaction_id, std::string_view padding);

// Returns whether a row has exactly the JSON of its Avro value, or none.
bool has_right_json(const lake::ReadRecord& row);
// Returns whether it has none, although its schema has always been registered.
bool lacks_json(const lake::ReadRecord& row);

// Creates a client for one boot of a node. All clients with one seed see the same outages and registrations.
std::unique_ptr<schema::Registry> make_registry_client(Scheduler& scheduler, Executor& network,
                                                       std::uint64_t seed, std::shared_ptr<const bool> alive);

}  // namespace queen::sim
