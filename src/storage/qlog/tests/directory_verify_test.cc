// Tests the offline verification of directory files.
#include "base/hash.h"
#include "qlog/index/directory_file.h"
#include "qlog/tests/directory_support.h"
#include "qlog/tests/verify_support.h"

namespace queen::qlog::directory_verify_test {
namespace {

using detail::DirectoryRow;

// A stopped node with one directory over its first 32 files, decoded so that tests can alter it.
struct VerifiedDirectory : DirectoryNode {
  std::string path = "/data/qlog/q5/dirx-00000001-00000032.qdx";
  Bytes good;
  detail::DirectoryHeader header;
  std::vector<DirectoryRow> rows;

  VerifiedDirectory() {
    options.precreate = false;
    must_start();
    fill(33);
    pass();
    stop();
    good = bytes_of(path);
    const auto read = detail::verify_directory_file(good);
    EXPECT_TRUE(read);
    header = *read;
    const std::size_t rows_at = detail::kDirectoryHeaderBytes + 4 * header.files.size();
    for (std::size_t at = rows_at; at < good.size(); at += detail::kDirectoryRowBytes) {
      ByteReader reader(BytesView(good).substr(at));
      DirectoryRow row;
      row.pid = reader.le<std::uint64_t>();
      row.first_offset = reader.le<std::uint64_t>();
      row.end = reader.le<std::uint64_t>();
      row.last_created_at = reader.le<std::int64_t>();
      row.file_id = reader.le<std::uint32_t>();
      rows.push_back(row);
    }
  }
  void stop() {
    commit(begin_checkpoint());
    reclamation.reset();
    ASSERT_TRUE(logs->close());
    logs.reset();
    durable = on_disk.state;
  }
  void put_rows() {
    header.rows = rows.size();
    Bytes content = detail::encode_directory_files(header.files);
    for (const auto& row : rows) detail::append_row(content, row);
    put(path, detail::encode_directory_header(header, xxh3_64(content)) + content);
  }
  std::vector<std::string> damages() { return verify(*this).kinds(Severity::damage); }
};

using Kinds = std::vector<std::string>;

TEST(VerifyDirectories, AcceptsValidDirectory) {
  VerifiedDirectory node;
  EXPECT_TRUE(verify(node).found.all.empty());
}

TEST(VerifyDirectories, FindsEveryFlippedByte) {
  VerifiedDirectory node;
  for (std::size_t at = 0; at < node.good.size(); ++at) {
    node.flip(node.path, at);
    const auto result = verify(node);
    ASSERT_EQ(result.kinds(Severity::damage), Kinds{"unusable_directory_file"}) << at;
    EXPECT_EQ(result.found.all.front().path, node.path);
    EXPECT_EQ(result.found.all.front().boot, Boot::starts);
    node.put(node.path, node.good);
  }
}

// The checksums are valid, so a node would use these directories and return wrong results.
TEST(VerifyDirectories, FindsRowsThatDoNotDescribeTheFiles) {
  const std::vector<std::function<void(VerifiedDirectory&)>> changes{
      [](auto& node) { node.rows.erase(node.rows.begin() + 3); },
      [](auto& node) { node.rows[0].first_offset += 1; },
      [](auto& node) { node.rows[0].end -= 1; },
      [](auto& node) { node.rows.back().end += 1; },
      [](auto& node) { node.rows[0].last_created_at -= 1; },
      [](auto& node) { node.rows.back().last_created_at += 1; },
      [](auto& node) { node.rows.back().pid += 1; },
      [](auto& node) {
        DirectoryRow more = node.rows.back();
        more.pid += 1;
        node.rows.push_back(more);
      },
      [](auto& node) {  // omits an existing file, which hides it from readers
        const std::uint32_t gone = node.header.files[4];
        node.header.files.erase(node.header.files.begin() + 4);
        std::erase_if(node.rows, [&](const DirectoryRow& row) { return row.file_id == gone; });
      }};
  for (std::size_t i = 0; i < changes.size(); ++i) {
    VerifiedDirectory node;
    changes[i](node);
    node.put_rows();
    const auto result = verify(node);
    EXPECT_EQ(result.kinds(Severity::damage), Kinds{"directory_file_coverage"}) << i;
    ASSERT_FALSE(result.found.all.empty());
    EXPECT_EQ(result.found.all.front().path, node.path);
    EXPECT_TRUE(result.found.all.front().position);
  }
}

TEST(VerifyDirectories, FindsWrongLogOrRange) {
  VerifiedDirectory node;
  node.header.log = {6};
  node.put_rows();
  EXPECT_EQ(node.damages(), Kinds{"unusable_directory_file"});
  ASSERT_TRUE(node.disk.remove_file(node.path));
  node.put("/data/qlog/q5/dirx-00000001-00000031.qdx", node.good);
  EXPECT_EQ(node.damages(), Kinds{"unusable_directory_file"});
}

// Directory files are not synced, so a power loss may truncate, zero or remove them.
TEST(VerifyDirectories, MissingOrTornFileIsANote) {
  VerifiedDirectory node;
  Bytes zeros = node.good;
  zeros.replace(512, 512, Bytes(512, '\0'));
  for (const Bytes& left :
       {Bytes(), node.good.substr(0, 40), node.good.substr(0, 700), zeros, Bytes(node.good.size(), '\0')}) {
    node.put(node.path, left);
    const auto result = verify(node);
    EXPECT_EQ(result.kinds(Severity::damage), Kinds{});
    EXPECT_EQ(result.kinds(Severity::note), (Kinds{"unusable_directory_file", "directory_file_coverage"}))
        << left.size();
  }
  ASSERT_TRUE(node.disk.remove_file(node.path));
  EXPECT_EQ(verify(node).kinds(Severity::note), Kinds{"directory_file_coverage"});
  EXPECT_EQ(node.damages(), Kinds{});
}

// Simulates a crash after the merged directory was renamed into place but before its inputs were removed.
TEST(VerifyDirectories, SupersededDirectoryIsANote) {
  VerifiedDirectory node;
  node.header.files.resize(16);
  std::erase_if(node.rows, [](const DirectoryRow& row) { return row.file_id > 16; });
  const std::string larger = node.path;
  node.path = "/data/qlog/q5/dirx-00000001-00000016.qdx";
  node.put_rows();
  const auto result = verify(node);
  EXPECT_EQ(result.kinds(Severity::note), Kinds{"unusable_directory_file"});
  EXPECT_EQ(result.kinds(Severity::damage), Kinds{});
  EXPECT_EQ(result.found.all.front().path, node.path);
}

TEST(VerifyDirectories, AcceptsDirectoriesAfterReclamation) {
  VerifiedDirectory node;
  std::size_t stale = 0;
  for (std::uint64_t start = 0; start <= 60; start += 10) {
    node.must_start();
    node.dead_below(1, start);
    node.dead_below(2, start / 6);
    for (std::uint64_t pid = 1000; pid < 1000 + start / 2; ++pid) node.host.partitions.erase(pid);
    for (int i = 0; i < 4; ++i) {
      node.pass();
      node.checkpoint();
    }
    node.stop();
    const auto result = verify(node);
    EXPECT_EQ(result.kinds(Severity::damage), Kinds{}) << start;
    for (const auto& finding : result.found.all)
      stale += name_of(finding.kind) == "unusable_directory_file" ? 1 : 0;
  }
  EXPECT_LE(stale, 1u);
}

}  // namespace
}  // namespace queen::qlog::directory_verify_test
