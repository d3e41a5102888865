// Acknowledges messages in the form in which a pop returns them.
#pragma once

#include <string>

#include "cli/framework/http_client.h"
#include "cli/framework/json_view.h"

namespace queen::cli {

struct AckBatch {
  std::string group = {};  // empty: queue mode
  std::string status = {}, error = {};
  std::string items = {};
  std::size_t count = 0;

  // Uses the message's transactionId, partitionId and leaseId.
  void add(JsonView message);
  // Sends the batch unless it is empty, and empties it. Errors: Exit::user if any message was not
  // acknowledged.
  Outcome send(HttpClient& client);
};

}  // namespace queen::cli
