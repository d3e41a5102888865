#include "s3/detail/xml.h"

#include <aws/core/utils/xml/XmlSerializer.h>

#include <cctype>

namespace queen::s3 {

bool is_safe_to_parse(std::string_view xml) {
  constexpr int kTagsMax = 64'000;  // a listing has about 24 for each of its 1,000 keys
  constexpr int kAttributesMax = 4'000;
  int tags = 0;
  int attributes = 0;
  char previous = 0;  // ignoring white space
  for (const char c : xml) {
    if (c == '<') ++tags;
    if (previous == '=' && (c == '"' || c == '\'')) ++attributes;
    if (std::isspace(static_cast<unsigned char>(c)) == 0) previous = c;
  }
  return tags <= kTagsMax && attributes <= kAttributesMax;
}

std::string element_text(const std::string& xml, const char* name) {
  if (!is_safe_to_parse(xml)) return {};
  const auto document = Aws::Utils::Xml::XmlDocument::CreateFromXmlString(xml);
  if (!document.WasParseSuccessful()) return {};
  auto root = document.GetRootElement();
  if (root.IsNull()) return {};
  auto element = root.FirstChild(name);
  return element.IsNull() ? std::string() : Aws::Utils::Xml::DecodeEscapedXmlText(element.GetText());
}

}  // namespace queen::s3
