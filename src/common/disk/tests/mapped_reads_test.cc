// Tests file mappings and the SIGBUS handler. The death tests run in child processes.
#include "disk/mapped_reads.h"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <vector>

#include "disk/disk.h"
#include "support/ram_disk.h"

namespace queen::disk::mapped_reads_test {
namespace {

constexpr std::size_t kPage = 4096;

std::string scratch_file(const std::string& name) {
  const auto directory =
      std::filesystem::path(testing::TempDir()) / ("queen-map-" + std::to_string(getpid()));
  std::filesystem::create_directories(directory);
  return directory / name;
}

void write_file(Disk& disk, const std::string& path, BytesView bytes) {
  auto file = disk.open(path, Open::create);
  ASSERT_TRUE(file);
  ASSERT_TRUE((*file)->truncate(0));
  ASSERT_TRUE((*file)->pwrite(0, bytes));
}

TEST(Map, ExposesFileContentsOnBothDisks) {
  const std::string path = scratch_file("either");
  RamDisk ram;
  ASSERT_TRUE(ram.make_dirs(std::filesystem::path(path).parent_path()));
  const auto posix = make_posix_disk();
  for (Disk* disk : {static_cast<Disk*>(&ram), posix.get()}) {
    write_file(*disk, path, "some bytes");
    const auto mapping = disk->map(path);
    ASSERT_TRUE(mapping) << mapping.error().what;
    EXPECT_EQ((*mapping)->bytes(), "some bytes");
    EXPECT_EQ((*mapping)->path(), path);
    (*mapping)->release_pages();
    EXPECT_EQ((*mapping)->bytes(), "some bytes");
    ASSERT_TRUE(disk->remove_file(path));
    EXPECT_EQ((*mapping)->bytes(), "some bytes");  // the mapping outlives the name
    EXPECT_EQ(disk->map(path).error().code, Errc::not_found);
    write_file(*disk, path, "");
    const auto empty = disk->map(path);
    ASSERT_TRUE(empty);
    EXPECT_TRUE((*empty)->bytes().empty());
  }
}

TEST(BusErrors, ReadOfTruncatedFileExitsWithPathAndPosition) {
  const std::string path = scratch_file("truncated");
  const auto disk = make_posix_disk();
  write_file(*disk, path, Bytes(3 * kPage, 'x'));
  const auto read_after_truncate = [&] {
    install_bus_error_handler();
    const auto mapping = disk->map(path);
    std::filesystem::resize_file(path, 100);
    const MappedReadGuard reading(**mapping);
    const volatile char* bytes = (*mapping)->bytes().data();
    (void)bytes[2 * kPage + 7];
    std::_Exit(0);
  };
  EXPECT_EXIT(read_after_truncate(), testing::ExitedWithCode(1),
              "^FATAL: bus error while reading .*/truncated at byte 8199: [^\n]*\n$");
}

TEST(BusErrors, AreReportedWithoutAGuard) {
  const std::string path = scratch_file("undeclared");
  const auto disk = make_posix_disk();
  write_file(*disk, path, Bytes(kPage, 'x'));
  const auto read_after_truncate = [&] {
    install_bus_error_handler();
    const auto mapping = disk->map(path);
    std::filesystem::resize_file(path, 0);
    const volatile char* bytes = (*mapping)->bytes().data();
    (void)bytes[0];
    std::_Exit(0);
  };
  EXPECT_EXIT(read_after_truncate(), testing::ExitedWithCode(1),
              "^FATAL: bus error while reading a mapped file");
}

// A mapping that raises SIGSEGV on any access.
class UnreadableMapping final : public Mapping {
 public:
  BytesView bytes() const override { return {static_cast<const char*>(at_), kPage}; }
  const char* path() const override { return "nowhere"; }

 private:
  void* at_ = ::mmap(nullptr, kPage, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
};

TEST(BusErrors, SegfaultInGuardedRangeIsReported) {
  const auto read_unreadable = [] {
    install_bus_error_handler();
    const UnreadableMapping mapping;
    const MappedReadGuard reading(mapping);
    const volatile char* bytes = mapping.bytes().data();
    (void)bytes[3];
    std::_Exit(0);
  };
  EXPECT_EXIT(read_unreadable(), testing::ExitedWithCode(1),
              "FATAL: bus error while reading nowhere at byte 3");
}

TEST(BusErrors, OtherSegfaultsReachThePreviousHandler) {
  const auto read_unreadable = [] {
    std::signal(SIGSEGV, SIG_DFL);
    install_bus_error_handler();
    const UnreadableMapping mapping;
    {
      const MappedReadGuard over(mapping);
    }
    const volatile char* bytes = mapping.bytes().data();
    (void)bytes[3];
    std::_Exit(0);
  };
  EXPECT_EXIT(read_unreadable(), testing::KilledBySignal(SIGSEGV), "");
}

TEST(BusErrors, SixtyFourReadersAtATimeHaveTheirOwnSlot) {
  const std::string path = scratch_file("many");
  const auto disk = make_posix_disk();
  write_file(*disk, path, Bytes(kPage, 'x'));
  const auto read_with_many_guards = [&] {
    install_bus_error_handler();
    const UnreadableMapping others;
    std::vector<std::unique_ptr<MappedReadGuard>> held;
    for (int i = 0; i < 63; ++i) held.push_back(std::make_unique<MappedReadGuard>(others));
    const auto mapping = disk->map(path);
    std::filesystem::resize_file(path, 0);
    const MappedReadGuard reading(**mapping);
    const volatile char* bytes = (*mapping)->bytes().data();
    (void)bytes[9];
    std::_Exit(0);
  };
  EXPECT_EXIT(read_with_many_guards(), testing::ExitedWithCode(1), "/many at byte 9:");
}

}  // namespace
}  // namespace queen::disk::mapped_reads_test
