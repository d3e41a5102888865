// The requests and responses of the AWS Glue Data Catalog for one Iceberg table; no I/O. Source:
// https://docs.aws.amazon.com/glue/latest/webapi/, and the table parameters of Iceberg's GlueCatalog.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "s3/http_client.h"
#include "sink/format/documents.h"

namespace queen::sink {

// Returns at most 255 characters of a-z 0-9 _, as Iceberg's GlueCatalog requires. Two queues can get the same
// name.
std::string glue_table_name(std::string_view queue);

// What GetTable has found.
struct GlueEntry {
  std::string metadata;  // location
  std::string version;
  bool ours = false;  // Queen created it for this table, and it still points there
};

struct GlueTable {
  std::string database, name;
  std::string location;  // of the Iceberg table

  // The body of GetTable and DeleteTable.
  std::string encode_name() const;
  // The body of UpdateTable, which Glue refuses if the entry has changed since it was `found`. If no entry
  // was found, the body of CreateTable.
  std::string encode_input(const Committed& pointer, const std::optional<GlueEntry>& found) const;
  // Parses the untrusted response of GetTable. Errors: corrupt.
  Result<GlueEntry> parse_entry(std::string_view json) const;
};

// Describes a reply whose status is not 200, and quotes only its error code. Returns not_found if the table
// or the database is missing, otherwise unavailable.
Error glue_error(std::string_view action, const s3::HttpReply& reply);

}  // namespace queen::sink
