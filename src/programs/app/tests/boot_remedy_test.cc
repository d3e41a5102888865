#include "app/boot_remedy.h"

#include <gmock/gmock.h>

namespace queen::app::boot_remedy_test {
namespace {

using testing::AllOf;
using testing::HasSubstr;
using testing::Not;

broker::Settings with_peers(std::size_t peers, bool join = false) {
  broker::Settings settings;
  settings.directory = "/data";
  settings.raft = replica::RaftSettings();
  settings.raft->peers.resize(peers);
  settings.raft->join = join;
  return settings;
}

std::string remedy(const broker::Settings& settings, Replaceable replaceable = Replaceable::yes) {
  return with_boot_remedy({Errc::corrupt, "damage"}, settings, replaceable).what;
}

TEST(BootRemedy, ANodeWithoutPeersIsRestored) {
  for (const auto& settings : {broker::Settings(), with_peers(0)})
    EXPECT_THAT(remedy(settings), AllOf(HasSubstr("restore a backup"), Not(HasSubstr("empty"))));
}

TEST(BootRemedy, AMemberIsEmptied) {
  for (const auto& settings : {with_peers(3), with_peers(1, true)})
    EXPECT_THAT(remedy(settings), AllOf(HasSubstr("empty the directory /data"), Not(HasSubstr("backup"))));
}

TEST(BootRemedy, ALoneFounderIsToldToJoin) {
  EXPECT_THAT(remedy(with_peers(1)), HasSubstr("start it again with --join"));
}

TEST(BootRemedy, AMemberIsKeptUnlessOthersServeItsData) {
  EXPECT_THAT(remedy(with_peers(3), Replaceable::no), AllOf(HasSubstr("keep it"), Not(HasSubstr("empty"))));
}

TEST(BootRemedy, IntactDataIsNeverGivenUp) {
  for (const Error& error :
       {Error{Errc::invalid, "x"}, Error{Errc::busy, "x"}, Error{Errc::corrupt, "x", EIO}})
    EXPECT_EQ(with_boot_remedy(error, with_peers(3), Replaceable::yes).what, "x");
}

}  // namespace
}  // namespace queen::app::boot_remedy_test
