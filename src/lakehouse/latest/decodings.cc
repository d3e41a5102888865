#include "latest/decodings.h"

#include <algorithm>

#include "base/hash.h"
#include "base/invariant.h"
#include "latest/backlog.h"
#include "sink_runtime/bucket/stored_window.h"

namespace queen::latest {
namespace {

// A span with this many takes no more, because a rewrite of one of its files makes all of it be read again.
constexpr std::uint64_t kSpanMessages = 1 << 20;

// Returns for each span the files that may have other values than it, as they are now.
Task<Outcome<std::vector<SuspectFiles>>> find_suspects(Workspace& work, const std::vector<DecodedSpan>& spans,
                                                       const sink::Committed& history) {
  std::vector<SuspectFiles> suspects(spans.size());
  if (history.inventory.empty()) co_return suspects;
  auto inventory = co_await sink::read_inventory(work.context, work.lease, history.inventory);
  if (!inventory) co_return stopped_by(std::move(inventory.error()));

  for (const sink::PageEntry& entry : inventory->pages) {
    const auto is_in_page = [&entry](const DecodedSpan& span) {
      return span.overlaps(entry.min_ts, entry.max_ts);
    };
    if (std::ranges::none_of(spans, is_in_page)) continue;
    auto page = co_await sink::read_file_page(work.context, work.lease, entry.key);
    if (!page) co_return stopped_by(std::move(page.error()));

    for (const sink::LiveFile& file : page->files) {
      for (std::size_t i = 0; i < spans.size(); ++i) {
        if (!spans[i].overlaps(file.min_ts, file.max_ts) || !spans[i].may_change(file.decoded_for)) continue;
        suspects[i].hash += xxh3_64(file.object.key);
        suspects[i].decoded_for = std::max(suspects[i].decoded_for, file.decoded_for);
      }
    }
  }
  co_return suspects;
}

Task<Outcome<SchemaValues>> read_span(Workspace& work, const DecodedSpan& span,
                                      const sink::Committed& history, OpenErasures& erasures) {
  // No message has the key of a source, so there is no change to sort.
  const Definition definition{.key = KeyKind::source};
  ChangeReader reader(definition, RowKind::message);
  ShapeFinder shapes(definition, {.history = &history}, std::nullopt);

  for (std::int64_t from = span.from; from < span.to;) {
    const Outcome<Backlog> backlog = co_await find_backlog(work, history, from, span.to);
    if (!backlog) co_return std::unexpected(backlog.error());
    SortedChanges none(work);
    if (const auto read = co_await none.collect(*backlog, erasures, reader, shapes); !read)
      co_return std::unexpected(read.error());
    from = backlog->to;
  }
  co_return reader.schema_values();
}

// Retention and erasures change the digest too, but never decode a value or carry out a request.
bool is_decoded_anew(const DecodedSpan& before, const SchemaValues& now, const SuspectFiles& suspects) {
  if (now.messages == before.values.messages) return now.digest != before.values.digest;
  return now.decoded > before.values.decoded || suspects.decoded_for > before.suspects.decoded_for;
}

}  // namespace

void add_decodings(Version& version, const SchemaValues& values, std::int64_t to) {
  INVARIANT(to >= version.through, "a version through {} would go back to {}", version.through, to);
  std::vector<DecodedSpan>& spans = version.spans;
  const bool is_last_open =
      !spans.empty() && spans.back().to == version.through && spans.back().values.messages < kSpanMessages;
  if (!is_last_open && values.decoded + values.undecoded == 0) return;

  if (!is_last_open) spans.push_back({.from = version.through});
  DecodedSpan& span = spans.back();
  span.to = to;
  for (const auto sum :
       {&SchemaValues::messages, &SchemaValues::decoded, &SchemaValues::undecoded, &SchemaValues::digest})
    span.values.*sum += values.*sum;
}

Task<Outcome<bool>> check_decodings(Workspace& work, std::vector<DecodedSpan>& spans,
                                    const sink::Committed& history, OpenErasures& erasures) {
  const auto suspects = co_await find_suspects(work, spans, history);
  if (!suspects) co_return std::unexpected(suspects.error());

  bool differs = false;
  for (std::size_t i = 0; i < spans.size(); ++i) {
    DecodedSpan& span = spans[i];
    if ((*suspects)[i].hash == span.suspects.hash) continue;
    const Outcome<SchemaValues> values = co_await read_span(work, span, history, erasures);
    if (!values) co_return std::unexpected(values.error());

    differs = differs || is_decoded_anew(span, *values, (*suspects)[i]);
    span.values = *values;
    span.suspects = (*suspects)[i];
  }
  co_return differs;
}

}  // namespace queen::latest
