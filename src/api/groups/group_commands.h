// Routes that modify a consumer group: seek, set the subscription and delete.
#pragma once

#include <string>
#include <string_view>

#include "api/common/context.h"

namespace queen::api {

// Returns the seek target in microseconds since the epoch, or nullopt for the end of the partition. Errors:
// bad_body, bad_request.
broker::RequestResult<std::optional<std::int64_t>> parse_seek(std::string_view body);
std::string render_seek(const machine::SeekCommand& seek, const machine::SeekOutcome& outcome);

struct SubscriptionBody {
  std::int64_t from_us = 0;
  std::string as_sent;
};
// Errors: bad_body, bad_request.
broker::RequestResult<SubscriptionBody> parse_subscription(std::string_view body);

std::string render_group_deleted(const broker::GroupDeletion& deletion, const broker::GroupDeleted& deleted);

void handle_seek_queue(const SharedContext& context, Inbound inbound);
void handle_seek_partition(const SharedContext& context, Inbound inbound);
void handle_subscription(const SharedContext& context, Inbound inbound);
void handle_group_delete(const SharedContext& context, Inbound inbound);
void handle_group_delete_queue(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
