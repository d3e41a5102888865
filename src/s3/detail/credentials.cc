#include "s3/detail/credentials.h"

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <utility>

#include "s3/detail/sdk.h"

namespace queen::s3 {
namespace {

constexpr std::chrono::seconds kLookupWait{3};
constexpr std::chrono::seconds kLookupInterval{1};  // the chain has its own cache

}  // namespace

struct ClientCredentials::State {
  explicit State(const ClientSettings& settings)
      : uses_chain(settings.credentials == CredentialSource::chain && !settings.untrusted_endpoint),
        region(settings.region) {
    if (!uses_chain) found = {settings.access_key, settings.secret_key, settings.session_token};
  }

  void look_up() {
    if (!chain) chain = sdk->credential_chain(region);
    Aws::Auth::AWSCredentials credentials = chain->GetAWSCredentials();
    const std::lock_guard lock(mutex);
    found = std::move(credentials);
    if (!found.IsEmpty()) next_lookup = std::chrono::steady_clock::now() + kLookupInterval;
    running = false;
    finished.notify_all();
  }

  const std::shared_ptr<Sdk> sdk = Sdk::get();
  const bool uses_chain;
  const std::string region;
  Sdk::Credentials chain;  // used by the running lookup
  std::mutex mutex;        // guards the rest
  std::condition_variable_any finished;
  bool running = false;
  std::chrono::steady_clock::time_point next_lookup, wait_end;
  Aws::Auth::AWSCredentials found;
};

ClientCredentials::ClientCredentials(const ClientSettings& settings)
    : state_(std::make_shared<State>(settings)) {}

ClientCredentials::~ClientCredentials() {
  const std::lock_guard lock(state_->mutex);
  if (state_->running) lookup_.detach();
  if (lookup_.joinable()) lookup_.join();
}

void ClientCredentials::refresh(const std::stop_token& stop) {
  if (!state_->uses_chain || stop.stop_requested()) return;
  std::unique_lock lock(state_->mutex);
  if (std::chrono::steady_clock::now() < state_->next_lookup) return;
  if (!state_->running) {
    if (lookup_.joinable()) lookup_.join();
    lookup_ = std::thread([state = state_] { state->look_up(); });
    state_->running = true;
    state_->wait_end = std::chrono::steady_clock::now() + kLookupWait;
  }
  const auto wait_end = state_->wait_end;
  state_->finished.wait_until(lock, stop, wait_end, [this] { return !state_->running; });
}

Aws::Auth::AWSCredentials ClientCredentials::GetAWSCredentials() {
  const std::lock_guard lock(state_->mutex);
  return state_->found;
}

}  // namespace queen::s3
