// Fuzzes announced types. The lines of the input alternate between an announcement and the payload of a
// window. A table must be able to go through all these windows, and to store their payloads.
#include "base/text.h"
#include "fuzz/column_checks.h"
#include "json/reader.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  constexpr std::size_t kWindowsMax = 6;
  std::string_view input(reinterpret_cast<const char*>(data), size);
  lake::Columns tree = fuzz::empty_automatic_tree();
  std::vector<std::string> announcements(2);  // of two producers, which take turns in changing theirs

  for (std::size_t window = 0; window < kWindowsMax && !input.empty(); ++window) {
    announcements[window % 2] = fuzz::take_until(input, '\n');
    const std::string_view payload = fuzz::take_until(input, '\n');
    if (!is_utf8(payload) || !is_json(payload)) continue;

    lake::Survey survey(lake::parse_announcements(announcements));
    survey.add(payload);
    tree = fuzz::evolved(tree, lake::infer_columns(tree, survey));
    fuzz::rows_written_with(tree, {&payload, 1});
  }
  return 0;
}
