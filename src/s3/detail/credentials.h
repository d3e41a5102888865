// The credentials of one client. The SDK's provider chain can block for any time and cannot be interrupted,
// so it runs on its own thread.
#pragma once

#include <aws/core/auth/AWSCredentialsProvider.h>

#include <memory>
#include <stop_token>
#include <thread>

#include "s3/object_store.h"

namespace queen::s3 {

// Thread-safe.
class ClientCredentials final : public Aws::Auth::AWSCredentialsProvider {
 public:
  explicit ClientCredentials(const ClientSettings& settings);
  // Does not wait for a source that has not responded.
  ~ClientCredentials() override;

  // Asks the chain, unless the keys are static or it has just returned some. Waits until it responds, `stop`
  // is requested or the lookup is three seconds old. A later response is kept.
  void refresh(const std::stop_token& stop);
  // Returns the result of the last lookup that has finished, which may be empty. Does not block.
  Aws::Auth::AWSCredentials GetAWSCredentials() override;

 private:
  struct State;
  const std::shared_ptr<State> state_;  // shared with the thread, which may outlive this object
  std::thread lookup_;                  // guarded by the state's mutex
};

}  // namespace queen::s3
