// Lists a map of objects as S3 does, in pages that may be short or empty, through the product's paging.
#pragma once

#include <algorithm>
#include <cstddef>
#include <functional>
#include <string>

#include "s3/paging.h"

namespace queen::s3 {

// `page_keys` returns the most keys that the next page has; it must not return 0 for ever.
template <class Objects>
Listing list_in_pages(const Objects& objects, const std::string& prefix, const std::string& start_after,
                      std::size_t keys_max, const std::function<std::size_t()>& page_keys) {
  auto at = start_after < prefix ? objects.lower_bound(prefix) : objects.upper_bound(start_after);
  const auto has_more = [&] { return at != objects.end() && at->first.starts_with(prefix); };

  const auto request = [&](const std::string& token) {
    Page page{.listing = {}, .continuation_token = token + "+"};
    const std::size_t size = std::min(keys_max, page_keys());
    for (; has_more() && page.listing.keys.size() < size; ++at) page.listing.keys.push_back(at->first);
    // A store that has only passed delete markers does not know whether a key follows.
    page.listing.truncated = has_more() || size == 0;
    return page;
  };
  return follow_pages(prefix, request).value();
}

}  // namespace queen::s3
