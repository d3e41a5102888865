#include "store/checkpoint/lmdb_check.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <system_error>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "store/checkpoint/journal.h"
#include "store/schema/keyspace.h"
#include "wire/binary.h"

// Layout of LMDB 0.9 on a 64-bit little-endian machine, from mdb.c (MDB_page, MDB_meta, MDB_db, MDB_node).
namespace queen::store::detail {
namespace {

constexpr std::size_t kPageHeaderBytes = 16;
constexpr std::size_t kNodeHeaderBytes = 8;
constexpr std::size_t kMetaBytes = 152;
constexpr std::uint32_t kMagic = 0xBEEFC0DE;
constexpr std::uint32_t kDataVersion = 1;
constexpr std::uint16_t kBranch = 0x01;
constexpr std::uint16_t kLeaf = 0x02;
constexpr std::uint16_t kOverflow = 0x04;
constexpr std::uint16_t kMeta = 0x08;
constexpr std::uint16_t kNodeBig = 0x01;
constexpr std::uint16_t kNodeTree = 0x02;
constexpr std::uint16_t kIntegerKey = 0x08;
constexpr std::uint16_t kDepthMax = 32;
constexpr std::uint64_t kNoPage = ~std::uint64_t{0};

struct Tree {
  std::uint32_t pad = 0;
  std::uint16_t flags = 0;
  std::uint16_t depth = 0;
  std::uint64_t branch_pages = 0, leaf_pages = 0, overflow_pages = 0;
  std::uint64_t entries = 0;
  std::uint64_t root = 0;
};
BOOST_DESCRIBE_STRUCT(Tree, (), (pad, flags, depth, branch_pages, leaf_pages, overflow_pages, entries, root))

struct Meta {
  Tree free_pages;
  Tree main;
  std::uint64_t last_page = 0;
  std::uint64_t transaction = 0;
};
BOOST_DESCRIBE_STRUCT(Meta, (), (free_pages, main, last_page, transaction))

struct Node {
  std::uint16_t flags = 0;
  std::uint64_t child = 0;  // page number of the child; set only in the nodes of a B-tree's branch pages
  BytesView key;
  std::uint64_t data_bytes = 0;  // size of the value; set only in the nodes of a B-tree's leaf pages
  BytesView data;                // the LMDB node's value, or the number of the overflow page that holds it
};

// The kind of values that a B-tree holds.
enum class TreeKind : std::uint8_t { rows, trees, free_pages };

struct NamedTree {
  Bytes name;
  Tree tree;
  std::uint64_t page = 0;  // the LMDB page that holds this B-tree's header

  std::ptrdiff_t rank() const {
    const auto keyspace = keyspace_named(name);
    return name == kJournalTable ? 1 : 2 * (keyspace ? static_cast<int>(*keyspace) : int{kKeyspaceCount});
  }
};

class FileChecker {
 public:
  FileChecker(std::string path, LmdbVisitor* visitor) : path_(std::move(path)), visitor_(visitor) {}
  ~FileChecker() {
    if (fd_ >= 0) ::close(fd_);
  }
  FileChecker(const FileChecker&) = delete;
  FileChecker& operator=(const FileChecker&) = delete;

  Result<LmdbFileInfo> run();

 private:
  Error corruption(std::string_view cause, int sys_errno = 0) const {
    // The name of the current table comes from a possibly damaged file, so print it only if it is a known
    // one.
    const std::string where = keyspace_named(table_) ? " (in table " + table_ + ")" : "";
    return {Errc::corrupt, fmt::format("{} cannot be opened: {}{}", path_, cause, where), sys_errno};
  }
  Status open();
  Result<Meta> newest_meta();
  Result<Meta> read_meta(std::uint64_t page);
  Status read_at(std::uint64_t offset, std::size_t bytes, Bytes& into) const;
  Status claim(std::uint64_t first, std::uint64_t pages);
  Result<Bytes> read_page(std::uint64_t number);
  Result<Node> read_node(BytesView page, std::size_t index, bool leaf, std::uint64_t number) const;
  Status walk(const Tree& tree, TreeKind kind);
  Status walk_tables();
  Status walk_page(std::uint64_t number, std::uint16_t levels, TreeKind kind, std::uint64_t& entries);
  bool separates(BytesView key, TreeKind kind);
  Result<std::vector<Node>> read_nodes(BytesView page, bool leaf, std::uint64_t number) const;
  Status walk_branch(const std::vector<Node>& nodes, std::uint64_t number, std::uint16_t levels,
                     TreeKind kind, std::uint64_t& entries);
  Status walk_leaf(const Node& node, TreeKind kind, std::uint64_t page);
  Result<Bytes> value_of(const Node& node, TreeKind kind);
  Status check_free_pages() const;
  // Passes an error to the visitor, if any, which decides whether the walk continues.
  Status report(Status found, std::uint64_t page);

  std::string path_;
  LmdbVisitor* visitor_;               // receives rows and errors; if null, the first error stops the check
  Bytes table_;                        // name of the LMDB table being checked
  std::uint64_t errors_reported_ = 0;  // how many corruption errors were passed to `visitor_`
  int fd_ = -1;
  std::uint64_t file_bytes_ = 0;
  std::uint64_t page_bytes_ = 0;
  std::uint64_t last_page_ = 0;
  Bytes last_key_;   // last key seen in the B-tree being checked
  Bytes lower_key_;  // the B-tree's latest separator key, a lower bound for all keys that follow
  std::vector<NamedTree> tables_;
  std::vector<bool> seen_;
  std::vector<std::uint64_t> free_;
};

Status FileChecker::open() {
  fd_ = ::open(path_.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd_ < 0) return corruption(std::generic_category().message(errno), errno);
  struct stat info{};
  if (::fstat(fd_, &info) != 0) return corruption(std::generic_category().message(errno), errno);
  if (!S_ISREG(info.st_mode)) return corruption("it is not a file");
  file_bytes_ = static_cast<std::uint64_t>(info.st_size);
  return {};
}

Status FileChecker::read_at(std::uint64_t offset, std::size_t bytes, Bytes& into) const {
  into.resize(bytes);
  std::size_t done = 0;
  while (done < bytes) {
    const ssize_t got = ::pread(fd_, into.data() + done, bytes - done, static_cast<off_t>(offset + done));
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return corruption(std::generic_category().message(errno), errno);
    if (got == 0) return corruption(fmt::format("it is truncated: it ends at byte {}", offset + done));
    done += static_cast<std::size_t>(got);
  }
  return {};
}

Result<Meta> FileChecker::read_meta(std::uint64_t page) {
  Bytes bytes;
  if (auto read = read_at(page * page_bytes_, kMetaBytes, bytes); !read) return read.error();

  ByteReader reader(BytesView(bytes).substr(8));
  reader.take(2);
  const auto flags = reader.le<std::uint16_t>();
  reader.take(4);
  const auto magic = reader.le<std::uint32_t>();
  const auto version = reader.le<std::uint32_t>();
  if ((flags & kMeta) == 0 || magic != kMagic) return corruption("it is not an LMDB file");
  if (version != kDataVersion)
    return corruption(fmt::format("LMDB data version {} is not {}", version, kDataVersion));

  reader.take(16);  // skip the address and size of the memory map in LMDB's meta page
  const auto out = wire::BinaryReader<>(reader.rest()).next<Meta>();
  if (out.free_pages.flags != kIntegerKey || out.main.flags != 0)
    return corruption(fmt::format("meta page {} is damaged: flags {:#x} and {:#x}", page,
                                  out.free_pages.flags, out.main.flags));
  return out;
}

Result<Meta> FileChecker::newest_meta() {
  const auto first = read_meta(0);
  if (!first) return first.error();
  page_bytes_ = first->free_pages.pad;
  if (page_bytes_ < 512 || page_bytes_ > 65536 || (page_bytes_ & (page_bytes_ - 1)) != 0)
    return corruption(fmt::format("page size {} is invalid", page_bytes_));

  const auto second = read_meta(1);
  if (!second) return second.error();
  if (second->free_pages.pad != page_bytes_) return corruption("its two meta pages differ in page size");

  // Transaction n writes meta page n % 2, and both ids are 0 in a new file. Any other combination is
  // corruption that could make LMDB select the older page.
  const std::uint64_t even = first->transaction;
  const std::uint64_t odd = second->transaction;
  const bool is_new = even == 0 && odd == 0;
  if (!is_new && (even % 2 != 0 || odd % 2 != 1 || (even + 1 != odd && odd + 1 != even)))
    return corruption(fmt::format("its meta pages are damaged: transactions {} and {}", even, odd));

  const Meta newest = second->transaction > first->transaction ? *second : *first;
  if (newest.last_page < 1 || newest.last_page > (std::uint64_t{1} << 47) / page_bytes_)
    return corruption(fmt::format("last page {} is invalid", newest.last_page));
  return newest;
}

// Marks LMDB pages as visited. Fails on a second visit, which indicates a cycle or a page with two parents.
Status FileChecker::claim(std::uint64_t first, std::uint64_t pages) {
  if (first < 2 || first > last_page_ || pages == 0 || pages > last_page_ - first + 1)
    return corruption(fmt::format("page {} is outside of its {} pages", first, last_page_ + 1));
  if (first + pages > seen_.size())
    return corruption(fmt::format("it is truncated: page {} of {} bytes lies beyond its end at byte {}",
                                  first + pages - 1, page_bytes_, file_bytes_));
  for (std::uint64_t page = first; page < first + pages; ++page) {
    if (seen_[page]) return corruption(fmt::format("page {} is referenced twice", page));
    seen_[page] = true;
  }
  return {};
}

Result<Bytes> FileChecker::read_page(std::uint64_t number) {
  if (auto claimed = claim(number, 1); !claimed) return claimed.error();
  Bytes page;
  if (auto read = read_at(number * page_bytes_, page_bytes_, page); !read) return read.error();
  if (load_le<std::uint64_t>(page.data()) != number)
    return corruption(
        fmt::format("page {} has page number {} in its header", number, load_le<std::uint64_t>(page.data())));
  return page;
}

Result<Node> FileChecker::read_node(BytesView page, std::size_t index, bool leaf,
                                    std::uint64_t number) const {
  const auto broken = [&] { return corruption(fmt::format("node {} of page {} is damaged", index, number)); };
  const auto lower = load_le<std::uint16_t>(page.data() + 12);
  const auto at = load_le<std::uint16_t>(page.data() + kPageHeaderBytes + index * 2);
  if (at < lower || at + kNodeHeaderBytes > page.size() || at % 2 != 0) return broken();

  ByteReader reader(page.substr(at));
  const std::uint64_t low = reader.le<std::uint16_t>();
  const std::uint64_t high = reader.le<std::uint16_t>();
  Node out;
  out.flags = reader.le<std::uint16_t>();
  out.key = reader.take(reader.le<std::uint16_t>());
  if (!reader.ok()) return broken();

  if (!leaf) {
    out.child = low | high << 16 | std::uint64_t{out.flags} << 32;
    return out;
  }

  out.data_bytes = low | high << 16;
  out.data = reader.take((out.flags & kNodeBig) != 0 ? sizeof(std::uint64_t) : out.data_bytes);
  if (!reader.ok() || (out.flags & ~(kNodeBig | kNodeTree)) != 0) return broken();
  return out;
}

// Reads the value of an LMDB leaf node, from overflow pages if it is not stored inline.
Result<Bytes> FileChecker::value_of(const Node& node, TreeKind kind) {
  if ((node.flags & kNodeBig) == 0) return Bytes(node.data);

  const auto first = load_le<std::uint64_t>(node.data.data());
  const std::uint64_t pages = (kPageHeaderBytes + node.data_bytes + page_bytes_ - 1) / page_bytes_;
  if (auto claimed = claim(first, pages); !claimed) return claimed.error();

  Bytes head;
  if (auto read = read_at(first * page_bytes_, kPageHeaderBytes, head); !read) return read.error();
  // LMDB reserves the pages for a list of free pages before it writes the list, and keeps them all if the
  // list turns out shorter. Such a value may therefore hold more pages than its size needs.
  const std::uint64_t held = load_le<std::uint32_t>(head.data() + 12);
  const bool spare = kind == TreeKind::free_pages && held > pages && claim(first + pages, held - pages);
  if (load_le<std::uint64_t>(head.data()) != first || load_le<std::uint16_t>(head.data() + 10) != kOverflow ||
      (held != pages && !spare))
    return corruption(fmt::format("overflow page {} is damaged", first));

  Bytes value;
  if (auto read = read_at(first * page_bytes_ + kPageHeaderBytes, node.data_bytes, value); !read)
    return read.error();
  return value;
}

Status FileChecker::walk_leaf(const Node& node, TreeKind kind, std::uint64_t page) {
  if (((node.flags & kNodeTree) != 0) != (kind == TreeKind::trees))
    return corruption("a node has the wrong type for its tree");
  if (kind == TreeKind::rows && (node.flags & kNodeBig) == 0) {
    if (visitor_ != nullptr) visitor_->row(table_, node.key, node.data);
    return {};
  }

  auto value = value_of(node, kind);
  if (!value) return value.error();
  if (kind == TreeKind::rows) {
    if (visitor_ != nullptr) visitor_->row(table_, node.key, *value);
    return {};
  }

  if (kind == TreeKind::trees) {
    Tree tree;
    if (!wire::read_binary(*value, tree)) return corruption("a table's root is damaged");
    if (tree.flags != 0) return corruption(fmt::format("a table has flags {:#x}", tree.flags));
    tables_.push_back({Bytes(node.key), tree, page});
    return {};
  }

  ByteReader reader(*value);
  const auto count = reader.le<std::uint64_t>();
  if (!reader.ok() || reader.left() / 8 < count) return corruption("its list of free pages is damaged");
  for (std::uint64_t i = 0; i < count; ++i) free_.push_back(reader.le<std::uint64_t>());
  return {};
}

// Checks a separator key of a B-tree branch page: it must be greater than all preceding keys and at most the
// first key of its subtree. A bad one does not affect loading, but would send a later write to the wrong
// page.
bool FileChecker::separates(BytesView key, TreeKind kind) {
  // Skip the order check in LMDB's tree of free pages, whose keys are integers and do not sort as bytes.
  if (kind == TreeKind::free_pages) return true;
  if (key <= last_key_ || key < lower_key_) return false;
  lower_key_.assign(key);
  return true;
}

// LMDB packs nodes contiguously at the end of a page. Verify this, because a bad header would let the next
// write overwrite nodes.
Result<std::vector<Node>> FileChecker::read_nodes(BytesView page, bool leaf, std::uint64_t number) const {
  const auto flags = load_le<std::uint16_t>(page.data() + 10);
  const auto lower = load_le<std::uint16_t>(page.data() + 12);
  const auto upper = load_le<std::uint16_t>(page.data() + 14);
  if (flags != (leaf ? kLeaf : kBranch))
    return corruption(fmt::format("page {} has flags {:#x}", number, flags));
  if (lower < kPageHeaderBytes || lower % 2 != 0 || lower > upper || upper > page.size())
    return corruption(fmt::format("the header of page {} is damaged", number));
  const std::size_t count = (lower - kPageHeaderBytes) / 2;
  if (count < (leaf ? 1 : 2)) return corruption(fmt::format("page {} has {} nodes", number, count));

  std::vector<Node> out;
  out.reserve(count);
  std::size_t bytes = 0;
  std::size_t first = page.size();
  for (std::size_t i = 0; i < count; ++i) {
    const auto node = read_node(page, i, leaf, number);
    if (!node) return node.error();
    bytes += kNodeHeaderBytes + node->key.size() + node->data.size();
    bytes += bytes % 2;
    first = std::min(first, static_cast<std::size_t>(node->key.data() - page.data()) - kNodeHeaderBytes);
    out.push_back(*node);
  }

  if (first != upper || bytes != page.size() - upper)
    return corruption(fmt::format("the nodes of page {} are not contiguous from byte {}", number, upper));
  return out;
}

Status FileChecker::walk_page(std::uint64_t number, std::uint16_t levels, TreeKind kind,
                              std::uint64_t& entries) {
  const auto page = read_page(number);
  if (!page) return page.error();
  const bool leaf = levels == 1;
  const auto nodes = read_nodes(*page, leaf, number);
  if (!nodes) return nodes.error();
  if (!leaf) return walk_branch(*nodes, number, levels, kind, entries);

  if (kind != TreeKind::free_pages) {
    if (nodes->front().key < lower_key_)
      return corruption(fmt::format("the first key of page {} is less than its separator", number));
    last_key_.assign(nodes->back().key);
  }

  for (const Node& node : *nodes)
    if (Status walked = report(walk_leaf(node, kind, number), number); !walked) return walked;
  entries += nodes->size();
  return {};
}

Status FileChecker::walk_branch(const std::vector<Node>& nodes, std::uint64_t number, std::uint16_t levels,
                                TreeKind kind, std::uint64_t& entries) {
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    Status walked;
    if (i != 0 && !separates(nodes[i].key, kind))
      walked = report(corruption(fmt::format("node {} of page {} has an out-of-order separator", i, number)),
                      number);
    if (!walked) return walked;
    const auto below = static_cast<std::uint16_t>(levels - 1);
    walked = report(walk_page(nodes[i].child, below, kind, entries), nodes[i].child);
    if (!walked) return walked;
  }
  return {};
}

Status FileChecker::walk(const Tree& tree, TreeKind kind) {
  if (tree.root == kNoPage) {
    if (tree.entries != 0) return corruption("a table with rows has no pages");
    return {};
  }
  if (tree.depth < 1 || tree.depth > kDepthMax)
    return corruption(fmt::format("a table is {} levels deep", tree.depth));

  std::uint64_t entries = 0;
  const std::uint64_t errors_before = errors_reported_;
  if (auto walked = report(walk_page(tree.root, tree.depth, kind, entries), tree.root); !walked)
    return walked;
  if (entries != tree.entries && errors_reported_ == errors_before)
    return corruption(
        fmt::format("a table header records {} rows, but {} were found", tree.entries, entries));
  return {};
}

Status FileChecker::walk_tables() {
  std::ranges::stable_sort(tables_, {}, &NamedTree::rank);
  for (const NamedTree& table : tables_) {
    table_ = table.name;
    last_key_.clear();
    lower_key_.clear();
    if (auto walked = report(walk(table.tree, TreeKind::rows), table.page); !walked) return walked;
  }
  table_.clear();
  return {};
}

Status FileChecker::report(Status found, std::uint64_t page) {
  if (found || visitor_ == nullptr) return found;
  ++errors_reported_;
  return visitor_->on_corruption(std::move(found).error(), page * page_bytes_);
}

Status FileChecker::check_free_pages() const {
  for (const std::uint64_t page : free_) {
    if (page < 2 || page > last_page_) return corruption(fmt::format("free page {} does not exist", page));
    if (page < seen_.size() && seen_[page])
      return corruption(fmt::format("page {} is free and in use", page));
  }
  return {};
}

Result<LmdbFileInfo> FileChecker::run() {
  if (auto opened = open(); !opened) return opened.error();
  const auto meta = newest_meta();
  if (!meta) return meta.error();
  last_page_ = meta->last_page;
  seen_.resize(file_bytes_ / page_bytes_);

  const std::uint64_t meta_page = meta->transaction % 2;
  if (auto walked = report(walk(meta->free_pages, TreeKind::free_pages), meta_page); !walked)
    return walked.error();
  if (auto walked = report(walk(meta->main, TreeKind::trees), meta_page); !walked) return walked.error();
  if (auto walked = walk_tables(); !walked) return walked.error();
  if (auto checked = report(check_free_pages(), meta_page); !checked) return checked.error();
  return LmdbFileInfo{page_bytes_, last_page_, meta->transaction};
}

}  // namespace

Result<LmdbFileInfo> check_lmdb_file(const std::string& path) {
  return FileChecker(path, nullptr).run();
}

Result<LmdbFileInfo> walk_lmdb_file(const std::string& path, LmdbVisitor& visitor) {
  return FileChecker(path, &visitor).run();
}

}  // namespace queen::store::detail
