#include "proxy/users/login_page.h"

#include <fmt/format.h>

#include <algorithm>

namespace queen::proxy {
namespace {

constexpr std::size_t kNextPathBytesMax = 1024;

constexpr std::string_view kLoginPage = R"(<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Log in to Queen</title>
<main>
<h1>Log in to Queen</h1>
<p role="alert">{error}</p>
<form method="post" action="/auth/login">
<input type="hidden" name="next" value="{next}">
<p><label>Email<br><input name="email" type="email" autocomplete="username" required></label></p>
<p><label>Password<br><input name="password" type="password" autocomplete="current-password" required></label></p>
<p><button>Log in</button></p>
</form>
</main>
</html>
)";

std::string escape_html(std::string_view text) {
  std::string escaped;
  for (const char c : text) {
    const bool special = std::string_view("&<>\"'").find(c) != std::string_view::npos;
    escaped += special ? fmt::format("&#{};", int{c}) : std::string(1, c);
  }
  return escaped;
}

}  // namespace

std::string_view path_after_login(std::string_view next) {
  // Browsers read a backslash as a slash and skip tabs and line breaks, so these could also spell `//host`.
  const bool plain = std::ranges::all_of(next, [](char c) { return c > ' ' && c <= '~' && c != '\\'; });
  const bool local = next.starts_with('/') && !next.starts_with("//");
  return plain && local && next.size() <= kNextPathBytesMax ? next : "/auth/me";
}

http::Response login_page(std::string_view next, std::string_view error) {
  http::Response response;
  response.content_type = "text/html; charset=utf-8";
  response.body = fmt::format(kLoginPage, fmt::arg("error", escape_html(error)),
                              fmt::arg("next", escape_html(path_after_login(next))));
  response.headers.emplace_back(
      "Content-Security-Policy",
      "default-src 'none'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'");
  return response;
}

}  // namespace queen::proxy
