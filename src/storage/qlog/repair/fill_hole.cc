// Lays out another replica's records in a hole. No intact record of the file moves or is written.
#include <algorithm>

#include "qlog/repair/hole.h"

namespace queen::qlog {
namespace detail {
namespace {

struct Candidate {
  Record record;
  BytesView bytes;
};

// Returns the leading records of `bytes`, sent by another replica, that are known to be committed. An entry
// whose term matches this replica's term at the same index vouches for all records before it, by the Log
// Matching property of Raft.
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

// Of the records that another replica has sent to repair the damaged range `hole`, drops those that the local
// file still has intact before or after that range.
void keep_missing(const Hole& hole, std::vector<Candidate>& records) {
  const auto among = [](const std::vector<RecordKey>& keys) {
    return [&keys](const Candidate& each) { return std::ranges::count(keys, key_of(each.record)) > 0; };
  };
  records.erase(std::ranges::find_if(records, among(hole.after)), records.end());
  records.erase(records.begin(), std::find_if(records.rbegin(), records.rend(), among(hole.before)).base());
}

class Filling {
 public:
  // Builds the bytes that replace the damaged range `hole` of a log file, from another replica's records. If
  // `complete`, that replica has every record of the range that is still needed, so gaps may be padded.
  // Otherwise a gap could be a lost message, and the records must fill the range exactly.
  Filling(const Hole& hole, bool complete)
      : hole_(hole), may_pad_(complete && hole.may_pad), seq_(hole.seq_before) {}

  // Appends a received record to the bytes that will replace the damaged range. Returns false if it cannot be
  // put where the file's index expects it.
  bool add(const Candidate& candidate) {
    const Record& record = candidate.record;
    if (hole_.indexed) {
      // Find where the received record belongs in the damaged file. A record with messages must go to the
      // byte position that the file's index has for it. Other records are not indexed, and must fit before
      // the next indexed one.
      const auto next = std::ranges::lower_bound(*hole_.indexed, position(), {}, &IndexRecord::position);
      const auto slot = std::find_if(next, hole_.indexed->end(), [&](const IndexRecord& at) {
        return record.is_part() || (at.pid == record.pid && at.base_offset == record.base_offset);
      });
      const bool has_slot = slot != hole_.indexed->end();
      const std::uint64_t limit = has_slot ? slot->position : hole_.end.value_or(UINT64_MAX);

      // If the file's index leaves no place for the received record, this replica had already removed it as
      // no longer needed. Skip it, without failing the repair.
      const bool has_place = record.is_part() ? position() + candidate.bytes.size() <= limit : has_slot;
      if (!has_place) return true;
      if (!record.is_part()) {
        if (slot->length != candidate.bytes.size()) return false;
        if (!pad_to(slot->position, seq_)) return false;
      }
    }

    bytes_ += candidate.bytes;
    seq_ = record.seq;
    ends_with_part_ = record.is_part();
    return true;
  }

  // Pads the replacement bytes to the end of the damaged range, and returns whether they can be used. If that
  // end is unknown, they must end with the last entry that the range held (`last_seq`), or with padding that
  // carries its index, so that recovery does not consider the entry lost.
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
  // The Raft entry index of the last replacement record; at first, that of the record before the damaged
  // range.
  std::uint64_t seq_;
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
  if (done) return true;

  // After a failed sync the page cache would show a repair that the disk lacks.
  hole.file->drop_cache(0, 0);
  return std::move(done).error();
}

}  // namespace queen::qlog
