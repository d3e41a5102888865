// Implements ObjectStore::get(), head() and list().
#include <algorithm>
#include <string_view>

#include "s3/detail/call.h"
#include "s3/detail/retry.h"
#include "s3/detail/xml.h"

namespace queen::s3 {
namespace {

constexpr std::uint64_t kListingBytesMax = 8 << 20;  // 1,000 keys of 1,024 characters, escaped

S3Request request_of(Operation operation, std::string key) {
  S3Request request;
  request.operation = operation;
  request.key = std::move(key);
  return request;
}

class GetCall final : public CallFor<std::optional<Bytes>> {
 public:
  GetCall(CallContext& context, std::string key, std::uint64_t bytes_max,
          ObjectStore::Done<std::optional<Bytes>> done)
      : CallFor(context, key, std::move(done)), request_(request_of(Operation::get, std::move(key))) {
    request_.response_bytes_max = bytes_max;
  }

 private:
  void start() override {
    send(std::move(request_), kAttemptsMax, check, [this](Reply reply) {
      if (reply.error) return fail(std::move(*reply.error));
      if (reply.response.status == 404) return succeed(std::nullopt);
      succeed(std::move(reply.response.body));
    });
  }

  // A missing key is a valid result, but a missing bucket is an error.
  static std::optional<S3Error> check(const RequestInfo& info, const HttpResponse& response) {
    if (response.status == 404 && element_text(response.body, "Code") != "NoSuchBucket") return std::nullopt;
    if (response.status == 200 && response.too_large) {
      S3Error error = body_error(info, response, "the object exceeds the size limit");
      error.retriable = false;  // it will not shrink
      return error;
    }
    return check_status(info, response);
  }

  S3Request request_;
};

class HeadCall final : public CallFor<std::optional<std::uint64_t>> {
 public:
  HeadCall(CallContext& context, std::string key, ObjectStore::Done<std::optional<std::uint64_t>> done)
      : CallFor(context, key, std::move(done)), request_(request_of(Operation::head, std::move(key))) {}

 private:
  void start() override {
    send(std::move(request_), kAttemptsMax, check, [this](Reply reply) {
      if (reply.error) return fail(std::move(*reply.error));
      if (reply.response.status == 404) return succeed(std::nullopt);
      succeed(content_length(reply.response));
    });
  }

  static std::optional<S3Error> check(const RequestInfo& info, const HttpResponse& response) {
    if (response.status == 404) return std::nullopt;
    if (auto error = check_status(info, response)) return error;
    if (!content_length(response))
      return body_error(info, response, "the response has no valid Content-Length");
    return std::nullopt;
  }

  S3Request request_;
};

class ListCall final : public CallFor<Listing> {
 public:
  ListCall(CallContext& context, ListRequest params, ObjectStore::Done<Listing> done)
      : CallFor(context, params.prefix, std::move(done)), params_(std::move(params)) {}

 private:
  void start() override {
    S3Request request = request_of(Operation::list, {});
    request.response_bytes_max = kListingBytesMax;
    request.query = {{"list-type", "2"},
                     {"max-keys", std::to_string(std::clamp(params_.max_keys, 1, 1000))},
                     {"prefix", params_.prefix}};
    if (!params_.start_after.empty()) request.query.push_back({"start-after", params_.start_after});
    send(std::move(request), kAttemptsMax, check, [this](Reply reply) {
      if (reply.error) return fail(std::move(*reply.error));
      succeed(read(reply.response.body));
    });
  }

  static std::optional<S3Error> check(const RequestInfo& info, const HttpResponse& response) {
    if (auto error = check_status(info, response)) return error;
    if (response.body.find("<ListBucketResult") == Bytes::npos ||
        response.body.find("</ListBucketResult>") == Bytes::npos)
      return body_error(info, response, "the response is not a ListBucketResult");
    return std::nullopt;
  }

  // Drops keys outside the requested range, which some servers return. If none remains, the listing ends;
  // otherwise the caller would request the same page forever.
  Listing read(const Bytes& xml) {
    Listing listing;
    listing.keys = element_texts(xml, "Key");
    std::erase_if(listing.keys, [this](const std::string& key) {
      return !key.starts_with(params_.prefix) || key <= params_.start_after;
    });
    std::sort(listing.keys.begin(), listing.keys.end());
    listing.truncated = element_text(xml, "IsTruncated") == "true";
    if (listing.truncated && listing.keys.empty()) {
      context_.log.warn(
          "s3_list_stalled",
          {{"bucket", context_.settings.bucket}, {"prefix", params_.prefix}, {"after", params_.start_after}});
      listing.truncated = false;
      listing.stuck = true;
    }
    return listing;
  }

  ListRequest params_;
};

}  // namespace

std::shared_ptr<Call> make_get_call(CallContext& context, std::string key, std::uint64_t bytes_max,
                                    ObjectStore::Done<std::optional<Bytes>> done) {
  return std::make_shared<GetCall>(context, std::move(key), bytes_max, std::move(done));
}

std::shared_ptr<Call> make_head_call(CallContext& context, std::string key,
                                     ObjectStore::Done<std::optional<std::uint64_t>> done) {
  return std::make_shared<HeadCall>(context, std::move(key), std::move(done));
}

std::shared_ptr<Call> make_list_call(CallContext& context, ListRequest request,
                                     ObjectStore::Done<Listing> done) {
  return std::make_shared<ListCall>(context, std::move(request), std::move(done));
}

}  // namespace queen::s3
