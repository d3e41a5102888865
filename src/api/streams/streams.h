// The streams routes: query registration, state reads, and the cycle, which atomically commits state, sink
// pushes and the source ack. Windows and operators run in the client. Field names are in snake_case, except
// inside `ack` and `push_items`.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "api/messages/push.h"
#include "broker/query/state/streams_reads.h"

namespace queen::api {

// Errors: bad_body, bad_request.
broker::RequestResult<machine::StreamsRegisterCommand> parse_streams_query(std::string_view body);

struct StreamsStateRequest {
  Uuid query_id;
  std::string partition;  // numeric id or UUID
  broker::StreamsStateFilter filter;
  std::optional<std::int64_t> ripe_at_or_before;  // ms since the epoch
};
broker::RequestResult<StreamsStateRequest> parse_streams_state(std::string_view body);

struct StreamsCycleBody {
  std::string partition;
  machine::StreamsCycleCommand command;  // `pid` and `push` are not set yet
  PushBody push;
};
// The result holds views into `body`. Errors: bad_body, bad_request, name_too_long.
broker::RequestResult<StreamsCycleBody> parse_streams_cycle(std::string_view body, std::string_view tenant);

// The caller assigns the lease id. Errors: bad_body, bad_request, name_too_long.
broker::RequestResult<machine::StreamsClaimCommand> parse_streams_claim(std::string_view body);

struct StreamsPartitionsRequest {
  Uuid query_id;
  broker::StreamsPartitionFilter filter;
};
// Errors: bad_body, bad_request.
broker::RequestResult<StreamsPartitionsRequest> parse_streams_partitions(std::string_view body,
                                                                         std::int64_t now_us);

// Returns the tenant's query limit, or nullopt if unlimited. The default tenant is unlimited. Other tenants
// have a limit of 0 unless they have an enabled streams quota.
std::optional<std::uint64_t> streams_queries_max(const broker::StateReads& state, std::string_view tenant);

// The request fields needed to render the response.
struct StreamsRegisterEcho {
  std::string name, config_hash;
};
http::Response render_streams_query(const StreamsRegisterEcho& echo,
                                    const machine::StreamsRegisterOutcome& outcome);
std::string render_streams_state(const StreamsStateRequest& request,
                                 const std::vector<broker::StreamsState>& rows);
struct StreamsCycleEcho {
  Uuid query_id;
  Pid pid;
  PushBody push;
  std::vector<broker::PushItemRef> places;  // one per pushed item
};
http::Response render_streams_cycle(const StreamsCycleEcho& echo,
                                    const machine::StreamsCycleOutcome& outcome);

void handle_streams_query(const SharedContext& context, Inbound inbound);
void handle_streams_state(const SharedContext& context, Inbound inbound);
void handle_streams_partitions(const SharedContext& context, Inbound inbound);
void handle_streams_claim(const SharedContext& context, Inbound inbound);
void handle_streams_cycle(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
