#include "replica/raft/snapshot/file_tree.h"

#include <memory>
#include <vector>

namespace queen::replica {
namespace {

class TreeWalk {
 public:
  TreeWalk(disk::Disk& disk, std::string root, TreeVisitor visit)
      : disk_(disk), root_(std::move(root)), visit_(std::move(visit)) {}

  bool finished() const { return started_ && stack_.empty(); }

  // Continues the walk of the directory tree, for at most kEntriesPerTask files and directories.
  Status advance() {
    if (!std::exchange(started_, true)) {
      auto listed = push_contents(root_, "");
      return !listed && listed.error().code == Errc::not_found ? Status() : listed;
    }
    for (std::size_t i = 0; i < kEntriesPerTask && !stack_.empty(); ++i)
      if (auto visited = visit_next(); !visited) return visited;
    return {};
  }

 private:
  static constexpr std::size_t kEntriesPerTask = 128;

  Status visit_next() {
    const TreeEntry entry = std::move(stack_.back());
    stack_.pop_back();
    if (auto visited = visit_(entry); !visited) return visited;
    if (entry.kind != TreeEntry::Kind::directory_begin) return {};
    stack_.push_back({TreeEntry::Kind::directory_end, entry.path, entry.relative});
    return push_contents(entry.path, entry.relative + "/");
  }

  Status push_contents(const std::string& directory, const std::string& prefix) {
    const auto names = disk_.list(directory);
    if (!names) return names.error();
    for (auto at = names->rbegin(); at != names->rend(); ++at)
      stack_.push_back({at->directory ? TreeEntry::Kind::directory_begin : TreeEntry::Kind::file,
                        directory + "/" + at->name, prefix + at->name});
    return {};
  }

  disk::Disk& disk_;
  const std::string root_;
  const TreeVisitor visit_;
  bool started_ = false;
  std::vector<TreeEntry> stack_;  // the files and directories still to visit; the next is at the back
};

void continue_walk(Executor& executor, std::unique_ptr<TreeWalk> tree, UniqueFunction<void(Status)> finish) {
  executor.post([&executor, walk = std::move(tree), done = std::move(finish)]() mutable {
    Status advanced = walk->advance();
    if (!advanced || walk->finished()) return done(std::move(advanced));
    continue_walk(executor, std::move(walk), std::move(done));
  });
}

TreeVisitor tree_remover(disk::Disk& disk) {
  return [&disk](const TreeEntry& entry) -> Status {
    if (entry.kind == TreeEntry::Kind::directory_begin) return {};
    return entry.kind == TreeEntry::Kind::file ? disk.remove_file(entry.path) : disk.remove_dir(entry.path);
  };
}

}  // namespace

Status walk_tree(disk::Disk& disk, const std::string& root, const TreeVisitor& visit) {
  for (TreeWalk walk(disk, root, visit); !walk.finished();)
    if (auto advanced = walk.advance(); !advanced) return advanced;
  return {};
}

void walk_tree(disk::Disk& disk, Executor& executor, const std::string& root, TreeVisitor visit,
               UniqueFunction<void(Status)> done) {
  continue_walk(executor, std::make_unique<TreeWalk>(disk, root, std::move(visit)), std::move(done));
}

Status clear_tree(disk::Disk& disk, const std::string& root) {
  return walk_tree(disk, root, tree_remover(disk));
}

void remove_tree(disk::Disk& disk, Executor& executor, const std::string& root,
                 UniqueFunction<void(Status)> done) {
  walk_tree(disk, executor, root, tree_remover(disk),
            [&disk, root, then = std::move(done)](Status status) mutable {
              if (status) status = disk.remove_dir(root);
              then(!status && status.error().code == Errc::not_found ? Status() : status);
            });
}

Result<std::uint64_t> file_bytes(disk::Disk& disk, const std::string& path) {
  const auto file = disk.open(path, disk::Open::read);
  if (!file) return file.error();
  return (*file)->size();
}

}  // namespace queen::replica
