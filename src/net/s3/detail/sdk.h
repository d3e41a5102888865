// Starts and configures the AWS SDK.
#pragma once

#include <aws/core/Aws.h>
#include <aws/core/auth/AWSCredentialsProvider.h>
#include <aws/s3/S3Client.h>

#include <memory>
#include <mutex>
#include <stop_token>
#include <thread>

#include "s3/detail/transfer.h"
#include "s3/object_store.h"

namespace queen::s3 {

// The SDK's process-wide state. It does not log and installs no signal handler. Thread-safe.
class Sdk {
 public:
  using Credentials = std::shared_ptr<Aws::Auth::AWSCredentialsProvider>;

  // The first call starts the SDK. It shuts down at exit, unless a client still exists.
  static std::shared_ptr<Sdk> get();
  Sdk();
  ~Sdk();

  // Only the chain starts a thread, uses AWS_* variables, ~/.aws or a metadata service, and may block.
  Credentials credential_chain(const std::string& region);
  // Returns a client with one connection, which makes one attempt per operation. `transfer` must outlive it.
  std::unique_ptr<Aws::S3::S3Client> connect(const ClientSettings& settings, const Credentials& credentials,
                                             Transfer& transfer) const;

 private:
  Aws::SDKOptions options_;
  std::once_flag event_loop_started_;
};

// The credentials of one client. The SDK's provider chain can block for any time and cannot be interrupted,
// so it runs on its own thread.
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
