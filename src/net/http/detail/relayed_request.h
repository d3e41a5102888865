// Serves a request that has no connection here, because another node has received it.
#pragma once

#include "http/detail/worker.h"

namespace queen::http::detail {

// See Server::serve_relayed().
void serve_relayed(std::shared_ptr<Worker> worker, Request request, std::stop_token cancelled,
                   UniqueFunction<void(Response)> done);

}  // namespace queen::http::detail
