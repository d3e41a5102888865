#include "peer/detail/resolver.h"

#include <system_error>

namespace queen::peer::detail {

namespace {

constexpr std::size_t kLookupsMax = 64;
constexpr std::size_t kCallersPerLookupMax = 32;

}  // namespace

Result<Endpoints> resolve_now(const config::Address& address) {
  asio::io_context context;
  IoError error;
  const auto found = tcp::resolver(context).resolve(address.host, std::to_string(address.port),
                                                    tcp::resolver::numeric_service, error);
  if (error || found.empty())
    return Error{Errc::unavailable, "cannot resolve " + address.host + ": " + error.message()};
  return Endpoints(found.begin(), found.end());
}

Resolver::Resolver(asio::io_context& context) {
  mailbox_->context = &context;
}

Resolver::~Resolver() {
  const MutexLock lock(mailbox_->mutex);
  mailbox_->context = nullptr;
}

void Resolver::resolve(const std::string& address, Callback done) {
  const auto parsed = config::parse_address(address);
  if (!parsed) return done(Error{Errc::invalid, "the address is not of the form host:port"});
  IoError is_name;
  const auto ip = asio::ip::make_address(parsed->host, is_name);
  if (!is_name) return done(Endpoints{tcp::endpoint(ip, parsed->port)});
  if (lookups_.size() >= kLookupsMax && !lookups_.contains(address))
    return done(Error{Errc::busy, "too many name lookups are in progress"});

  std::vector<Callback>& callers = lookups_[address];
  if (callers.size() >= kCallersPerLookupMax) callers.erase(callers.begin());
  callers.push_back(std::move(done));
  if (callers.size() == 1) start_lookup(address, *parsed);
}

void Resolver::start_lookup(const std::string& address, const config::Address& parsed) {
  try {
    std::thread([this, mailbox = mailbox_, address, parsed] {
      ::pthread_setname_np(::pthread_self(), "queen-peer-dns");
      const Result<Endpoints> result = resolve_now(parsed);
      const MutexLock lock(mailbox->mutex);
      if (mailbox->context != nullptr)
        asio::post(*mailbox->context, [this, address, result] { finish(address, result); });
    }).detach();
  } catch (const std::system_error& error) {
    finish(address, Error{Errc::unavailable, std::string("cannot start a name lookup: ") + error.what()});
  }
}

void Resolver::finish(const std::string& address, const Result<Endpoints>& result) {
  const auto lookup = lookups_.extract(address);
  for (const Callback& done : lookup.mapped()) done(result);
}

}  // namespace queen::peer::detail
