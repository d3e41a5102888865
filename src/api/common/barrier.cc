#include "api/common/barrier.h"

namespace queen::api {

void catch_up(const SharedContext& context, std::unique_ptr<Reply> reply,
              UniqueFunction<void(std::unique_ptr<Reply>)> then) {
  if (context->broker.cluster() == nullptr) return then(std::move(reply));
  const auto pending = std::make_shared<Pending>(context->deadlines, std::move(reply));
  pending->set_deadline(context->deadline_us(context->settings.stmt_timeout_ms), [pending] {
    pending->respond(
        error_response("timeout", "the deadline passed before this node had caught up with a leader"));
  });
  context->broker.queries().barrier(
      [context, pending, then = std::move(then)](const broker::RequestResult<void>& result) mutable {
        if (!pending->claim()) return;
        if (!result) return pending->send(request_error_response(result.error()));
        context->broker.queries().post(
            [back = pending->release(), then = std::move(then)]() mutable { then(std::move(back)); });
      });
}

void catch_up_on_admin_thread(const SharedContext& context, std::unique_ptr<Reply> reply,
                              UniqueFunction<void(std::unique_ptr<Reply>)> then) {
  catch_up(context, std::move(reply), [context, then = std::move(then)](std::unique_ptr<Reply> back) mutable {
    context->broker.admin().post(
        [back = std::move(back), then = std::move(then)]() mutable { then(std::move(back)); });
  });
}

}  // namespace queen::api
