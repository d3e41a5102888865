#include "latest/workspace.h"

#include "base/async/give_way.h"
#include "latest_format/content_hash.h"
#include "sink_runtime/bucket/bucket_calls.h"
#include "sink_runtime/context/on_builder.h"

namespace queen::latest {
namespace {

std::unexpected<sink::TableError> damaged_object(std::string_view key, std::string_view why) {
  return std::unexpected(sink::TableError{.stop = sink::cannot_read(key, why), .damaged = true});
}

// Offers the core to clients' requests about every 50 µs.
Result<bool> step_in_slices(const Workspace::Step& step, std::uint64_t bytes) {
  constexpr std::uint64_t kSliceBytes = 16 << 10;
  Result<bool> is_done = false;
  for (std::uint64_t done = 0; done < bytes && is_done && !*is_done; done += kSliceBytes) {
    is_done = step(kSliceBytes);
    give_way();
  }
  return is_done;
}

}  // namespace

std::unexpected<sink::TableError> stopped_by(sink::RunStop stop) {
  return std::unexpected(sink::TableError{.stop = std::move(stop)});
}

std::unexpected<sink::TableError> failed(std::string why) {
  return stopped_by({.state = sink::QueueState::failed, .why = std::move(why)});
}

Workspace::Workspace(sink::QueueContext& job, sink::Lease& held, std::uint64_t commit_stamp,
                     const bool& is_urgent)
    : context(job), lease(held), stamp(commit_stamp), is_urgent_(is_urgent), folder_(folder_key(job.path)) {}

std::string Workspace::location() const {
  return iceberg::location_of(context.sink.unit.bucket, folder_);
}

std::uint64_t Workspace::file_bytes() const {
  return std::min(context.sink.unit.target_bytes, context.sink.node.memory_bytes / 16);
}

std::uint64_t Workspace::run_bytes() const {
  return std::min(bounds().latest_run_bytes.get(), context.sink.node.memory_bytes / 8);
}

// A thread takes a tenant's work in order, so a window or another table waits for one step at most.
Task<Outcome<void>> Workspace::run(Step step) {
  // Long steps seldom change threads, and short ones delay a client's request less.
  constexpr std::uint64_t kLongStepBytes = 4 << 20, kShortStepBytes = 128 << 10;
  Clock& clock = context.sink.executor.clock();

  while (true) {
    const std::uint64_t bytes =
        !is_urgent_ && context.sink.shared.pacer.clients_write() ? kShortStepBytes : kLongStepBytes;
    std::int64_t used_us = 0;
    const auto timed = [&] {
      const std::int64_t before_us = clock.thread_cpu_us();
      Result<bool> is_done = step_in_slices(step, bytes);
      used_us = clock.thread_cpu_us() - before_us;
      return is_done;
    };
    const Result<bool> is_done = co_await sink::on_builder(context.sink, timed);
    if (!is_done) co_return failed(is_done.error().what);

    if (Job* job = context.sink.shared.job) job->ran(used_us);
    const Outcome<void> paid = co_await pay(used_us);
    if (!paid || *is_done) co_return paid;
  }
}

Task<Outcome<void>> Workspace::pay(std::int64_t used_us) {
  const std::int64_t pause_us =
      context.sink.shared.pacer.charge(is_urgent_ ? Pace::none : Pace::refresh, used_us);
  if (pause_us > 0) co_await context.interrupt.pause(pause_us);
  if (sink::interrupted(context, lease)) co_return stopped_by(sink::interruption(lease));
  co_return {};
}

// Transfers run on other threads, so their time is estimated.
Task<Outcome<void>> Workspace::pay_for_transfer(std::size_t bytes) {
  constexpr std::size_t kBytesPerCpuUs = 300;
  return pay(static_cast<std::int64_t>(bytes / kBytesPerCpuUs));
}

// What a small table needs is not worth waiting for.
Task<Outcome<void>> Workspace::reserve_memory(std::uint64_t bytes) {
  constexpr std::int64_t kPollUs = 100 * kMsUs;
  const sink::MemoryBudget& budget = context.sink.shared.memory;
  context.report_memory(0);

  while (bytes > budget.limit() / 32 && !is_urgent_ && !budget.admits_rewrite(bytes)) {
    if (sink::interrupted(context, lease)) co_return stopped_by(sink::interruption(lease));
    co_await context.interrupt.pause(kPollUs);
  }
  context.report_memory(bytes);
  co_return {};
}

Task<Outcome<std::string>> Workspace::hash_of(BytesView content) {
  ContentHash hash;
  const Outcome<void> hashed = co_await run([&](std::uint64_t bytes) -> Result<bool> {
    const BytesView piece = content.substr(0, 4 * bytes);
    hash.update(piece);
    content.remove_prefix(piece.size());
    return content.empty();
  });
  if (!hashed) co_return std::unexpected(hashed.error());
  co_return hash.hex();
}

Task<Outcome<Bytes>> Workspace::download(std::string name) {
  const std::string key = key_of(name);
  auto content = co_await sink::get_object(context, lease, key,
                                           sink::download_bytes_max(context.sink.unit, context.sink.node));
  if (!content) co_return stopped_by(std::move(content.error()));
  if (!*content) co_return damaged_object(key, "the object is missing");
  if (const auto paid = co_await pay_for_transfer((*content)->size()); !paid)
    co_return std::unexpected(paid.error());

  const Outcome<std::string> hash = co_await hash_of(**content);
  if (!hash) co_return std::unexpected(hash.error());
  if (!has_hash(name, *hash))
    co_return damaged_object(key, "its content does not match the hash in its name");
  co_return **std::move(content);
}

Task<Outcome<Bytes>> Workspace::download_range(std::string key, s3::ByteRange range) {
  auto content = co_await sink::get_object_range(context, lease, key, range);
  if (!content) co_return stopped_by(std::move(content.error()));
  if (!*content) co_return stopped_by(sink::cannot_read(key, "the object is missing"));
  if (const auto paid = co_await pay_for_transfer(range.bytes); !paid)
    co_return std::unexpected(paid.error());
  co_return **std::move(content);
}

Task<Outcome<std::string>> Workspace::upload(ObjectKind kind, Bytes content) {
  const Outcome<std::string> hash = co_await hash_of(content);
  if (!hash) co_return hash;

  const std::string name = object_name(kind, stamp, *hash);
  const std::size_t bytes = content.size();
  const char* const type = kind == ObjectKind::state ? "application/json" : "application/octet-stream";
  const Outcome<void> uploaded = co_await upload_as(name, std::move(content), type);
  if (!uploaded) co_return std::unexpected(uploaded.error());

  if (kind == ObjectKind::run) uploaded_bytes_ -= bytes;
  co_return name;
}

Task<Outcome<void>> Workspace::upload_as(std::string name, Bytes content, std::string content_type) {
  const auto body = std::make_shared<const Bytes>(std::move(content));
  auto uploaded = co_await sink::put_object(context, lease, key_of(name), body, std::move(content_type));
  if (!uploaded) co_return stopped_by(std::move(uploaded.error()));

  uploaded_bytes_ += body->size();
  co_return co_await pay_for_transfer(body->size());
}

}  // namespace queen::latest
