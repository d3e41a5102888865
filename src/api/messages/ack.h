// POST /api/v1/ack and /api/v1/ack/batch: both take both bodies.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "json/reader.h"

namespace queen::api {

// The status of any kind of ack, in any case. An empty one is `completed`. Errors: bad_body.
broker::RequestResult<machine::AckStatus> parse_ack_status(std::string_view text);
// One acknowledgment, also of a transaction. Errors: bad_body.
broker::RequestResult<machine::AckItem> parse_ack_item(const JsonFields& fields);
void mint_dead_letter_ids(machine::AckCommand& command, std::int64_t wall_us, Random& random);

struct AckRequest {
  machine::AckCommand command;  // without the minted dead letter ids
  bool counts_only = false;     // the response has totals instead of one result for each item
  IgnoredInput ignored{};
};
// Errors: bad_body.
broker::RequestResult<AckRequest> parse_ack(std::string_view body);
// `transaction_ids`: of the items, in request order.
std::string render_ack(const std::vector<std::string>& transaction_ids, const machine::AckOutcome& outcome);

void handle_ack(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
