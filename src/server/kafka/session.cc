#include "kafka/session.h"

#include "base/time_units.h"
#include "broker/proxy_tenant.h"
#include "kafka/relayed.h"
#include "kafka/sasl.h"
#include "placement/relay.h"
#include "query/state/state_reads.h"

namespace queen::kafka {
namespace {

constexpr std::uint64_t kLoginBytesMax = 20 << 10;  // fits the largest token

std::int16_t api_key_of(const RequestFrame& frame) {
  return static_cast<std::int16_t>(ByteReader(frame.bytes).be<std::uint16_t>());
}

bool is_login_api(std::int16_t key) {
  return key == ApiVersionsRequest::kApi.key || key == SaslHandshakeRequest::kApi.key ||
         key == SaslAuthenticateRequest::kApi.key;
}

ClientSession& session_of(const Call& call) {
  return *static_cast<Exchange&>(call.host).session;
}

Task<Reply<ApiVersionsResponse>> api_versions(Call& call, const ApiVersionsRequest&) {
  ApiVersionsResponse out;
  if (call.version > call.api.info.version_max) out.error_code = Code::unsupported_version;
  for (const Api& api : session_of(call).service.apis) {
    out.api_keys.push_back({api.info.key, api.info.version_min, api.info.version_max});
    // Older releases of librdkafka compress only if version 0 is listed (KAFKA-18659).
    if (api.info.key == ProduceRequest::kApi.key) out.api_keys.back().min_version = 0;
  }
  co_return out;
}

Task<Reply<SaslHandshakeResponse>> sasl_handshake(Call& call, const SaslHandshakeRequest& request) {
  SaslHandshakeResponse out{Code::none, {std::string(kPlainMechanism), std::string(kBearerMechanism)}};
  if (std::ranges::count(out.mechanisms, request.mechanism) == 0) {
    out.error_code = Code::unsupported_sasl_mechanism;
  } else {
    session_of(call).login.mechanism = request.mechanism;
    session_of(call).login.bare_token = call.version == 0;
  }
  co_return out;
}

Task<Reply<SaslAuthenticateResponse>> sasl_authenticate(Call& call, const SaslAuthenticateRequest& request) {
  const auto lifetime_ms = co_await session_of(call).log_in(request.auth_bytes);
  if (!lifetime_ms) co_return lifetime_ms.error();
  co_return SaslAuthenticateResponse{.session_lifetime_ms = *lifetime_ms};
}

// Checks a credential. Like Kafka's quotas, a rate limit delays the client, and fails it only after
// kThrottleStepsMax steps.
Task<RequestResult<request::Admission>> ask_authenticator(ClientSession& session, std::string credential,
                                                          auth::Permission permission) {
  for (int step = 0;; ++step) {
    auto admission = co_await session.service.parts.authenticator(credential, permission);
    co_await resume_on(session.executor);
    if (admission || admission.error().code != ErrorCode::rate_limited || step == kThrottleStepsMax ||
        session.client.closed.stop_requested())
      co_return admission;
    co_await sleep_for(session.executor, kThrottleStepMs * kMsUs);
  }
}

// Returns the tenant of the credential, else the one that the user name gives if that is allowed, else the
// default.
std::string tenant_of_login(const ServiceParts& parts, const SaslLogin& given,
                            const request::Admission& admission) {
  if (admission.principal && !admission.principal->tenant.empty()) {
    const std::string& tenant = admission.principal->tenant;
    const std::optional<Uuid> id = Uuid::parse(tenant);
    return id ? id->str() : tenant;
  }
  const std::optional<Uuid> named = parts.user_names_tenant ? Uuid::parse(given.user) : std::nullopt;
  return named ? named->str() : std::string(kDefaultTenant);
}

}  // namespace

std::vector<Api> login_apis() {
  return {serve<api_versions>(kAnyClient, Target::any_node, kNoResource),
          serve<sasl_handshake>(kAnyClient, Target::any_node, kNoResource),
          serve<sasl_authenticate>(kAnyClient, Target::any_node, kNoResource)};
}

const Api* ServiceState::api_of(const RequestFrame& frame) const {
  const auto api = std::ranges::find(apis, api_key_of(frame), [](const Api& one) { return one.info.key; });
  return api != apis.end() ? &*api : nullptr;
}

ClientSession::ClientSession(ServiceState& state, Transport* transport, Executor& runs_on, Call::Client peer)
    : service(state), executor(runs_on), client(std::move(peer)), transport_(transport) {
  client.closed = closed_.get_token();
  if (transport != nullptr) ++service.metrics.connections;
}

void ClientSession::expect_login() {
  check_later(30 * kSecondUs, [weak = weak_from_this()] {
    const auto self = weak.lock();
    if (self && self->needs_login()) self->fail("the client has not logged in within 30 s");
  });
}

void ClientSession::check_later(std::int64_t delay_us, Executor::Work check) {
  if (transport_ == nullptr) return;
  auto post = [&on = executor, work = std::move(check)]() mutable { on.post(std::move(work)); };
  timer_ = service.node_context().deadlines.add(executor.clock().mono_us() + delay_us, std::move(post));
}

bool ClientSession::accepts(std::uint32_t bytes) {
  const std::uint64_t limit =
      needs_login() ? kLoginBytesMax : std::min(service.parts.request_bytes_max, login.request_bytes_max);
  if (bytes <= limit) return true;
  fail(fmt::format(
      "a request has {} bytes, and the limit {} is {}; check the client's security.protocol and batch size",
      bytes, needs_login() ? "before the login" : "(QUEEN_MAX_BODY_BYTES or QUEEN_PROXY_MAX_BODY_BYTES)",
      limit));
  return false;
}

void ClientSession::receive(RequestFrame frame) {
  if (closed_.stop_requested()) return;
  waiting_.push_back(std::move(frame));
  advance();
}

void ClientSession::drain() {
  closed_.request_stop();
  advance();
}

// The Produce requests that wait still run, because a producer with acks=0 may close the connection right
// after its last request.
void ClientSession::disconnect() {
  if (std::exchange(transport_, nullptr) == nullptr) return;
  --service.metrics.connections;
  timer_.reset();
  std::erase_if(waiting_,
                [](const RequestFrame& frame) { return api_key_of(frame) != ProduceRequest::kApi.key; });
  drain();
}

void ClientSession::close() {
  Transport* const transport = transport_;
  waiting_.clear();
  disconnect();
  closed_.request_stop();
  if (transport != nullptr) transport->close();
}

void ClientSession::fail(std::string_view reason) {
  ++service.metrics.protocol_errors;
  service.node_context().warn("connection_closed", {{"address", client.address}, {"reason", reason}});
  close();
}

void ClientSession::allow_next() {
  running_.back().allows_next = true;
  if (!advancing_) executor.post([self = shared_from_this()] { self->advance(); });
}

void ClientSession::advance() {
  const auto self = shared_from_this();
  if (std::exchange(advancing_, true)) return;

  while (true) {
    if (!running_.empty() && running_.front().written) {
      Slot first = std::move(running_.front());
      running_.pop_front();
      send(std::move(first.response), std::move(first.written));
    } else if (!waiting_.empty() && may_start(waiting_.front())) {
      RequestFrame frame = std::move(waiting_.front());
      waiting_.pop_front();
      start_request(std::move(frame));
    } else {
      break;
    }
  }

  if (closed_.stop_requested() && running_.empty() && unwritten_ == 0) close();
  advancing_ = false;
}

bool ClientSession::may_start(const RequestFrame& frame) const {
  if (running_.empty()) return unwritten_ == 0 || transport_ == nullptr;
  return running_.back().allows_next && running_.back().key == api_key_of(frame);
}

void ClientSession::start_request(RequestFrame frame) {
  if (std::exchange(login.bare_token, false))
    return start(log_in_without_header(std::move(frame), running_.emplace_back()),
                 [self = shared_from_this()] { self->advance(); });

  const std::int16_t key = api_key_of(frame);
  const Api* const api = service.api_of(frame);
  if (api == nullptr) return fail(fmt::format("the API with the key {} is not supported", key));
  if (needs_login() && !is_login_api(key))
    return fail("the client must log in with SASL/PLAIN or SASL/OAUTHBEARER");

  const auto exchange = std::make_shared<Exchange>(shared_from_this(), *api, std::move(frame));
  Slot& slot = running_.emplace_back();
  slot.key = key;
  start(exchange->run_or_relay(), [this, exchange, &slot](Bytes response) {
    const Call::Report& report = exchange->call.report;
    // A failed request without a response, such as a Produce with acks=0, closes the connection. That is the
    // only way to make the client look for the leader again.
    if (report.no_response && report.error != Code::none) close();
    if (!service.parts.responses->admits_write_result(response.size())) fail(ResponseBudget::kExhausted);
    slot.written = exchange->finish(response.size());
    slot.response = std::move(response);
    advance();
  });
}

void ClientSession::send(Bytes frame, UniqueFunction<void()> written) {
  if (transport_ == nullptr) return;
  ++unwritten_;
  transport_->send(std::move(frame), [self = shared_from_this(), written = std::move(written)]() mutable {
    written();
    --self->unwritten_;
    self->advance();
  });
}

Task<void> ClientSession::log_in_without_header(RequestFrame frame, Slot& slot) {
  const auto lifetime_ms = co_await log_in(frame.bytes);
  if (lifetime_ms) append_be(slot.response, std::uint32_t{0});
  slot.written = [] {};
}

Task<Reply<std::int64_t>> ClientSession::log_in(BytesView message) {
  const auto lifetime_ms = co_await check_login(message);
  if (lifetime_ms) co_return lifetime_ms;

  ++service.metrics.login_failures;
  service.node_context().warn("login_failed",
                              {{"address", client.address}, {"reason", lifetime_ms.error().message}});
  waiting_.clear();
  closed_.request_stop();
  co_return lifetime_ms;
}

// Also serves a later login on the same connection, which a client makes before its token expires (KIP-368).
Task<Reply<std::int64_t>> ClientSession::check_login(BytesView message) {
  constexpr Code kFailed = Code::sasl_authentication_failed;
  const std::string mechanism = std::exchange(login.mechanism, "");
  if (mechanism.empty()) co_return Failure{Code::illegal_sasl_state, "send SaslHandshake first"};
  if (message.size() > kLoginBytesMax)
    co_return Failure{kFailed, fmt::format("the SASL message has more than {} bytes", kLoginBytesMax)};
  const std::optional<SaslLogin> given = read_sasl_login(mechanism, message);
  if (!given) co_return Failure{kFailed, fmt::format("the SASL/{} message is malformed", mechanism)};

  RequestResult<request::Admission> admission = request::Admission{.actor = "anonymous"};
  if (service.parts.authenticator)
    admission = co_await ask_authenticator(*this, given->credential, kAnyClient);
  // Clients give up after a failed login, but reconnect after a closed connection. So a temporary error
  // closes it.
  if (!admission && http_status(admission.error().code) >= 429) close();
  if (!admission) co_return Failure{kFailed, admission.error().error};

  if (const auto accepted = accept_login(*given, *admission); !accepted) co_return accepted.error();
  if (!admission->expires_wall_us) co_return 0;
  co_return std::max<std::int64_t>((*admission->expires_wall_us - executor.clock().wall_us()) / kMsUs, 1000);
}

// Binds the connection to the tenant of a valid credential.
Reply<void> ClientSession::accept_login(const SaslLogin& given, const request::Admission& admission) {
  constexpr Code kFailed = Code::sasl_authentication_failed;
  const std::string tenant = tenant_of_login(service.parts, given, admission);
  if (tenant == broker::kProxyTenant) return Failure{kFailed, "this tenant is reserved"};
  if (!login.actor.empty() && tenant != login.tenant)
    return Failure{kFailed, "a connection cannot change its tenant"};
  if (transport_ != nullptr && !transport_->log_in(tenant)) {
    close();
    return Failure{kFailed, "the port is full, and the tenant has its share of the connections"};
  }

  login = {.mechanism = "", .credential = given.credential, .actor = admission.actor, .tenant = tenant};
  if (const auto* policy = dynamic_cast<const request::RequestPolicy*>(admission.principal.get()))
    login.request_bytes_max = policy->decompressed_bytes_max;
  return {};
}

Exchange::Exchange(std::shared_ptr<ClientSession> owner, const Api& api, RequestFrame received)
    : replica_(owner->service.contexts.of_tenant(owner->login.tenant)),
      session(std::move(owner)),
      frame(std::move(received)),
      call{.host = *this,
           .api = api,
           .context = replica_ ? *replica_ : session->service.node_context(),
           .memory = memory,
           .tenant = session->login.tenant,
           .client = session->client},
      actor_(api.permission.audited() ? session->login.actor : std::string()),
      started_us_(call.context.clock.mono_us()) {}

// Share fetches and acknowledgements (Operation::delivery) are not relayed, because one node keeps their
// session. Their client is sent to the leader instead.
Task<Bytes> Exchange::run_or_relay() {
  const ServiceParts& parts = session->service.parts;
  relayed_ = parts.relay != nullptr && call.api.target == Target::any_node &&
             !is_login_api(call.api.info.key) && call.api.permission.operation != auth::Operation::delivery &&
             (!replica_ || parts.relay->is_remote(parts.tenants.group_of(call.tenant)));
  return relayed_ ? relay_request(*this) : run();
}

Task<Bytes> Exchange::run() {
  const ApiInfo& info = call.api.info;
  Codec header = Codec::reader(frame.bytes, 0, false);
  std::int16_t key = 0;
  std::int32_t size = 0, correlation_id = 0;
  header(key);
  header(call.version);
  header(correlation_id);
  header(call.client.id);

  // An ApiVersions request that is newer than this node knows gets a response in the layout of version 0. No
  // ApiVersions response has a flexible header (KIP-511).
  const bool lists_versions = key == ApiVersionsRequest::kApi.key;
  const std::int16_t version =
      lists_versions && call.version > info.version_max ? std::int16_t{0} : call.version;

  Bytes response;
  if (!header.ok()) {
    session->fail("the header of a request is malformed");
  } else if (version < info.version_min || version > info.version_max) {
    session->fail(fmt::format("version {} of {} is not supported; use {} to {}", version, info.name,
                              info.version_min, info.version_max));
  } else {
    Codec in = Codec::reader(header.rest(), version, version >= info.flexible_from);
    Codec out = Codec::writer(response, version, version >= info.flexible_from);
    memory.set_layout(version, version >= info.flexible_from);
    in.tagged_fields();
    out(size);
    out(correlation_id);
    if (!lists_versions) out.tagged_fields();

    co_await call.api.run(call, in, out);

    Bytes prefix;
    append_be(prefix, static_cast<std::uint32_t>(response.size() - sizeof size));
    response.replace(0, prefix.size(), prefix);
  }

  if (call.report.no_response) response.clear();
  co_await resume_on(executor());
  if (!call.report.fatal.empty()) session->fail(call.report.fatal);
  co_return response;
}

Task<Reply<void>> Exchange::admit() {
  if (is_login_api(call.api.info.key)) co_return call.check_memory();
  auto admission = co_await ask(call.api.permission);
  if (!admission) co_return admission.error();
  admission_ = *std::move(admission);
  call.principal = admission_.principal;
  if (!memory.ok()) co_return call.check_memory();

  const Reply<void> ready = co_await check_node();
  if (ready && call.principal) load_rights();
  if (ready && (call.large || call.api.target == Target::group_coordinator)) co_await resume_on(call);
  co_return ready;
}

void Exchange::load_rights() {
  call.rights = call.context.rules.rights_of(call.broker(), call.tenant, call.principal.get(),
                                             call.context.clock.mono_us());
  if (call.api.permission.operation != auth::Operation::delivery) return;
  std::stop_source outdated;
  on_close_.emplace(session->client.closed, [outdated]() mutable { outdated.request_stop(); });
  call.client.closed = outdated.get_token();
  watch_rights(outdated);
}

// Stops `outdated` when the sender's rights change, which ends the wait of a fetch or a join. The client
// repeats the request, which is then decided with the new rights.
void Exchange::watch_rights(std::stop_source outdated) {
  const std::int64_t delay_us =
      request::AccessRules::recheck_delay_us(call.principal.get(), call.context.clock);
  session->check_later(delay_us, [this, weak = weak_from_this(), source = std::move(outdated)]() mutable {
    const auto alive = weak.lock();
    if (!alive) return;
    const auto unchanged = call.context.rules.unchanged(call.rights, call.broker(), call.tenant,
                                                        call.principal.get(), call.context.clock);
    if (!unchanged) return session->close();
    if (*unchanged) return watch_rights(source);
    source.request_stop();
  });
}

// The credential is checked for every request, so that expiry and revocation apply to open connections.
Task<Reply<request::Admission>> Exchange::ask(auth::Permission permission) {
  if (!session->service.parts.authenticator) co_return request::Admission();
  auto admission = co_await ask_authenticator(*session, session->login.credential, permission);
  if (admission) co_return *std::move(admission);
  const ErrorCode code = admission.error().code;
  if (code == ErrorCode::unauthorized || code == ErrorCode::client_blocked) session->close();
  co_return call.failure(admission.error());
}

Task<Reply<void>> Exchange::authorize(auth::Permission permission) {
  if (!session->service.parts.authenticator) co_return {};
  co_await resume_on(executor());
  const auto admission = co_await ask(permission);
  co_await resume_on(call);
  if (!admission) co_return admission.error();
  co_return {};
}

UniqueFunction<void()> Exchange::closer(const char* reason) {
  const auto close = [weak = std::weak_ptr(session), reason] {
    const auto self = weak.lock();
    if (!self || self->client.closed.stop_requested()) return;
    self->service.node_context().warn("connection_closed",
                                      {{"address", self->client.address}, {"reason", reason}});
    self->drain();
  };
  return [&on = executor(), close] { on.post(close); };
}

// Checks that this node may serve the request. The first request in a term waits for a read barrier, so that
// handlers see all that earlier leaders have acknowledged.
Task<Reply<void>> Exchange::check_node() {
  if (!replica_) co_return call.failure({ErrorCode::not_leader, "this node has no replica of the tenant"});
  Context& context = call.context;
  const bool needs_leader = call.api.target != Target::any_node;
  if (needs_leader) {
    const auto term = context.leading_term();
    if (!term) co_return call.failure({ErrorCode::not_leader, "this node is not the leader"});
    call.term = *term;
  }

  const std::int64_t ready_term = context.ready_term;
  if (std::cmp_greater_equal(ready_term, call.term)) co_return {};
  const Reply<void> caught_up = co_await call.catch_up_or_close();
  if (!caught_up) co_return caught_up;
  context.rules.invalidate();
  context.ready_term = static_cast<std::int64_t>(call.term);
  if (call.principal) co_await resume_on(executor());  // load_rights() needs the connection's thread
  co_return {};
}

Logger Exchange::audit_log() const {
  return call.context.log.with_target("audit")
      .with_field({"tenant", call.tenant})
      .with_field({"actor", actor_.empty() ? "anonymous" : actor_})
      .with_field({"address", call.client.address})
      .with_field({"api", call.api.info.name});
}

void Exchange::audit_change(const std::string& resource) {
  if (call.api.permission.audited() && audited_changes_.insert(resource).second)
    audit_log().info("kafka_change", {{"resource", resource}});
}

UniqueFunction<void()> Exchange::finish(std::size_t response_bytes) {
  Context& context = call.context;
  if (!relayed_)
    session->service.metrics.count(call, frame.bytes.size(), response_bytes,
                                   context.clock.mono_us() - started_us_);
  if (!relayed_ && call.api.permission.audited())
    audit_log().info("kafka_call", {{"resources", call.report.resources},
                                    {"error_code", static_cast<int>(call.report.error)}});

  // Hold the replica weakly, so that a client that does not read its response cannot keep the replica open.
  if (auto& undelivered = call.report.undelivered)
    undelivered = [weak = std::weak_ptr(replica_), undo = std::move(undelivered)]() mutable {
      if (const auto open = weak.lock()) undo();
    };

  const request::Usage usage{static_cast<std::int64_t>(call.report.records), std::ssize(frame.bytes),
                             static_cast<std::int64_t>(response_bytes)};
  return
      [unsent = admission_.finish ? admission_.finish(usage) : nullptr,
       charge = response_bytes >= ResponseBudget::kChargedBytesMin ? context.responses->charge(response_bytes)
                                                                   : nullptr,
       reserved = std::move(frame.reserve),
       undelivered = std::make_unique<http::Undelivered>(std::move(call.report.undelivered))]() mutable {
        reserved = nullptr;  // frees the request's memory before the next request starts
        undelivered->run = nullptr;
      };
}

}  // namespace queen::kafka
