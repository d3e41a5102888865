// A tenant's sink settings. Whatever is accepted must not be able to add a line to a request.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/invariant.h"
#include "base/text.h"
#include "sink/config/tenant_document.h"

namespace {

void check_document(std::string_view document) {
  const auto unit = queen::sink::check_tenant_document("tenant", document);
  if (!unit) return;
  const std::string sent =
      unit->endpoint + unit->bucket + unit->region + unit->access_key + unit->sse_kms_key_id;
  INVARIANT(sent.find_first_of(std::string_view("\r\n\0 ", 4)) == std::string::npos, "accepted {}", sent);
}

}  // namespace

// The input is tried as a whole document, and as each field that is sent, in a document that is otherwise
// valid.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string input(reinterpret_cast<const char*>(data), size);
  check_document(input);
  const std::string valid =
      R"({"endpoint":"http://h","region":"r","bucket":"b","accessKey":"a","queues":"*","sse":"kms",)";
  check_document(valid + R"("endpoint":)" + queen::json_string("http://" + input) + "}");
  for (const char* field : {"bucket", "region", "accessKey", "sseKmsKeyId"})
    check_document(valid + queen::json_string(field) + ":" + queen::json_string(input) + "}");
  return 0;
}
