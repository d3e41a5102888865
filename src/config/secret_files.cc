#include "config/secret_files.h"

#include <fmt/format.h>

#include <cerrno>
#include <cstring>
#include <fstream>
#include <memory>
#include <system_error>

#include "base/core_scrub.h"
#include "base/text.h"

namespace queen::config {
namespace {

constexpr std::size_t kSecretFileBytesMax = 64 << 10;

// Overwrites its text when it is destroyed, so that no copy stays in freed memory.
struct SecretText {
  std::string text;

  ~SecretText() { explicit_bzero(text.data(), text.size()); }
  bool is_blank() const { return text.find_first_not_of(" \t\r\n") == std::string::npos; }
};

// Errors do not repeat the path, because it may be a secret that was put in the wrong variable.
Status read_secret_file(const std::string& variable, const std::string& path, SecretText& out) {
  const auto error = [&variable](std::string_view what) {
    return Error{Errc::invalid, fmt::format("the file that {} names {}", variable, what)};
  };
  std::string& text = out.text;
  text.resize(kSecretFileBytesMax + 1);
  std::ifstream file(path, std::ios::binary);
  file.read(text.data(), static_cast<std::streamsize>(text.size()));
  if (!file.is_open() || file.bad())
    return error("cannot be read: " + std::generic_category().message(errno));
  text.resize(static_cast<std::size_t>(file.gcount()));
  if (text.size() > kSecretFileBytesMax) return error(fmt::format("exceeds {} bytes", kSecretFileBytesMax));
  if (text.ends_with('\n')) text.resize(text.size() - (text.ends_with("\r\n") ? 2 : 1));
  if (out.is_blank()) return error("is empty");
  return {};
}

}  // namespace

Result<Lookup> with_secret_files(std::span<const Row> rows, Lookup environment) {
  // Shared by the copies of the lookup.
  const auto files = std::make_shared<std::map<std::string, SecretText, std::less<>>>();
  for (const Row& row : rows) {
    if (!row.secret) continue;
    const std::string variable = file_variable(row);
    const SecretText direct{environment(row.name).value_or("")};
    const std::string path = trim(environment(variable).value_or(""));
    if (!path.empty()) {
      if (!direct.is_blank())
        return Error{Errc::invalid, fmt::format("{} and {} are both set; unset one", row.name, variable)};
      if (auto read = read_secret_file(variable, path, (*files)[row.name]); !read)
        return std::move(read).error();
    }
    // The module that parses a custom setting protects it. Registering would keep a masked copy of the
    // encryption keys outside the memory that core dumps omit.
    if (row.kind != Kind::custom)
      register_secret(trim(path.empty() ? direct.text : files->at(row.name).text));
  }
  return Lookup([files, environment = std::move(environment)](std::string_view name) {
    const auto found = files->find(name);
    return found != files->end() ? std::optional(found->second.text) : environment(name);
  });
}

}  // namespace queen::config
