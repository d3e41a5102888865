#include "advice/rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace queen::advice {
namespace {

std::string link_of(Rule rule, const Subject& subject) {
  if (rule < Rule::lake_unavailable) return "#/cluster";
  if (subject.connector) return "#/connectors?connector=" + percent_encode_name(*subject.connector);
  const std::string query = subject.queue ? "?queue=" + percent_encode_name(*subject.queue) : "";
  if (rule <= Rule::lake_skipped) return "#/lake" + query;
  if (rule == Rule::dead_letters) return "#/dead-letters" + query;
  if (subject.partition)
    return "#/partition" + query + "&partition=" + percent_encode_name(*subject.partition);
  if (subject.group) return "#/groups" + query + "&group=" + percent_encode_name(*subject.group);
  return "#/queues" + query;
}

}  // namespace

void AdviceList::add(Advice one) {
  const auto rank = [](const Advice& of) { return std::pair(of.severity, of.rule); };
  const auto position = std::ranges::upper_bound(advice, rank(one), {}, rank);
  one.link = link_of(one.rule, one.subject);
  advice.insert(position, std::move(one));
  if (++total > limit) advice.pop_back();
}

std::string counted(std::uint64_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

}  // namespace queen::advice
