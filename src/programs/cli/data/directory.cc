#include "cli/data/directory.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>

#include <cerrno>
#include <filesystem>
#include <system_error>

namespace queen::cli {

Result<boost::scope::unique_fd> lock_directory_shared(const std::string& directory) {
  std::error_code why;
  if (!std::filesystem::is_directory(directory, why))
    return Error{Errc::not_found, fmt::format("{} is not a directory", directory)};
  if (std::filesystem::exists(directory + "/groups/g0", why))
    return Error{Errc::not_found,
                 fmt::format("{0} has only Raft groups: name one, as {0}/groups/g<number>", directory)};
  if (!std::filesystem::exists(directory + "/store", why) &&
      !std::filesystem::exists(directory + "/qlog", why) &&
      !std::filesystem::exists(directory + "/snapshot.pending", why))
    return Error{Errc::not_found,
                 fmt::format("{} is not a data directory: it has neither store/ nor qlog/", directory)};
  const std::string path = directory + "/LOCK";
  boost::scope::unique_fd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd && errno != ENOENT)
    return Error{Errc::unavailable, fmt::format("{}: {}", path, std::generic_category().message(errno)),
                 errno};
  if (!fd || ::flock(fd.get(), LOCK_SH | LOCK_NB) == 0) return fd;
  if (errno != EWOULDBLOCK)
    return Error{Errc::unavailable,
                 fmt::format("locking {}: {}", path, std::generic_category().message(errno)), errno};
  return Error{Errc::busy, fmt::format("{} is in use by a running node: stop the node, or use a copy that "
                                       "was made while it was stopped",
                                       directory)};
}

}  // namespace queen::cli
