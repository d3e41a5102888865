#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "config/reader.h"

namespace queen::config::secret_files_test {
namespace {

class SecretFiles : public testing::Test {
 protected:
  ~SecretFiles() override { std::filesystem::remove(path_); }

  // Returns the secret, or the error.
  std::string resolve(const std::string& contents) {
    std::ofstream(path_, std::ios::binary) << contents;
    Reader in({.environment = environment_, .file = file_});
    const std::string secret(in.secret("JWT_SECRET", ""));
    return in.status() ? secret : in.status().error().what;
  }

  const std::string path_ = testing::TempDir() + "queen-secret-" + std::to_string(getpid());
  Variables file_, environment_{{"JWT_SECRET_FILE", path_}};
};

TEST_F(SecretFiles, LoseTheBlankLinesAroundTheSecret) {
  EXPECT_EQ(resolve("abc"), "abc");
  EXPECT_EQ(resolve("abc\r\n"), "abc");
  EXPECT_EQ(resolve("\n \na c\n\t\n\n"), "a c");
  EXPECT_EQ(resolve(" a\r\nb \n\n"), " a\nb ");
}

TEST_F(SecretFiles, MustNotBeginOrEndWithWhatAnEditorHides) {
  const std::string file = "the file that JWT_SECRET_FILE names ";
  EXPECT_EQ(resolve("abc \n"), file + "ends with a space or an invisible character (U+0020); remove it");
  EXPECT_EQ(resolve("abc\u200b"), file + "ends with a space or an invisible character (U+200B); remove it");
  EXPECT_EQ(resolve("\u00a0abc"), file + "begins with a space or an invisible character (U+00A0); remove it");
  EXPECT_EQ(resolve("éaé"), "éaé");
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
  Reader in({.environment = {{"LOG_LEVEL_FILE", path_}}});
  EXPECT_FALSE(in.text("LOG_LEVEL", "").is_set());
}

TEST_F(SecretFiles, EitherFormOverridesTheOtherInALaterSource) {
  file_ = {{"JWT_SECRET", "direct"}};
  EXPECT_EQ(resolve("abc"), "abc");
  std::swap(file_, environment_);
  EXPECT_EQ(resolve("abc"), "direct");
}

}  // namespace
}  // namespace queen::config::secret_files_test
