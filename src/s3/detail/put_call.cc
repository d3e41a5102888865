// put: one request, or a multipart upload of 16 MiB parts in sequence.
//
//   create ─▶ part 1 … part n ─▶ complete ─▶ done
//     ▲          │ NoSuchUpload     │ NoSuchUpload: HEAD, right size = done
//     └──────────┴──────────────────┘ else begin again under a new id
//   any other failure: abort once, then report.
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <string_view>
#include <vector>

#include "base/text.h"
#include "s3/detail/call.h"
#include "s3/detail/retry.h"
#include "s3/detail/xml.h"
#include "s3/digests.h"

namespace queen::s3 {
namespace {

constexpr std::size_t kPartBytes = 16 << 20;
constexpr int kUploadsMax = 3;  // multipart uploads per call

std::string without_quotes(std::string_view etag) {
  if (etag.size() >= 2 && etag.front() == '"' && etag.back() == '"') etag = etag.substr(1, etag.size() - 2);
  return std::string(etag);
}

bool is_md5_hex(std::string_view etag) {
  return etag.size() == 32 &&
         std::all_of(etag.begin(), etag.end(), [](unsigned char c) { return std::isxdigit(c); });
}

// With SSE-KMS or SSE-C, the ETag is not the MD5 of the body.
bool uses_kms_or_customer_key(const HttpResponse& response) {
  return response.header("x-amz-server-side-encryption").starts_with("aws:kms") ||
         !response.header("x-amz-server-side-encryption-aws-kms-key-id").empty() ||
         !response.header("x-amz-server-side-encryption-customer-algorithm").empty();
}

// Returns the number after the last `-` of a multipart ETag, if any.
std::optional<std::uint64_t> etag_part_count(std::string_view etag) {
  const std::size_t dash = etag.rfind('-');
  if (dash == std::string_view::npos || dash + 1 == etag.size()) return std::nullopt;
  std::uint64_t parts = 0;
  const auto [end, bad] = std::from_chars(etag.data() + dash + 1, etag.data() + etag.size(), parts);
  if (bad != std::errc() || end != etag.data() + etag.size()) return std::nullopt;
  return parts;
}

bool is_no_such_upload(const S3Error& error) {
  return error.s3_code == "NoSuchUpload";
}

// A 200 response may contain an error document after whitespace, or no document if the store fails midway.
std::optional<S3Error> check_completion(const RequestInfo& info, const HttpResponse& response) {
  const bool success = response.status >= 200 && response.status <= 299;
  if (!success) return error_of(info, response);
  if (element_text(response.body, "Code") || response.body.find("<Error>") != Bytes::npos) {
    S3Error error = error_of(info, response);
    error.retriable = !is_no_such_upload(error);
    return error;
  }
  if (!element_text(response.body, "ETag")) return body_error(info, response, "the response has no ETag");
  return std::nullopt;
}

class PutCall final : public CallFor<PutDone> {
 public:
  PutCall(CallContext& context, std::string key, std::shared_ptr<const Bytes> body, PutOptions options,
          ObjectStore::Done<PutDone> done)
      : CallFor(context, key, std::move(done)),
        key_(std::move(key)),
        body_(std::move(body)),
        options_(std::move(options)) {}

 private:
  void start() override {
    if (body_->size() > context_.settings.multipart_threshold_bytes) return create_upload();
    put_whole();
  }

  S3Request request_for(Operation operation) const {
    S3Request request;
    request.operation = operation;
    request.key = key_;
    return request;
  }

  void put_whole() {
    S3Request request = request_for(Operation::put);
    request.content_type = options_.content_type;
    request.body_owner = body_;
    request.body = *body_;
    const auto digest = md5_raw(*body_);
    request.content_md5 = base64(digest);
    const auto check = [md5 = hex_lower(digest)](const RequestInfo& info, const HttpResponse& response) {
      auto error = check_status(info, response);
      if (error) return error;
      const std::string etag = lower_ascii(without_quotes(response.header("etag")));
      if (is_md5_hex(etag) && !uses_kms_or_customer_key(response) && etag != md5)
        error = integrity_error(info, response,
                                fmt::format("the store's ETag is {}, the body's MD5 {}", etag, md5));
      return error;
    };
    send(std::move(request), kAttemptsMax, check, [this](Reply reply) {
      if (reply.error) return fail(std::move(*reply.error));
      succeed({without_quotes(reply.response.header("etag"))});
    });
  }

  void create_upload() {
    ++uploads_;
    etags_.clear();
    S3Request request = request_for(Operation::multipart_create);
    request.query = {{"uploads", ""}};
    request.content_type = options_.content_type;
    const auto check = [](const RequestInfo& info, const HttpResponse& response) {
      auto error = check_status(info, response);
      if (!error && element_text(response.body, "UploadId").value_or("").empty())
        error = body_error(info, response, "the response has no UploadId");
      return error;
    };
    send(std::move(request), kAttemptsMax, check, [this](Reply reply) {
      if (reply.error) return fail(std::move(*reply.error));
      upload_id_ = *element_text(reply.response.body, "UploadId");
      send_part();
    });
  }

  std::size_t parts() const { return (body_->size() + kPartBytes - 1) / kPartBytes; }

  // Sends the next part. The last part may be shorter, but is never empty.
  void send_part() {
    if (etags_.size() == parts()) return complete();
    if (!etags_.empty() && options_.between_parts) options_.between_parts();
    S3Request request = request_for(Operation::multipart_part);
    request.query = {{"partNumber", std::to_string(etags_.size() + 1)}, {"uploadId", upload_id_}};
    request.body_owner = body_;
    request.body = BytesView(*body_).substr(etags_.size() * kPartBytes, kPartBytes);
    const auto check = [](const RequestInfo& info, const HttpResponse& response) {
      auto error = check_status(info, response);
      if (!error && response.header("etag").empty())
        error = body_error(info, response, "the response has no ETag");
      return error;
    };
    send(std::move(request), kAttemptsMax, check, [this](Reply reply) {
      if (reply.error) return part_failed(std::move(*reply.error));
      etags_.emplace_back(reply.response.header("etag"));
      send_part();
    });
  }

  void part_failed(S3Error error) {
    if (is_no_such_upload(error)) return restart_upload(std::move(error));
    abort_then_fail(std::move(error));
  }

  // The upload id is gone already, so there is nothing to abort.
  void restart_upload(S3Error error) {
    if (uploads_ < kUploadsMax) return create_upload();
    error.retriable = true;  // a retry gets a new upload id
    fail(std::move(error));
  }

  void complete() {
    std::string list = "<CompleteMultipartUpload>";
    for (std::size_t i = 0; i < etags_.size(); ++i)
      list += fmt::format("<Part><PartNumber>{}</PartNumber><ETag>{}</ETag></Part>", i + 1,
                          encode_references(etags_[i]));
    list += "</CompleteMultipartUpload>";
    S3Request request = request_for(Operation::multipart_complete);
    request.query = {{"uploadId", upload_id_}};
    request.content_type = "application/xml";
    const auto owner = std::make_shared<const Bytes>(std::move(list));
    request.body_owner = owner;
    request.body = *owner;
    send(std::move(request), kAttemptsMax, check_completion,
         [this](Reply reply) { completed(std::move(reply)); });
  }

  void completed(Reply reply) {
    if (reply.error && is_no_such_upload(*reply.error)) return check_if_completed(std::move(*reply.error));
    if (reply.error) return abort_then_fail(std::move(*reply.error));
    const std::string etag = without_quotes(*element_text(reply.response.body, "ETag"));
    const auto etag_parts = etag_part_count(etag);
    if (!etag_parts || *etag_parts == parts()) return succeed({etag});
    const RequestInfo info{context_.settings, Operation::multipart_complete, key_, context_.clock.wall_us()};
    S3Error error = integrity_error(
        info, reply.response, fmt::format("the store's ETag is {}, but {} parts were sent", etag, parts()));
    if (uploads_ < kIntegrityAttemptsMax) return wait_then(uploads_, [this] { create_upload(); });
    error.retriable = false;  // a persistent mismatch must not be retried forever
    abort_then_fail(std::move(error));
  }

  // An earlier completion request may have succeeded even though its response was lost.
  void check_if_completed(S3Error error) {
    const auto check = [](const RequestInfo& info, const HttpResponse& response) {
      return response.status == 404 ? std::nullopt : check_status(info, response);
    };
    send(request_for(Operation::head), kAttemptsMax, check,
         [this, error = std::move(error)](Reply reply) mutable {
           if (reply.error) return fail(std::move(*reply.error));
           if (reply.response.status != 404 && content_length(reply.response) == body_->size())
             return succeed({without_quotes(reply.response.header("etag"))});
           restart_upload(std::move(error));
         });
  }

  // Makes one best-effort attempt, because the store keeps and bills the parts of unfinished uploads.
  void abort_then_fail(S3Error error) {
    S3Request request = request_for(Operation::multipart_abort);
    request.query = {{"uploadId", upload_id_}};
    send(std::move(request), 1, check_status,
         [this, error = std::move(error)](const Reply&) mutable { fail(std::move(error)); });
  }

  const std::string key_;
  const std::shared_ptr<const Bytes> body_;
  PutOptions options_;
  int uploads_ = 0;
  std::string upload_id_;
  std::vector<std::string> etags_;  // one per uploaded part, verbatim
};

}  // namespace

std::shared_ptr<Call> make_put_call(CallContext& context, std::string key, std::shared_ptr<const Bytes> body,
                                    PutOptions options, ObjectStore::Done<PutDone> done) {
  return std::make_shared<PutCall>(context, std::move(key), std::move(body), std::move(options),
                                   std::move(done));
}

}  // namespace queen::s3
