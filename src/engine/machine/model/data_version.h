// The data version says which effects, rows and messages may be in use (docs/formats/entry.md). A cluster
// uses the highest version that all members read.
#pragma once

#include <cstdint>
#include <string_view>

namespace queen::machine {

// This build opens directories, snapshots and backups from kDataVersionMin, which is that of release 0.1, to
// kDataVersion. An entry carries the lowest version that has its effects, so entries of any version occur.
inline constexpr std::uint32_t kDataVersionMin = 12;
inline constexpr std::uint32_t kDataVersion = 17;

// Each constant below is the data version from which the features in its comment may be used.

// DeleteRecords takes several steps and reads the sizes of evicted appends, and a redriven message keeps the
// copy that its dead letter had.
inline constexpr std::uint32_t kExactRemovalVersion = 13;
// Version 2 of the erasure row, and the erasure of staged records and derived messages.
inline constexpr std::uint32_t kErasureRow2Version = 13;
// Stored record batches, compaction, retention by size and count, and the index of record times.
inline constexpr std::uint32_t kKafkaStorageVersion = 14;
// Limits on deliveries, on the backlog and on dead letters, priorities, and held partitions.
inline constexpr std::uint32_t kPacedDeliveryVersion = 15;
// Access rules, and API keys with grants. An older node would ignore them, and allow too much.
inline constexpr std::uint32_t kAccessRulesVersion = 16;
// The sink decodes values with a schema registry. An older node could neither redo nor read such a window.
inline constexpr std::uint32_t kSchemaDecodingVersion = 16;
// The outcome of a pop says that a ready set is being built.
inline constexpr std::uint32_t kSteppedIndexVersion = 16;
// A forwarded KV command says whether the broker has made it.
inline constexpr std::uint32_t kKvWriterVersion = 17;
// The planner requests the message copies that an ack's dead letters need. An older leader expects the broker
// to send them with the ack.
inline constexpr std::uint32_t kRequestedCopiesVersion = 17;
// Different keys of a keyed topic always get different partitions. An older leader would write some keys to
// the wrong partition.
inline constexpr std::uint32_t kDistinctKeyNamesVersion = 17;
// Each sender has its own sequence numbers under a producer id.
inline constexpr std::uint32_t kSenderSequencesVersion = 17;
// An ephemeral partition that moves says which of its groups read every partition.
inline constexpr std::uint32_t kGroupScopesVersion = 17;
// Grants on labels. An older node would take a list of grants that includes one to allow nothing.
inline constexpr std::uint32_t kLabelGrantsVersion = 17;

// Ends every error about data that is older than kDataVersionMin.
inline constexpr std::string_view kOldDataAdvice =
    "upgrade it with release 0.1 first: run that on every node, and stop it cleanly once /health shows "
    "clusterVersion 12";

}  // namespace queen::machine
