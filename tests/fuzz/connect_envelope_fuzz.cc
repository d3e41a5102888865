// Fuzzes Kafka Connect's JSON envelope, and the changes of a tree that follow from writers' schemas. Each
// line is a document, and a window of its own.
#include "base/text.h"
#include "fuzz/column_checks.h"
#include "json/reader.h"
#include "lake/connect_envelope.h"

namespace {

using namespace queen;

// `used` has read the earlier documents, and keeps the last schema. Returns whether this one is an envelope.
bool check_envelope(lake::ConnectEnvelope& used, std::string_view document) {
  lake::ConnectEnvelope fresh;
  const bool is_envelope = fresh.open(document);
  INVARIANT(used.open(document) == is_envelope, "an earlier schema decides about {}", document);
  if (!is_envelope) return false;

  const std::string_view content = fresh.content();
  INVARIANT(is_json(content) && is_utf8(content), "the content is {}", content);
  INVARIANT(used.content() == content, "an earlier schema changes the content {}", content);
  INVARIANT(used.description() == fresh.description(), "an earlier schema describes {}", document);
  return true;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  constexpr std::size_t kWindowsMax = 8;
  std::string_view input(reinterpret_cast<const char*>(data), size);
  lake::ConnectEnvelope envelope;
  lake::Columns tree = fuzz::empty_automatic_tree();
  std::vector<std::string_view> documents;

  while (!input.empty() && documents.size() < kWindowsMax) {
    const std::string_view document = fuzz::take_until(input, '\n');
    if (!is_utf8(document) || !check_envelope(envelope, document) || !is_json(document)) continue;
    documents.push_back(document);

    lake::Survey survey;
    survey.add(document);
    tree = fuzz::evolved(tree, lake::infer_columns(tree, survey));
  }

  if (!documents.empty()) fuzz::rows_written_with(tree, documents);
  return 0;
}
