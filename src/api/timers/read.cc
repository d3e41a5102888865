// Timer reads: peek, list and count. They see every write acknowledged before the request.

#include "api/common/names.h"
#include "api/common/page.h"
#include "api/timers/timers.h"
#include "broker/query/payload_decryptor.h"

namespace queen::api {
namespace {

constexpr std::int64_t kPageDefault = 100, kPageMax = 1000;
constexpr std::size_t kPrefixBytesMax = 128;

TimerError bad_timer_query(std::string reason, std::string detail) {
  return {TimerError::Kind::shape, 400, "timers_bad_request", std::move(reason), std::move(detail)};
}

enum class ScanSize : bool { bounded, whole };
// Waits for a read barrier, then responds with `read(reads)`. Unbounded scans run on an admin thread.
template <class Read>
void respond_after_barrier(const SharedContext& context, std::unique_ptr<Reply> reply, ScanSize scan,
                           Read read) {
  auto pending = std::make_shared<Pending>(context->deadlines, std::move(reply));
  pending->set_deadline(context->deadline_us(context->settings.default_timeout_ms), [pending] {
    pending->respond(timer_request_error_response({"timeout", "the deadline passed"}));
  });
  context->broker.queries().barrier([context, pending, scan, read = std::move(read)](auto barrier) mutable {
    if (!barrier) return void(pending->respond(timer_request_error_response(barrier.error())));
    auto work = [context, pending, read = std::move(read)]() mutable {
      pending->respond(read(broker::TimerReads(context->broker.queries().state())));
    };
    if (scan == ScanSize::whole) return context->broker.admin().post(std::move(work));
    context->broker.queries().post(std::move(work));
  });
}

enum class Payload : bool { omitted, included };
void write_timer(JsonWriter& out, std::string_view queue, const broker::TimerView& timer, Payload payload) {
  const store::TimerRow& row = timer.row;
  if (payload == Payload::included) out.name("found").boolean(true);
  out.name("queue").text(queue).name("timerKey").text(timer.key).name("partition").text(row.partition);
  out.name("deliverAt").instant(row.deliver_at).name("txn").text(row.transaction_id);
  out.name("messageId").uuid(row.message_id);
  if (payload == Payload::included) out.name("payload").text(base64(row.payload));
  out.name("payloadZstd").boolean(false).name("encrypted").boolean(row.encrypted).name("producerSub");
  out.text_or_null(row.producer_sub);
  out.name("attempts").number(row.attempts).name("lastError");
  out.text_or_null(row.last_error);
  out.name("claimed").boolean(false).name("createdAt").instant(row.created);
  out.name("updatedAt").instant(row.updated);
}

// In a peek, `encrypted` describes the returned payload. It stays true if decryption is impossible for good.
std::optional<broker::RequestError> decrypt_timer(const SharedContext& context, std::string_view tenant,
                                                  store::TimerRow& row) {
  if (!row.encrypted) return std::nullopt;
  const broker::PayloadDecryptor decryptor(context->settings.cipher,
                                           context->broker.queries().state().rows());
  auto text = decryptor.decrypt(tenant, row.payload);
  if (!text) return std::move(text).error();
  row.encrypted = *text == row.payload || *text == json_string(row.payload);
  if (!row.encrypted) row.payload = *std::move(text);
  return std::nullopt;
}

void count(const SharedContext& context, Inbound inbound, std::string queue) {
  const auto reject = [&inbound](std::string reason, std::string detail) {
    inbound.reply->send(timer_error_response(bad_timer_query(std::move(reason), std::move(detail))));
  };
  const http::Request& request = inbound.request;
  if (request.query_value("after") || request.query_value("limit"))
    return reject("timers_count_page_parameters", "mode=count does not accept after or limit");
  const std::string prefix = request.query_value("prefix").value_or("");
  if (prefix.empty()) return reject("timers_count_prefix_required", "mode=count requires a non-empty prefix");
  if (prefix.find('\0') != std::string::npos || !is_utf8(prefix))
    return reject("timers_count_prefix_invalid", "the prefix must be UTF-8 without NUL");
  if (prefix.size() > kPrefixBytesMax)
    return reject("timers_count_prefix_too_long",
                  fmt::format("a prefix must be at most {} bytes", kPrefixBytesMax));
  respond_after_barrier(context, std::move(inbound.reply), ScanSize::whole,
                        [tenant = std::move(inbound.tenant), queue = std::move(queue),
                         prefix](const broker::TimerReads& reads) {
                          std::string text;
                          JsonWriter out(text);
                          out.open('{').name("queue").text(queue).name("prefix").text(prefix);
                          out.name("count").number(reads.count(tenant, queue, prefix)).close('}');
                          return json_response(200, std::move(text));
                        });
}

}  // namespace

std::optional<TimerError> check_timer_path(std::string_view tenant, std::string_view queue,
                                           std::string_view key) {
  if (queue.empty()) return bad_timer_query("timers_queue_required", "queue must not be empty");
  if (key.empty()) return bad_timer_query("timerKey must not be empty", {});
  if (!is_utf8(queue) || !is_utf8(key)) return bad_timer_query("queue and timerKey must be UTF-8", {});
  return check_timer_name(tenant, queue, key);
}

std::string render_peek(std::string_view queue, std::string_view key,
                        const std::optional<broker::TimerView>& timer) {
  std::string text;
  JsonWriter out(text);
  out.open('{');
  if (timer) {
    write_timer(out, queue, *timer, Payload::included);
  } else {
    out.name("found").boolean(false).name("queue").text(queue).name("timerKey").text(key);
  }
  out.close('}');
  return text;
}

std::string render_timer_page(std::string_view queue, const broker::TimerPage& page) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("rows").open('[');
  for (const broker::TimerView& timer : page.timers) {
    out.open('{');
    write_timer(out, queue, timer, Payload::omitted);
    out.close('}');
  }
  out.close(']').name("truncated").boolean(page.truncated).name("nextAfter");
  out.text_or_null(page.truncated ? std::optional(page.timers.back().key) : std::nullopt);
  out.close('}');
  return text;
}

void handle_timer_peek(const SharedContext& context, Inbound inbound) {
  std::string queue = inbound.request.params.at(0), key = inbound.request.params.at(1);
  if (auto error = check_timer_path(inbound.tenant, queue, key))
    return inbound.reply->send(timer_error_response(*error));
  respond_after_barrier(context, std::move(inbound.reply), ScanSize::bounded,
                        [context, tenant = std::move(inbound.tenant), queue = std::move(queue),
                         key = std::move(key)](const broker::TimerReads& reads) {
                          auto timer = reads.peek(tenant, queue, key);
                          if (auto error = timer ? decrypt_timer(context, tenant, timer->row) : std::nullopt)
                            return timer_request_error_response(*error);
                          return json_response(200, render_peek(queue, key, timer));
                        });
}

void handle_timer_list(const SharedContext& context, Inbound inbound) {
  std::string queue = inbound.request.params.at(0);
  std::string after = inbound.request.query_value("after").value_or("");
  if (auto error = check_timer_path(inbound.tenant, queue, "k"))
    return inbound.reply->send(timer_error_response(*error));
  const auto mode = inbound.request.query_value("mode");
  if (mode == "count") return count(context, std::move(inbound), std::move(queue));
  if (mode)
    return inbound.reply->send(
        timer_error_response(bad_timer_query("timers_read_mode_unknown", "mode must be count")));
  Query query = query_of(inbound.request);
  const auto limit = static_cast<std::size_t>(
      std::clamp<std::int64_t>(query.integer("limit").value_or(kPageDefault), 1, kPageMax));
  IgnoredInput ignored;
  if (!query.error().empty()) ignored.add("query", "limit");
  if (query.non_empty("prefix")) ignored.add("query", "prefix");  // applies only to mode=count
  report_ignored(*context, inbound.request, inbound.reply, ignored);
  respond_after_barrier(context, std::move(inbound.reply), ScanSize::bounded,
                        [tenant = std::move(inbound.tenant), queue = std::move(queue),
                         after = std::move(after), limit](const broker::TimerReads& reads) {
                          return json_response(
                              200, render_timer_page(queue, reads.page(tenant, queue, after, limit)));
                        });
}

}  // namespace queen::api
