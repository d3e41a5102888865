#include "short_redo.h"

#include <algorithm>
#include <tuple>

#include "lake_text.h"
#include "s3/digests.h"
#include "sink/manifest.h"

namespace queen::sim {
namespace {

using Records = std::set<std::tuple<std::string, std::uint64_t, std::int64_t>>;  // partition, offset, stamp

std::optional<Records> records_of(const Upload& upload) {
  const auto lines = lines_of(upload.key, upload.body);
  if (!lines) return std::nullopt;
  Records out;
  for (const LakeLine& line : *lines) out.emplace(line.partition, line.offset, line.ts);
  return out;
}

bool has_left(const LakeQuestion& question, const Records::value_type& which) {
  const auto is_it = [&](const LakeRecord& record) {
    return record.fate != Fate::kept && record.offset == std::get<1>(which) &&
           (!record.ts_known || record.ts == std::get<2>(which));
  };
  return std::any_of(question.log.begin(), question.log.end(), [&](const PartitionLife& life) {
    return life.partition == std::get<0>(which) &&
           std::any_of(life.records.begin(), life.records.end(), is_it);
  });
}

bool differs_by_loss(const LakeQuestion& question, const sink::Manifest& manifest, Records committed,
                     const Upload& other) {
  const auto records = records_of(other);
  if (!records) return false;
  if (manifest.layout != "merged" && !records->empty())
    std::erase_if(committed,
                  [&](const auto& one) { return std::get<0>(one) != std::get<0>(*records->begin()); });
  std::vector<Records::value_type> difference;
  std::set_symmetric_difference(committed.begin(), committed.end(), records->begin(), records->end(),
                                std::back_inserter(difference));
  return !difference.empty() && std::all_of(difference.begin(), difference.end(),
                                            [&](const auto& one) { return has_left(question, one); });
}

// The newest one, unless the commit pointer tells of another.
std::optional<sink::Manifest> committed_manifest(const LakeQuestion& question, std::uint64_t k,
                                                 std::span<const Upload> uploads) {
  const std::string key = sink::manifest_key(question.path, k);
  const sink::Committed& pointer = *question.pointer;
  for (auto at = uploads.rbegin(); at != uploads.rend(); ++at) {
    if (at->key != key) continue;
    auto manifest = sink::parse_manifest(at->body);
    if (!manifest) return std::nullopt;
    if (pointer.k != k || (pointer.records == manifest->records && pointer.bytes == manifest->bytes))
      return *manifest;
  }
  return std::nullopt;
}

}  // namespace

bool excuse_short_redo(LakeQuestion& question, std::uint64_t k, std::span<const Upload> uploads) {
  if (!question.pointer || k > question.pointer->k) return false;
  const auto manifest = committed_manifest(question, k, uploads);
  if (!manifest) return false;
  Records committed;
  std::vector<Upload> named, others;
  for (const Upload& upload : uploads) {
    if (window_of(upload.key) != k) continue;
    const std::string sha256 = s3::sha256_hex(upload.body);
    const bool is_named =
        std::any_of(manifest->objects.begin(), manifest->objects.end(),
                    [&](const auto& object) { return object.key == upload.key && object.sha256 == sha256; });
    (is_named ? named : others).push_back(upload);
    if (is_named) committed.merge(records_of(upload).value_or(Records{}));
  }
  // Also with no other object: an attempt that found a partition empty wrote none for it.
  const std::string key = sink::manifest_key(question.path, k);
  const bool other_manifest = question.objects[key] != sink::encode(*manifest);
  const bool any_left = std::any_of(committed.begin(), committed.end(),
                                    [&](const auto& one) { return has_left(question, one); });
  if (others.empty() && !(other_manifest && any_left)) return false;
  for (const Upload& other : others)
    if (other.before_redo || !differs_by_loss(question, *manifest, committed, other)) return false;
  for (const Upload& other : others) question.objects.erase(std::string(other.key));
  for (const Upload& upload : named) question.objects[std::string(upload.key)] = upload.body;
  question.objects[key] = sink::encode(*manifest);
  std::erase_if(question.puts, [k](const auto& put) { return window_of(put.first) == k; });
  return true;
}

}  // namespace queen::sim
