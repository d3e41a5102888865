#include "cli/lake/bucket.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "cli/lake/connection.h"
#include "s3/digests.h"

namespace queen::cli {
namespace {

constexpr std::uint64_t kWindowManifestBytesMax = 512ULL << 20;
constexpr int kPage = 1000;

Error unavailable(const s3::S3Error& error) {
  return Error{Errc::unavailable, error.message};
}

}  // namespace

sink::LakePath LakeBucket::path_of(std::uint64_t k) const {
  sink::LakePath path = path_;
  if (const auto after = prefixes_.upper_bound(k); after != prefixes_.begin())
    path.prefix = std::prev(after)->second;
  return path;
}

Result<std::optional<Bytes>> LakeBucket::get(const std::string& key, std::uint64_t bytes_max) {
  auto outcome =
      wait_for<std::optional<Bytes>>([&](auto done) { store_.get(key, bytes_max, std::move(done)); });
  if (outcome.ok()) return *std::move(outcome.value);
  if (outcome.error->failure == s3::Failure::body)
    return Error{Errc::corrupt, "object is larger than " + std::to_string(bytes_max) + " bytes"};
  return unavailable(*outcome.error);
}

Result<std::optional<sink::Manifest>> LakeBucket::manifest(std::uint64_t k) {
  return manifest_at(sink::manifest_key(path_of(k), k));
}

Result<std::optional<sink::Manifest>> LakeBucket::manifest_at(const std::string& key) {
  auto bytes = get(key, kWindowManifestBytesMax);
  if (!bytes) return std::move(bytes).error();
  if (!*bytes) return std::optional<sink::Manifest>();
  auto manifest = sink::parse_manifest_at(key, **bytes);
  if (!manifest) return std::move(manifest).error();
  return std::optional(*std::move(manifest));
}

Result<std::optional<std::uint64_t>> LakeBucket::window_above(std::uint64_t k) {
  const std::string key = sink::manifest_key(path_, k);
  const std::string prefix = key.substr(0, key.rfind('/') + 1);
  auto listing = wait_for<s3::Listing>([&](auto done) { store_.list(prefix, key, 1, std::move(done)); });
  if (!listing.ok()) return unavailable(*listing.error);
  if (listing.value->keys.empty()) return std::optional<std::uint64_t>();
  return window_of_manifest_key(listing.value->keys.front(), prefix);
}

std::string LakeBucket::data_prefix() const {
  return sink::queue_prefixes(path_).front();
}

Status LakeBucket::each_key(const std::string& prefix,
                            const std::function<Status(const std::string&, const s3::ObjectDetails&)>& each) {
  for (std::string after;;) {
    auto page = wait_for<s3::Listing>([&](auto done) { store_.list(prefix, after, kPage, std::move(done)); });
    if (!page.ok()) return unavailable(*page.error);
    s3::Listing& listing = *page.value;
    if (listing.stuck)
      return Error{Errc::unavailable, "the store's listing of " + prefix + " does not advance"};
    listing.details.resize(listing.keys.size());
    for (std::size_t i = 0; i < listing.keys.size(); ++i)
      if (auto done = each(listing.keys[i], listing.details[i]); !done) return done;
    if (!listing.truncated || listing.keys.empty()) return {};
    after = listing.keys.back();
  }
}

Result<bool> LakeBucket::each_record(const sink::ManifestObject& object,
                                     const std::function<bool(const lake::ReadRecord&)>& each) {
  const auto corrupt = [&](const std::string& what) {
    return Error{Errc::corrupt, object.key + ": " + what};
  };
  const auto bytes = get(object.key, std::min(object.bytes, kObjectBytesMax));
  if (!bytes && bytes.error().code == Errc::corrupt) return corrupt(bytes.error().what);
  if (!bytes) return bytes.error();
  if (!*bytes) return corrupt("object not found in the bucket");
  if (s3::sha256_hex(**bytes) != object.sha256) return corrupt("sha256 does not match the manifest");
  auto reader = lake::open_object(object.key, **bytes);
  if (!reader) return corrupt(reader.error().what);
  for (std::uint64_t count = 0;; ++count) {
    const auto record = (*reader)->next();
    if (!record) return corrupt(record.error().what);
    if (record->has_value() != (count < object.records))
      return corrupt("the record count does not match the manifest");
    if (!*record) return true;
    if (!each(**record)) return false;
  }
}

std::optional<std::uint64_t> window_of_manifest_key(std::string_view key, std::string_view folder) {
  if (!key.starts_with(folder)) return std::nullopt;
  const std::string_view name = key.substr(folder.size());
  std::uint64_t k = 0;
  std::from_chars(name.data(), name.data() + name.size(), k);
  return name == fmt::format("{:010}.json", k) ? std::optional(k) : std::nullopt;
}

}  // namespace queen::cli
