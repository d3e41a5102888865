#include "postgres/pq/libpq/link.h"

#include <fcntl.h>
#include <fmt/format.h>

#include "base/text.h"

namespace queen::postgres {
namespace {

// A wait without a limit is a series of these.
constexpr std::int64_t kUnlimitedWaitStepUs = 3'600'000'000;

ConnectorError link_error(std::string message) {
  return {.code = Code::connection, .message = std::move(message)};
}

std::string_view error_field(const PGresult* result, int field) {
  const char* const value = PQresultErrorField(result, field);
  return value == nullptr ? "" : value;
}

}  // namespace

PgLink::PgLink(EventLoop& loop, Dialer& dialer, Destination destination)
    : dialer_(dialer), destination_(std::move(destination)), watch_(loop) {}

Task<Done> PgLink::open() {
  const ConnectionSettings& settings = destination_.settings;
  if (failure_) co_return *failure_;
  if (auto refusal = egress_refusal(settings, destination_.reach, destination_.network))
    co_return fail({.code = Code::egress, .message = std::move(*refusal)});
  // libpq would send the name of the node's own user.
  if (settings.user.empty()) co_return fail(link_error("connection.user is empty"));

  auto login = co_await log_in();
  if (!login) co_return fail(login.error());
  login_ = std::move(*login);

  // The watch gets a descriptor of its own, because libpq closes its one as soon as a read fails.
  if (!watch_.watch(boost::scope::unique_fd(::fcntl(PQsocket(handle()), F_DUPFD_CLOEXEC, 0))))
    co_return fail(link_error("the node cannot watch another socket"));
  co_return Done{};
}

Task<ConnectorResult<LoggedIn>> PgLink::log_in() {
  auto dial = dialer_.dial(destination_);
  if (!dial) co_return dial.error();
  if (!watch_.watch(std::move(dial->signal))) co_return link_error("the node cannot watch another socket");

  const ConnectionSettings& settings = destination_.settings;
  while (true) {
    const SocketWatch::Wake wake = co_await watch_.readable(settings.connect_timeout_ms * 1'000);
    if (wake != SocketWatch::Wake::readable) co_return login_timeout(settings);
    if (auto result = dial->outcome->take()) co_return std::move(*result);
  }
}

ConnectorError PgLink::fail(ConnectorError error) {
  if (!failure_) failure_ = std::move(error);
  watch_.close();
  login_.reset();
  return *failure_;
}

ConnectorError PgLink::fail_with_libpq() {
  if (!is_open()) return failure();
  if (const auto& refusal = login_->input.guard.failure()) return fail(*refusal);

  // libpq appends its reason to the server's last error, which may quote a row, so its text is not used.
  return fail(link_error("the connection to the server is lost"));
}

ConnectorError PgLink::fail_with_protocol(std::string_view what) {
  return fail({.code = Code::protocol, .message = fmt::format("the server has sent {}", what)});
}

ConnectorError PgLink::failure() const {
  return failure_.value_or(link_error("the connection is not open"));
}

// libpq reports a failed write at the next read, so that the server's last words are not lost.
void PgLink::flush() {
  if (!is_open() || has_unsent_output_ || PQflush(handle()) != 1) return;
  has_unsent_output_ = true;
  watch_.when_writable([this] {
    has_unsent_output_ = false;
    flush();
  });
}

Task<ConnectorResult<std::optional<std::size_t>>> PgLink::read(std::int64_t us) {
  if (!is_open() || login_->input.guard.failure()) co_return fail_with_libpq();
  discard_notifications();

  const SocketWatch::Wake wake = co_await watch_.readable(us);
  if (!is_open()) co_return failure();
  if (wake == SocketWatch::Wake::timeout) co_return std::nullopt;

  const ReadPermit permit(login_->input);
  do {
    if (PQconsumeInput(handle()) == 0) co_return fail_with_libpq();
  } while (permit.has_more());
  co_return permit.bytes_read();
}

Task<Done> PgLink::await_result(std::int64_t timeout_us) {
  if (!is_open()) co_return failure();
  const std::uint64_t rows_before = login_->input.guard.rows();

  while (!has_result()) {
    // Every statement runs in single-row mode, so a row is a result. libpq collects rows only where that mode
    // does not apply, as in the answer to a Parse, and PostgreSQL sends none there.
    if (login_->input.guard.rows() != rows_before)
      co_return fail_with_protocol("rows that nobody has asked for");

    const auto arrived = co_await read(timeout_us == 0 ? kUnlimitedWaitStepUs : timeout_us);
    if (!arrived) co_return arrived.error();
    if (!*arrived && timeout_us != 0)
      co_return fail(link_error(fmt::format("the server has not answered a statement for {}",
                                            human_duration(static_cast<double>(timeout_us) / 1e6))));
  }

  discard_notifications();
  co_return Done{};
}

ConnectorError PgLink::error_of(const PGresult* result, Exposure exposure) {
  const ServerError error{
      .severity = error_field(result, PG_DIAG_SEVERITY_NONLOCALIZED),
      .sqlstate = error_field(result, PG_DIAG_SQLSTATE),
      .text = error_field(result, PG_DIAG_MESSAGE_PRIMARY),
      .table = error_field(result, PG_DIAG_TABLE_NAME),
      .column = error_field(result, PG_DIAG_COLUMN_NAME),
      .constraint = error_field(result, PG_DIAG_CONSTRAINT_NAME),
      .has_position = !error_field(result, PG_DIAG_STATEMENT_POSITION).empty(),
      .has_context = !error_field(result, PG_DIAG_CONTEXT).empty(),
  };

  // libpq's own errors have no SQLSTATE.
  if (error.sqlstate.empty())
    return PQstatus(handle()) == CONNECTION_OK ? fail_with_protocol("a malformed message")
                                               : fail_with_libpq();

  ConnectorError converted = to_connector_error(error, exposure, destination_.settings.password);
  return error.ends_session() || converted.code == Code::protocol ? fail(std::move(converted)) : converted;
}

// libpq keeps them until they are fetched, also if the session listens to nothing.
void PgLink::discard_notifications() const {
  while (PGnotify* const notification = PQnotifies(handle())) PQfreemem(notification);
}

}  // namespace queen::postgres
