// The requests and responses of the AWS Glue Data Catalog for one Iceberg table; no I/O. Source:
// https://docs.aws.amazon.com/glue/latest/webapi/, and the table parameters of Iceberg's GlueCatalog.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "s3/http_client.h"
#include "sink_format/documents.h"

namespace queen::sink {

// Returns the name of a queue's table in Glue: at most 255 characters of a-z 0-9 _, as Iceberg's GlueCatalog
// requires. Two queues can get the same name.
std::string glue_table_name(std::string_view queue);

// The same for the queue's table of latest rows. Its suffix has two underscores, because a queue such as
// `orders.latest` is likely to have the name with one.
std::string glue_latest_table_name(std::string_view queue);

// Query engines take the schema from the metadata file. The columns in Glue are only for people who browse
// the catalog.
struct GlueColumn {
  std::string name, type;
};
std::vector<GlueColumn> glue_columns(const Committed& pointer);
// `metadata` is the untrusted JSON of a table with one schema. Errors: corrupt.
Result<std::vector<GlueColumn>> glue_columns_in(std::string_view metadata);

// What an entry is to say.
struct GlueInput {
  std::string metadata;  // location of the Iceberg metadata file; empty if there is to be no entry
  std::vector<GlueColumn> columns = {};
};

// A table's entry in the AWS Glue catalog, as the request GetTable returns it.
struct GlueEntry {
  std::string metadata;  // location of the Iceberg metadata file that the entry names
  std::string version;
  // Queen created the Glue entry for this table, and it names a file in the table's folder.
  bool ours = false;
};

struct GlueTable {
  std::string database, name;
  std::string location;  // URL of the Iceberg table's folder in the bucket

  // Returns the JSON body of the Glue requests GetTable and DeleteTable.
  std::string encode_name() const;
  // Returns the JSON body of the Glue request UpdateTable, which Glue refuses if the entry has changed since
  // it was read as `found`. If no entry was found, returns the body of CreateTable.
  std::string encode_input(const GlueInput& input, const std::optional<GlueEntry>& found) const;
  // Parses the untrusted response to the Glue request GetTable. Errors: corrupt.
  Result<GlueEntry> parse_entry(std::string_view json) const;
};

// Converts a reply from Glue whose status is not 200 into an error, which quotes only Glue's error code.
// Returns not_found if the table or the database is missing, otherwise unavailable.
Error glue_error(std::string_view action, const s3::HttpReply& reply);

}  // namespace queen::sink
