// Reads the messages that a refresh applies from the history table, and sorts their changes.
//
// They are chosen by their time alone, and not by window or file. So it does not matter how maintenance has
// merged or rewritten the files since.
#pragma once

#include "lake/row_group.h"
#include "latest/situation.h"
#include "latest/workspace.h"
#include "latest_format/change_reader.h"
#include "latest_format/shapes.h"
#include "latest_format/sorted_changes.h"

namespace queen::latest {

// The files of the history table that may have messages from `from` until before `to`.
struct Backlog {
  std::int64_t from = 0, to = 0;
  std::vector<sink::LiveFile> files = {};
  bool omits_files = false;  // the list of the table's files has been lost for some of that time

  std::uint64_t bytes() const;
};

// Lowers `to` if the files are too many for one refresh.
Task<Outcome<Backlog>> find_backlog(Workspace& work, const sink::Committed& history, std::int64_t from,
                                    std::int64_t to);

// The last change of each key in a backlog. All runs but the last are objects, until remove_runs().
class SortedChanges {
 public:
  explicit SortedChanges(Workspace& work);

  // Call it at most once, and first. Leaves out erased messages, and shows `shapes` each new row.
  Task<Outcome<void>> collect(const Backlog& backlog, OpenErasures& erasures, ChangeReader& reader,
                              ShapeFinder& shapes);

  // See RunMerge. After a peek() that returns null, fetch() and repeat it if is_fetch_due().
  Result<const Change*> peek() { return merge_->peek(); }
  void pop() { merge_->pop(); }
  bool is_fetch_due() const { return merge_->wanted().has_value(); }
  Task<Outcome<void>> fetch();

  // The sweep deletes those that this fails to.
  Task<void> remove_runs();

 private:
  using Take = FunctionRef<void(const lake::Record&)>;
  Task<Outcome<void>> scan(const sink::ManifestObject& object, lake::RecordParts parts, Take take);
  Task<Outcome<void>> store_run();

  Workspace& work_;
  const std::uint64_t hash_seed_;
  ChangeBuffer buffer_;
  std::vector<std::vector<RunBlock>> runs_;
  std::vector<std::string> run_keys_;
  std::optional<RunMerge> merge_;
};

}  // namespace queen::latest
