// What the routes that read stored messages share.
#pragma once

#include "api/route.h"

namespace queen::api {

// Runs `read` in the tenant's turn. It may not wait for the lake there, which would delay the tenant's other
// scans. If it needs the lake, it starts again in a second queue, where it holds no memory until its turn.
template <class Page, class Read>
Task<Reply<Page>> read_in_turn(Request& request, const Read& read) {
  Context& context = *request.context;
  query::Resume resume;
  auto end_turn = co_await request.take_turn(*context.scans);
  if (!end_turn) co_return end_turn.error();
  Reply<Page> reply = co_await read(resume);
  (*end_turn)();
  if (reply || reply.error().code != ErrorCode::lake_unavailable) co_return reply;

  end_turn = co_await request.take_turn(*context.lake_scans);
  if (!end_turn) co_return end_turn.error();
  resume.post = [&](UniqueFunction<void()> work) {
    context.scans->post(request.tenant, nullptr, std::move(work));
  };
  co_await resume_on(resume);
  reply = co_await read(resume);
  (*end_turn)();
  co_return reply;
}

}  // namespace queen::api
