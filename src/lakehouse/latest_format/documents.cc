#include "latest_format/documents.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/strings.h"
#include "base/text.h"
#include "crypto/hmac.h"
#include "machine/model/sink_keys.h"
#include "wire/json.h"

namespace queen::latest {
namespace {

constexpr std::size_t kHashDigits = 32, kStampDigits = 16;

struct SignedPointer {
  static constexpr bool kAllRequired = true;
  JsonValue pointer;
  std::string signature;
};
BOOST_DESCRIBE_STRUCT(SignedPointer, (), (pointer, signature))

std::string signature_of(std::string_view json, std::string_view secret) {
  return hex_lower(crypto::hmac_sha256(secret, json));
}

bool is_own_name(const std::string& name) {
  return stamp_of(name).has_value();
}

bool is_valid_version(const Version& version) {
  return (version.shape || version.files.empty()) && (version.mixed_at == 0 || version.tables.are_mixed()) &&
         std::ranges::all_of(version.files, is_own_name, &RowFile::name);
}

bool is_valid_state(const State& state) {
  return is_valid_version(state.working) && (!state.held || is_valid_version(*state.held)) &&
         (state.published() == nullptr || state.published()->shape) &&
         std::ranges::all_of(state.metadata, is_own_name);
}

}  // namespace

void EventTables::add(std::string_view name) {
  constexpr std::size_t kNamesMax = 1000;
  if (names.size() < kNamesMax && !std::ranges::contains(names, name)) names.emplace_back(name);
}

std::uint64_t Version::rows() const {
  std::uint64_t sum = 0;
  for (const RowFile& file : files) sum += file.rows;
  return sum;
}

std::uint64_t Version::bytes() const {
  std::uint64_t sum = 0;
  for (const RowFile& file : files) sum += file.bytes;
  return sum;
}

std::string encode(const Request& request) {
  return wire::to_json(request);
}

std::string encode(const Pointer& pointer) {
  return wire::to_json(pointer);
}

std::string encode(const State& state) {
  return wire::to_json(state);
}

Result<Request> parse_request(std::string_view json) {
  return wire::from_json<Request>(json, "the request for a latest table");
}

Result<Pointer> parse_pointer(std::string_view json) {
  auto pointer = wire::from_json<Pointer>(json, "the pointer of a latest table");
  if (!pointer || pointer->is_off() || stamp_of(pointer->state)) return pointer;
  return Error{Errc::corrupt, "the pointer of a latest table names no state"};
}

Result<State> parse_state(std::string_view json) {
  auto state = wire::from_json<State>(json, "the state of a latest table");
  if (!state || is_valid_state(*state)) return state;
  return Error{Errc::corrupt,
               "the state of a latest table lacks its columns, or has a file of another table"};
}

std::string encode_signed(Pointer pointer) {
  const std::string secret = std::exchange(pointer.secret, "");
  const std::string json = encode(pointer);
  return wire::to_json(SignedPointer{.pointer = wire::raw(json), .signature = signature_of(json, secret)});
}

Result<Pointer> parse_signed(std::string_view json, std::optional<std::string_view> secret) {
  const auto copy = wire::from_json<SignedPointer>(json, "the copy of a latest table's pointer");
  if (!copy) return copy.error();
  if (secret && copy->signature != signature_of(copy->pointer.text, *secret))
    return Error{Errc::corrupt, "the copy of a latest table's pointer has a wrong signature"};

  auto pointer = parse_pointer(copy->pointer.text);
  if (pointer) pointer->secret = secret.value_or("");
  return pointer;
}

std::string request_key(std::string_view queue) {
  return machine::sink_key("latest:", queue, "");
}

std::string pointer_prefix(std::string_view sink) {
  return fmt::format("latest-table:{}:", sink);
}

std::string pointer_key(std::string_view sink, std::string_view queue) {
  return machine::sink_key(pointer_prefix(sink), queue, "");
}

std::string folder_key(const sink::LakePath& path) {
  return sink::queue_prefixes(path).back() + "latest";
}

std::string object_name(ObjectKind kind, std::uint64_t stamp, std::string_view hash) {
  const auto [folder, extension] = kind == ObjectKind::rows    ? std::pair("rows", "parquet")
                                   : kind == ObjectKind::state ? std::pair("states", "json")
                                                               : std::pair("runs", "zst");
  return fmt::format("{}/{:0{}}-{}.{}", folder, stamp, kStampDigits, hash.substr(0, kHashDigits), extension);
}

bool has_hash(std::string_view name, std::string_view hash) {
  return name.contains(fmt::format("-{}.", hash.substr(0, kHashDigits)));
}

std::optional<std::uint64_t> stamp_of(std::string_view name) {
  const std::size_t slash = name.find('/'), dash = name.find('-');
  if (slash == std::string_view::npos || dash == std::string_view::npos || dash < slash) return std::nullopt;

  const std::string_view folder = name.substr(0, slash);
  const bool is_known = folder == "rows" || folder == "states" || folder == "runs" || folder == "metadata";
  if (!is_known || !is_alphanumeric_or(name.substr(dash + 1), ".")) return std::nullopt;
  return to_number<std::uint64_t>(name.substr(slash + 1, dash - slash - 1));
}

}  // namespace queen::latest
