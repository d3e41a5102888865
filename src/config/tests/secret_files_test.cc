#include "config/secret_files.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

namespace queen::config::secret_files_test {
namespace {

class SecretFiles : public testing::Test {
 protected:
  ~SecretFiles() override { std::filesystem::remove(path_); }

  // Returns the value of `name`, or the error.
  std::string resolve(const std::string& contents, const char* name = "JWT_SECRET") {
    std::ofstream(path_, std::ios::binary) << contents;
    const auto lookup = with_secret_files(engine_rows(), [this](std::string_view wanted) {
      const auto found = environment_.find(std::string(wanted));
      return found == environment_.end() ? std::nullopt : std::optional(found->second);
    });
    return lookup ? (*lookup)(name).value_or("unset") : lookup.error().what;
  }

  const std::string path_ = testing::TempDir() + "queen-secret-" + std::to_string(getpid());
  std::map<std::string, std::string> environment_{{"JWT_SECRET_FILE", path_}};
};

TEST_F(SecretFiles, LoseOnlyTheFinalNewline) {
  EXPECT_EQ(resolve("abc"), "abc");
  EXPECT_EQ(resolve("abc\r\n"), "abc");
  EXPECT_EQ(resolve(" a\nb \n\n"), " a\nb \n");
}

TEST_F(SecretFiles, ExcludeTheVariableUnlessItIsBlank) {
  environment_["JWT_SECRET"] = "";
  EXPECT_EQ(resolve("abc"), "abc");
  environment_["JWT_SECRET"] = "other";
  EXPECT_EQ(resolve("abc"), "JWT_SECRET and JWT_SECRET_FILE are both set; unset one");
}

TEST_F(SecretFiles, MustBeReadableAndOfABoundedSize) {
  EXPECT_EQ(resolve(std::string(65'536, 'a')).size(), 65'536U);
  EXPECT_EQ(resolve(std::string(65'537, 'a')), "the file that JWT_SECRET_FILE names exceeds 65536 bytes");
  EXPECT_EQ(resolve("\n"), "the file that JWT_SECRET_FILE names is empty");
  environment_["JWT_SECRET_FILE"] = "/no/such/file";
  EXPECT_EQ(resolve(""), "the file that JWT_SECRET_FILE names cannot be read: No such file or directory");
  environment_["JWT_SECRET_FILE"] = "/";
  EXPECT_EQ(resolve(""), "the file that JWT_SECRET_FILE names cannot be read: Is a directory");
}

TEST_F(SecretFiles, ExistOnlyForSecrets) {
  environment_ = {{"LOG_LEVEL_FILE", path_}};
  EXPECT_EQ(resolve("debug", "LOG_LEVEL"), "unset");
}

}  // namespace
}  // namespace queen::config::secret_files_test
