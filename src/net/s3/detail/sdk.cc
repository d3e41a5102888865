#include "s3/detail/sdk.h"

#include <aws/core/Globals.h>
#include <aws/core/auth/AWSCredentialsProviderChain.h>
#include <aws/core/client/DefaultRetryStrategy.h>
#include <aws/core/http/standard/StandardHttpRequest.h>
#include <aws/core/platform/Environment.h>

#include <chrono>
#include <condition_variable>
#include <utility>

#include "base/mutex.h"

namespace queen::s3 {
namespace {

// Otherwise the constructor of a configuration asks the instance metadata service for the region.
constexpr Aws::Client::ClientConfigurationInitValues kWithoutMetadata{.shouldDisableIMDS = true};

class SupervisedHttpFactory final : public Aws::Http::HttpClientFactory {
  using Request = std::shared_ptr<Aws::Http::HttpRequest>;

  std::shared_ptr<Aws::Http::HttpClient> CreateHttpClient(
      const Aws::Client::ClientConfiguration& config) const override {
    return std::make_shared<SupervisedHttpClient>(config);
  }
  Request CreateHttpRequest(const Aws::String& uri, Aws::Http::HttpMethod method,
                            const Aws::IOStreamFactory& streams) const override {
    return CreateHttpRequest(Aws::Http::URI(uri), method, streams);
  }
  Request CreateHttpRequest(const Aws::Http::URI& uri, Aws::Http::HttpMethod method,
                            const Aws::IOStreamFactory& streams) const override {
    auto request = std::make_shared<Aws::Http::Standard::StandardHttpRequest>(uri, method);
    request->SetResponseStreamFactory(streams);
    return request;
  }
  void InitStaticState() override { Aws::Http::CurlHttpClient::InitGlobalState(); }
};

// The configured URL of the bucket. The SDK's own rules would let AWS_* variables and special bucket names,
// which a tenant chooses, select other hosts and signing methods.
class BucketEndpoint final : public Aws::S3::S3EndpointProviderBase {
 public:
  explicit BucketEndpoint(const ClientSettings& settings) {
    std::string url = settings.endpoint;
    if (url.ends_with('/')) url.pop_back();
    endpoint_.SetURL(settings.path_style ? url + "/" + settings.bucket
                                         : url.insert(url.find("://") + 3, settings.bucket + "."));
  }

 private:
  using Aws::S3::S3EndpointProviderBase::InitBuiltInParameters;
  void InitBuiltInParameters(const Aws::S3::S3ClientConfiguration& /*config*/) override {}
  void OverrideEndpoint(const Aws::String& /*endpoint*/) override {}
  ClientContextParameters& AccessClientContextParameters() override { return parameters_; }
  const ClientContextParameters& GetClientContextParameters() const override { return parameters_; }
  Aws::Endpoint::ResolveEndpointOutcome ResolveEndpoint(
      const Aws::Endpoint::EndpointParameters& /*parameters*/) const override {
    return endpoint_;
  }

  Aws::Endpoint::AWSEndpoint endpoint_;
  ClientContextParameters parameters_;
};

// Some providers of the chain run on an event loop of the AWS Common Runtime.
void start_event_loop() {
  namespace io = Aws::Crt::Io;
  constexpr std::size_t kHostsMax = 8, kDnsTtlSeconds = 30;
  io::EventLoopGroup loop(1);
  io::DefaultHostResolver resolver(loop, kHostsMax, kDnsTtlSeconds);
  const auto bootstrap = std::make_shared<io::ClientBootstrap>(loop, resolver);
  bootstrap->EnableBlockingShutdown();
  Aws::SetDefaultClientBootstrap(bootstrap);
  auto options = io::TlsContextOptions::InitDefaultClient();
  const io::TlsContext tls(options, io::TlsMode::CLIENT);
  Aws::SetDefaultTlsConnectionOptions(std::make_shared<io::TlsConnectionOptions>(tls.NewConnectionOptions()));
}

constexpr std::chrono::seconds kLookupWait{3};
constexpr std::chrono::seconds kLookupInterval{1};  // the chain has its own cache

// SDK 1.11.747, which the cross build has, lacks this setting.
void allow_system_proxy([[maybe_unused]] auto& config) {
  if constexpr (requires { config.allowSystemProxy; }) config.allowSystemProxy = true;
}

}  // namespace

std::shared_ptr<Sdk> Sdk::get() {
  static const auto sdk = std::make_shared<Sdk>();
  return sdk;
}

Sdk::Sdk() {
  options_.ioOptions.clientBootstrap_create_fn = [] { return nullptr; };  // see start_event_loop()
  options_.ioOptions.tlsConnectionOptions_create_fn = [] { return nullptr; };
  options_.httpOptions.httpClientFactory_create_fn = [] { return std::make_shared<SupervisedHttpFactory>(); };
  options_.httpOptions.compliantRfc3986Encoding = true;  // a path is sent as it is signed
  options_.httpOptions.preservePathSeparators = true;    // `//` in a key
  Aws::InitAPI(options_);
  // AWS_CSM_ENABLED would report every request over UDP, with its session token.
  Aws::Monitoring::CleanupMonitoring();
  // This would keep, for ever, every unknown storage class or similar value that any endpoint sends.
  Aws::CleanupEnumOverflowContainer();
}

Sdk::~Sdk() {
  Aws::ShutdownAPI(options_);
}

Sdk::Credentials Sdk::credential_chain(const std::string& region) {
  std::call_once(event_loop_started_, start_event_loop);
  auto config = Aws::Client::ClientConfiguration(kWithoutMetadata).credentialProviderConfig;
  config.imdsConfig.disableImds = false;
  allow_system_proxy(config);
  config.region = Aws::Environment::GetEnv("AWS_REGION");  // selects the endpoint of STS
  if (config.region.empty()) config.region = region;
  return std::make_shared<Aws::Auth::DefaultAWSCredentialsProviderChain>(config);
}

std::unique_ptr<Aws::S3::S3Client> Sdk::connect(const ClientSettings& settings,
                                                const Credentials& credentials, Transfer& transfer) const {
  namespace client = Aws::Client;
  Aws::S3::S3ClientConfiguration config(kWithoutMetadata);
  config.region = settings.region;
  config.authPreferences.clear();
  config.payloadSigningPolicy = client::AWSAuthV4Signer::PayloadSigningPolicy::Always;
  // Many S3-compatible stores reject the newer checksums and the chunked encoding that carries them.
  config.checksumConfig.requestChecksumCalculation = client::RequestChecksumCalculation::WHEN_REQUIRED;
  config.checksumConfig.responseChecksumValidation = client::ResponseChecksumValidation::WHEN_REQUIRED;
  config.disableExpectHeader = true;
  config.version = Aws::Http::Version::HTTP_VERSION_1_1;
  // Redirects, certificates and proxies are not set here, because Transfer overrides them for each request.
  config.maxConnections = 1;
  config.connectTimeoutMs = 5'000;
  config.requestTimeoutMs = 0;  // Transfer limits the time without progress
  config.retryStrategy = std::make_shared<client::DefaultRetryStrategy>(0);
  config.enableClockSkewAdjustment = false;
  auto made =
      std::make_unique<Aws::S3::S3Client>(credentials, std::make_shared<BucketEndpoint>(settings), config);
  dynamic_cast<SupervisedHttpClient&>(*made->GetHttpClient()).attach(transfer);
  return made;
}

struct ClientCredentials::State {
  explicit State(const ClientSettings& settings)
      : uses_chain(settings.credentials == CredentialSource::chain && !settings.untrusted_endpoint),
        region(settings.region) {
    if (!uses_chain) found = {settings.access_key, settings.secret_key, settings.session_token};
  }

  void look_up() {
    if (!chain) chain = sdk->credential_chain(region);
    Aws::Auth::AWSCredentials credentials = chain->GetAWSCredentials();
    const MutexLock lock(mutex);
    found = std::move(credentials);
    if (!found.IsEmpty()) next_lookup = std::chrono::steady_clock::now() + kLookupInterval;
    running = false;
    finished.notify_all();
  }

  const std::shared_ptr<Sdk> sdk = Sdk::get();
  const bool uses_chain;
  const std::string region;
  Sdk::Credentials chain;  // used by the running lookup
  Mutex mutex;
  std::condition_variable_any finished;
  bool running GUARDED_BY(mutex) = false;
  std::chrono::steady_clock::time_point next_lookup GUARDED_BY(mutex), wait_end GUARDED_BY(mutex);
  Aws::Auth::AWSCredentials found GUARDED_BY(mutex);
};

ClientCredentials::ClientCredentials(const ClientSettings& settings)
    : state_(std::make_shared<State>(settings)) {}

ClientCredentials::~ClientCredentials() {
  const MutexLock lock(state_->mutex);
  if (state_->running) lookup_.detach();
  if (lookup_.joinable()) lookup_.join();
}

void ClientCredentials::refresh(const std::stop_token& stop) {
  if (!state_->uses_chain || stop.stop_requested()) return;
  MutexLock lock(state_->mutex);
  if (std::chrono::steady_clock::now() < state_->next_lookup) return;
  if (!state_->running) {
    if (lookup_.joinable()) lookup_.join();
    lookup_ = std::thread([state = state_] { state->look_up(); });
    state_->running = true;
    state_->wait_end = std::chrono::steady_clock::now() + kLookupWait;
  }
  const auto wait_end = state_->wait_end;
  state_->finished.wait_until(lock, stop, wait_end,
                              [this]() REQUIRES(state_->mutex) { return !state_->running; });
}

Aws::Auth::AWSCredentials ClientCredentials::GetAWSCredentials() {
  const MutexLock lock(state_->mutex);
  return state_->found;
}

}  // namespace queen::s3
