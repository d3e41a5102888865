// The steps of a push after its checks, which push.cc and push_merger.cc share.
#pragma once

#include "api/messages.h"

namespace queen::api::push_routes {

// These store a push that has passed every check, and respond.
void store_alone(std::shared_ptr<Request> request, PushBody body);
// Requires is_mergeable().
void store_merged(std::shared_ptr<Request> request, PushBody&& body);

// Returns whether the push is small, and for one partition.
bool is_mergeable(const Request& request, const PushBody& body);

// The items of one request, and where their results are.
struct StoredItems {
  std::span<const broker::PushItem> items;
  std::span<const broker::PushItemRef> places;
  const broker::PushResponse& results;
};
http::Response render_push(Request& request, const StoredItems& stored, bool counts_only);

}  // namespace queen::api::push_routes
