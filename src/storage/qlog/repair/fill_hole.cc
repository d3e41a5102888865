// Lays out another node's records in a hole. No intact record of the file moves or is written.
#include <algorithm>

#include "qlog/repair/hole.h"

namespace queen::qlog {
namespace detail {
namespace {

struct Candidate {
  Record record;
  BytesView bytes;
};

// Returns the records that are known to be committed. An entry part with this node's term vouches for all
// records before it, by the Log Matching property of Raft.
std::vector<Candidate> committed_records(const Hole& hole, BytesView bytes, EntryIndex committed,
                                         const std::function<std::uint64_t(EntryIndex)>& term_at) {
  std::vector<Candidate> records;
  std::size_t vouched = 0;
  for (ScanResult found = scan_record(bytes); found.outcome == Scan::record; found = scan_record(bytes)) {
    const Record& record = found.record;
    const std::uint64_t previous = records.empty() ? hole.first_seq : records.back().record.seq;
    if (record.seq < previous || record.seq > hole.last_seq) break;
    records.push_back({record, bytes.substr(0, found.bytes)});
    bytes.remove_prefix(found.bytes);
    if (record.seq <= committed.value || (record.is_part() && record.term() == term_at({record.seq})))
      vouched = records.size();
  }
  records.resize(vouched);
  return records;
}

// Drops the records that the file has before and after the hole.
void keep_missing(const Hole& hole, std::vector<Candidate>& records) {
  const auto among = [](const std::vector<RecordKey>& keys) {
    return [&keys](const Candidate& each) { return std::ranges::count(keys, key_of(each.record)) > 0; };
  };
  records.erase(std::ranges::find_if(records, among(hole.after)), records.end());
  records.erase(records.begin(), std::find_if(records.rbegin(), records.rend(), among(hole.before)).base());
}

class Filling {
 public:
  // Unless `complete`, the records may lack live ones, so they must fill the hole exactly.
  Filling(const Hole& hole, bool complete)
      : hole_(hole), may_pad_(complete && hole.may_pad), seq_(hole.seq_before) {}

  bool add(const Candidate& candidate) {
    const Record& record = candidate.record;
    if (hole_.indexed) {
      const auto next = std::ranges::lower_bound(*hole_.indexed, position(), {}, &IndexRecord::position);
      const auto slot = std::find_if(next, hole_.indexed->end(), [&](const IndexRecord& at) {
        return record.is_part() || (at.pid == record.pid && at.base_offset == record.base_offset);
      });
      const std::uint64_t limit =
          slot == hole_.indexed->end() ? hole_.end.value_or(UINT64_MAX) : slot->position;
      // This node has reclaimed what has no place in its file.
      if (record.is_part() ? position() + candidate.bytes.size() > limit : slot == hole_.indexed->end())
        return true;
      if (!record.is_part() && (slot->length != candidate.bytes.size() || !pad_to(slot->position, seq_)))
        return false;
    }
    bytes_ += candidate.bytes;
    seq_ = record.seq;
    ends_with_part_ = record.is_part();
    return true;
  }

  // A hole without an end must close its last seq, by that entry's part or by padding.
  bool finish(bool intact) {
    if (hole_.end) return pad_to(*hole_.end, seq_);
    if (ends_with_part_ && seq_ == hole_.last_seq) return intact;
    return pad_to(position() + kRecordFixedBytes, hole_.last_seq);
  }

  const Bytes& bytes() const { return bytes_; }

 private:
  std::uint64_t position() const { return hole_.begin + bytes_.size(); }

  bool pad_to(std::uint64_t end, std::uint64_t seq) {
    if (end == position()) return true;
    if (!may_pad_ || end < position() + kRecordFixedBytes) return false;
    while (end - position() > kRecordBytesMax) append_padding(bytes_, seq, kRecordBytesMax / 2);
    append_padding(bytes_, seq, end - position());
    return true;
  }

  const Hole& hole_;
  const bool may_pad_;
  Bytes bytes_;
  std::uint64_t seq_;  // of the last record
  bool ends_with_part_ = false;
};

}  // namespace
}  // namespace detail

Result<bool> fill_hole(const Hole& hole, const RecordRange& range, EntryIndex committed,
                       const std::function<std::uint64_t(EntryIndex)>& term_at) {
  auto records = detail::committed_records(hole, range.records, committed, term_at);
  detail::keep_missing(hole, records);
  detail::Filling filling(hole, range.intact && hole.last_seq <= committed.value);
  const auto add = [&](const detail::Candidate& candidate) { return filling.add(candidate); };
  if (!std::ranges::all_of(records, add) || !filling.finish(range.intact)) return false;
  Status done = hole.file->pwrite(hole.begin, filling.bytes());
  if (done) done = hole.file->sync();
  if (!done) return std::move(done).error();
  return true;
}

}  // namespace queen::qlog
