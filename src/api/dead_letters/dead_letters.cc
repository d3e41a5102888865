// Listing, purging and deleting dead letters. Replay is in replay.cc.
#include "api/dead_letters/dead_letters.h"

#include "api/admin/analytics.h"
#include "api/common/names.h"
#include "api/common/page.h"
#include "api/common/submit.h"
#include "api/queues/resources.h"
#include "json/writer.h"

namespace queen::api {
namespace {

void write_dead_letter(JsonWriter& out, const broker::DeadLetter& dead_letter) {
  const store::DeadLetterRow& row = dead_letter.row;
  out.open('{').name("id").uuid(dead_letter.id).name("queue").text(dead_letter.queue).name("partition");
  out.text_or_null(dead_letter.partition);
  out.name("partitionId").digits(row.pid.value).name("createdAt").instant(row.failed_at);
  out.name("consumerGroup").text(row.group).name("offset").number(row.offset).name("messageId");
  if (row.message_id) {
    out.uuid(*row.message_id);
  } else {
    out.null();
  }
  const std::string_view payload = dead_letter.key_error ? std::string_view("null") : row.payload;
  if (dead_letter.key_error) out.name("payloadAvailable").boolean(false);
  out.name("transactionId").text(row.transaction_id).name("data").raw(payload);
  out.name("payload").raw(payload).name("errorMessage").text(row.error);
  out.name("retryCount").number(row.retry_count).name("failedAt").instant(row.failed_at).close('}');
}

http::Response queue_required() {
  return json_response(400, R"({"success":false,"error":"queue is required",)"
                            R"("message":"set the queue parameter to the queue to purge"})");
}

std::string render_purged(std::string_view queue, const std::optional<std::string>& group,
                          std::uint64_t removed) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(true).name("queue").text(queue).name("consumerGroup");
  out.text_or_null(group);
  out.name("deleted").number(removed).close('}');
  return text;
}

// `partition` and `transaction_id` come from the request path and may not be valid UTF-8.
http::Response render_deleted(std::string_view partition, std::string_view transaction_id,
                              std::uint64_t removed) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(removed > 0).name("partitionId").text(to_valid_utf8(partition));
  out.name("transactionId").text(to_valid_utf8(transaction_id));
  if (removed > 0) {
    out.name("deleted").number(removed).close('}');
    return json_response(200, std::move(text));
  }
  out.name("error").text("Message not found");
  out.name("message").text("the message has no dead letter; only dead letters can be deleted").close('}');
  return json_response(404, std::move(text));
}

// Removes dead letters and responds with `render(count)`. Submits no command if there are none.
template <class Render>
void remove_dead_letters(const SharedContext& context, Inbound inbound, machine::DeadLetterDeleteCommand body,
                         Render render) {
  if (body.ids.empty()) return inbound.reply->send(render(0));
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(context->clock.wall_us(), context->random),
                           std::move(body)};
  submit_command<machine::DeadLetterDeleteOutcome>(
      context, std::move(inbound.reply), context->settings.default_timeout_ms, std::move(command),
      [&broker = context->broker](machine::Command deletion, auto done) {
        broker.writes().submit(std::move(deletion), std::move(done));
      },
      [render = std::move(render)](const machine::DeadLetterDeleteOutcome& outcome) {
        return render(outcome.removed);
      },
      request_error_response);
}

}  // namespace

std::string render_dlq_page(const broker::DeadLetterPage& page, const broker::PageRange& range) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("messages").open('[');
  for (const broker::DeadLetter& dead_letter : page.dead_letters) write_dead_letter(out, dead_letter);
  out.close(']');
  write_total(out, page.total, range);
  out.close('}');
  return text;
}

void handle_dlq_list(const SharedContext& context, Inbound inbound) {
  Query query = query_of(inbound.request);
  const broker::PageRange range = page_of(query, 100, *context->settings.responses);
  broker::DeadLetterFilter filter{query.non_empty("queue"), query.non_empty("consumerGroup"),
                                  query.non_empty("partition"), query.instant("from"), query.instant("to")};
  if (filter.to_us) *filter.to_us += kMsUs - 1;  // includes that whole millisecond
  if (auto signature = query.non_empty("signature"))
    filter.error = [wanted = *std::move(signature)](std::string_view error) {
      return error_signature(error) == wanted;
    };
  if (!query.error().empty()) return inbound.reply->send(query_error_response(query.error()));
  respond_on_admin_thread(context, std::move(inbound.reply),
                          [context, tenant = std::move(inbound.tenant), filter = std::move(filter), range] {
                            const auto page =
                                context->broker.admin().dead_letters().page(tenant, filter, range);
                            for (const broker::DeadLetter& one : page.dead_letters)
                              if (one.key_error && filter.queue)
                                return request_error_response(*one.key_error);
                            return json_response(200, render_dlq_page(page, range));
                          });
}

void handle_dlq_purge(const SharedContext& context, Inbound inbound) {
  const Query query = query_of(inbound.request);
  auto queue = query.non_empty("queue");
  auto group = query.non_empty("consumerGroup");
  if (!queue) return inbound.reply->send(queue_required());
  if (!is_utf8(*queue) || !is_utf8(group.value_or("")))
    return inbound.reply->send(request_error_response(bad_request("queue and consumerGroup must be UTF-8")));
  context->broker.admin().post(
      [context, inbound = std::move(inbound), queue = *std::move(queue), group = std::move(group)]() mutable {
        auto ids = context->broker.admin().dead_letters().of_queue(inbound.tenant, queue, group);
        remove_dead_letters(context, std::move(inbound), {queue, std::move(ids)},
                            [queue, group](std::uint64_t removed) {
                              return json_response(200, render_purged(queue, group, removed));
                            });
      });
}

void handle_message_delete(const SharedContext& context, Inbound inbound) {
  context->broker.admin().post([context, inbound = std::move(inbound)]() mutable {
    const std::string partition = inbound.request.params.at(0);
    const std::string transaction_id = inbound.request.params.at(1);
    auto found = context->broker.admin().dead_letters().of_message(inbound.tenant, partition, transaction_id);
    machine::DeadLetterDeleteCommand body;
    if (found) body = {std::move(found->queue), std::move(found->ids)};
    remove_dead_letters(context, std::move(inbound), std::move(body),
                        [partition, transaction_id](std::uint64_t removed) {
                          return render_deleted(partition, transaction_id, removed);
                        });
  });
}

}  // namespace queen::api
