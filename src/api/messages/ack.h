// POST /api/v1/ack and /api/v1/ack/batch. Each accepts both the single and the batch form.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "json/reader.h"

namespace queen::api {

// Parses an ack status, ignoring case. An empty string means `completed`. Errors: bad_body.
broker::RequestResult<machine::AckStatus> parse_ack_status(std::string_view text);
// Parses one acknowledgment of an ack request or a transaction. Errors: bad_body.
broker::RequestResult<machine::AckItem> parse_ack_item(const JsonFields& fields);
void assign_dead_letter_ids(machine::AckCommand& command, std::int64_t wall_us, Random& random);

struct AckRequest {
  machine::AckCommand command;  // dead-letter ids are not assigned yet
  bool counts_only = false;     // the response has totals instead of one result for each item
  IgnoredInput ignored{};
};
// Errors: bad_body, bad_request (a misspelled field).
broker::RequestResult<AckRequest> parse_ack(std::string_view body);
// `transaction_ids` has one id per item, in request order.
std::string render_ack(const std::vector<std::string>& transaction_ids, const machine::AckOutcome& outcome);

void handle_ack(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
