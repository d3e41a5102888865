#include "advice/rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/strings.h"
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

std::string shell_word(std::string_view name) {
  return !name.empty() && is_alphanumeric_or(name, "._-") ? std::string(name) : shell_quoted(name);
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

std::string queenctl(std::string_view command, std::initializer_list<std::string_view> names) {
  std::string line = fmt::format("queenctl {}", command);
  if (std::ranges::any_of(names, [](std::string_view name) { return name.starts_with('-'); })) line += " --";
  for (const std::string_view name : names) line.append(" ").append(shell_word(name));
  return line;
}

}  // namespace queen::advice
