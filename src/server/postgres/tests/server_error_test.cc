// Tests which parts of a server's error are shown.
#include "postgres/pq/server_error.h"

#include <gmock/gmock.h>

#include "base/text.h"

namespace queen::postgres::server_error_test {
namespace {

using namespace std::string_view_literals;

bool shows_text(ServerError error, Exposure exposure) {
  error.text = "Alice";
  return to_connector_error(error, exposure, "").message.find("Alice") != std::string::npos;
}

TEST(ServerError, HasTheNamesButNotTheTextOfAViolation) {
  const ConnectorError error = to_connector_error({.severity = "ERROR",
                                                   .sqlstate = "23505",
                                                   .text = "Alice",
                                                   .table = "people",
                                                   .constraint = "people_pkey"},
                                                  Exposure::parameters, "");

  EXPECT_EQ(error.code, Code::database);
  EXPECT_EQ(error.sqlstate, "23505");
  EXPECT_EQ(error.message,
            R"(a unique constraint is violated, table "people", constraint "people_pkey" (SQLSTATE 23505))");
}

TEST(ServerError, KeepsTheTextOnlyWhereItCannotQuoteAValue) {
  for (const char* sqlstate : {"22P02", "23514", "P0001", "XX000", "44000", "ZZ999"})
    EXPECT_FALSE(shows_text({.sqlstate = sqlstate}, Exposure::rows)) << sqlstate;
  for (const char* sqlstate : {"08006", "42501", "42703", "53300", "55006", "57014"})
    EXPECT_TRUE(shows_text({.sqlstate = sqlstate}, Exposure::parameters)) << sqlstate;

  // RAISE '%', NEW.name USING ERRCODE = '55000'
  EXPECT_FALSE(shows_text({.sqlstate = "55000", .has_context = true}, Exposure::rows));
  // $1::text::regclass, and a table that the statement names
  EXPECT_FALSE(shows_text({.sqlstate = "42P01"}, Exposure::parameters));
  EXPECT_TRUE(shows_text({.sqlstate = "42P01", .has_position = true}, Exposure::parameters));
  // The stream converts rows to UTF-8.
  EXPECT_FALSE(shows_text({.sqlstate = "22P05"}, Exposure::none));
  EXPECT_TRUE(shows_text({.sqlstate = "42704", .has_context = true}, Exposure::none));
}

TEST(ServerError, GetsTheCodeOfItsCause) {
  const auto code = [](std::string_view severity, std::string_view sqlstate) {
    return to_connector_error({.severity = severity, .sqlstate = sqlstate}, Exposure::none, "").code;
  };

  EXPECT_EQ(code("FATAL", "28P01"), Code::authentication);
  EXPECT_EQ(code("FATAL", "42501"), Code::privilege);
  EXPECT_EQ(code("FATAL", "57P01"), Code::connection);
  EXPECT_EQ(code("ERROR", "57014"), Code::database);
  EXPECT_EQ(code("ERROR", "a password"), Code::protocol);
}

TEST(ServerError, IsReadUpToWhereItsFieldsAreCut) {
  const ServerError error = parse_server_error("SFATALT\0VFATAL\0C3D000\0Mcut"sv);

  EXPECT_EQ(error.severity, "FATAL");
  EXPECT_EQ(error.sqlstate, "3D000");
  EXPECT_EQ(error.text, "");
}

TEST(ServerError, IsOneShortLineWithoutThePassword) {
  EXPECT_EQ(presentable("got\n\tse cret\x1b[2J\n", "se cret"), "got <masked> [2J");

  const std::string cut = presentable(std::string(397, 'a') + "secret" + std::string(1'000, 'b'), "secret");
  EXPECT_EQ(cut, std::string(397, 'a') + "<ma");
  EXPECT_TRUE(is_utf8(presentable("\xff\xc3", "")));
}

}  // namespace
}  // namespace queen::postgres::server_error_test
