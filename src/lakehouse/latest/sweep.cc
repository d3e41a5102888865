#include "latest/sweep.h"

#include <algorithm>
#include <deque>
#include <set>

#include "sink_runtime/bucket/bucket_calls.h"

namespace queen::latest {
namespace {

std::set<std::string> names_in(const State& state) {
  std::set<std::string> names(state.metadata.begin(), state.metadata.end());
  for (const RowFile& file : state.working.files) names.insert(file.name);
  if (state.held)
    for (const RowFile& file : state.held->files) names.insert(file.name);
  return names;
}

Task<void> remove_each(Workspace& work, std::deque<std::string>& keys, Outcome<void>& result) {
  while (!keys.empty() && result) {
    const std::string key = std::move(keys.front());
    keys.pop_front();

    auto removed = co_await sink::remove_object(work.context, work.lease, key);
    if (!removed) result = stopped_by(std::move(removed.error()));
    if (result && sink::interrupted(work.context, work.lease))
      result = stopped_by(sink::interruption(work.lease));
  }
}

}  // namespace

Task<Outcome<State>> download_state(Workspace& work, std::string name) {
  const Outcome<Bytes> json = co_await work.download(std::move(name));
  if (!json) co_return std::unexpected(json.error());
  auto state = parse_state(*json);
  if (!state) co_return failed(state.error().what);
  co_return *std::move(state);
}

Task<Outcome<std::uint64_t>> sweep(Workspace& work, const Mark& mark) {
  std::set<std::string> kept;
  if (!mark.state.empty()) {
    const Outcome<State> state = co_await download_state(work, mark.state);
    if (!state) co_return std::unexpected(state.error());
    kept = names_in(*state);
    kept.insert(mark.state);
  }

  const std::string folder = work.key_of("");
  Outcome<void> result;
  std::uint64_t newest_stamp = 0;
  const sink::KeysVisitor visit = [&](const std::vector<std::string>& keys, std::string&) -> Task<bool> {
    std::deque<std::string> garbage;
    for (const std::string& key : keys) {
      const std::string name = key.starts_with(folder) ? key.substr(folder.size()) : "";
      const std::optional<std::uint64_t> stamp = stamp_of(name);
      if (!stamp) continue;

      newest_stamp = std::max(newest_stamp, *stamp);
      if (*stamp <= mark.stamp && !kept.contains(name)) garbage.push_back(key);
    }

    TaskGroup workers(work.context.sink.executor);
    for (std::size_t i = std::min(work.bounds().deletes_in_flight.get(), garbage.size()); i > 0; --i)
      workers.start(remove_each(work, garbage, result));
    co_await workers.join();
    co_return result.has_value();
  };

  auto listed = co_await sink::each_page(work.context, work.lease, folder, "", visit);
  if (!listed) co_return stopped_by(std::move(listed.error()));
  if (*listed != sink::Listed::done)
    co_return stopped_by(sink::cannot_read(folder, "the bucket cannot be listed, so nothing is deleted"));
  if (!result) co_return std::unexpected(std::move(result.error()));
  co_return newest_stamp;
}

}  // namespace queen::latest
